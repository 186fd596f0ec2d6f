//! A single connection to a store node: setup, timeouts and message conversion.
//!
//! Messages are passed through uninterpreted, except that Welcome establishes the session and Refused closes the
//! connection. The packet thread receives `Disconnected` if and only if it received `Connected`. Timeouts run only
//! while waiting for the store, not for the packet thread, and start again while a large transfer advances.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use leasehold_frontend_core::engine::PreparedNetwork;
use leasehold_model::network::Network;
use leasehold_model::session::{
    FromStore, RefusalReason, Refused, StoreEvent, StreamDecoder, ToStore,
};
use leasehold_proto::convert::ConvertError;
use leasehold_proto::types::UpdateSeq;
use leasehold_proto::v1;
use leasehold_proto_grpc::members;
use leasehold_proto_grpc::process::process_info;
use leasehold_proto_grpc::services::frontend_session_client::FrontendSessionClient;
use leasehold_proto_grpc::tls::{
    ExpectedServer, Progress, Security, connector, endpoint, prefetch,
};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::queues::{FromSession, Inbox, OutgoingQueue, PacketThreadGone, send_queue};
use super::state::{SessionConfig, SessionState};

/// Includes the handshake. Shorter than elsewhere, because there are other nodes to try.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Timeout for the RPC to be accepted, and again for Welcome or Refused. Opening a session requires a commit.
const WELCOME_TIMEOUT: Duration = Duration::from_secs(3);

/// A node that sends nothing for this long is considered down. Heartbeats are sent and answered every 200 ms.
const IDLE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// How long batches may be pending without any outcome. A leader partitioned from its followers still answers
/// heartbeats but cannot commit, and may have been replaced.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval between heartbeats that include the process's version, certificate and activity.
const PROCESS_INFO_INTERVAL: Duration = Duration::from_secs(1);

/// Large, because one log entry may cover all leases of many batches. The sender is authenticated, so this only
/// guards against accidents.
const MESSAGE_LEN_MAX: usize = 64 << 20;

/// HTTP/2 window size, which bounds the data buffered here. A load transfers one window per round trip, so this
/// allows 1 Gbit/s at 130 ms. There is only one stream, so the stream and connection windows are equal.
const WINDOW_LEN: u32 = 16 << 20;

/// Bytes in flight at 1 Gbit/s and 100 ms.
const BANDWIDTH_DELAY_PRODUCT: u32 = 1_000_000_000 / 8 / 10;
const _: () = assert!(
    WINDOW_LEN >= BANDWIDTH_DELAY_PRODUCT,
    "flow control would throttle a distant load"
);

/// Why a connection closed or failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CloseReason {
    #[error("{0}")]
    Unreachable(String),
    #[error("no response within {} ms", .0.as_millis())]
    Timeout(Duration),
    #[error("nothing received for {} ms", IDLE_TIMEOUT.as_millis())]
    Idle,
    #[error("the node has not committed pending updates for {} s", COMMIT_TIMEOUT.as_secs())]
    CommitStalled,
    #[error("the node closed the session stream")]
    Closed,
    #[error("connection error: {0}")]
    Broken(String),
    #[error("invalid message from the node ({0}); check that the versions are compatible")]
    InvalidMessage(#[from] ConvertError),
    #[error("session refused: {}", refusal_message(.0))]
    Refused(Refused),
    #[error("this frontend closed the connection to reconnect")]
    ClosedLocally,
    #[error(transparent)]
    PacketThreadGone(#[from] PacketThreadGone),
}

/// The result of an attempt to connect.
#[derive(Debug)]
pub(super) struct ConnectionResult {
    /// How long the session lasted, if the store accepted it.
    pub(super) uptime: Option<Duration>,
    pub(super) reason: CloseReason,
    /// The member addresses advertised by this node, if any.
    pub(super) stores: Vec<String>,
}

/// State learned from the node so far.
#[derive(Debug, Default)]
struct PeerInfo {
    welcomed_at: Option<Instant>,
    has_requested_journal: bool,
    stores: Vec<String>,
}

impl PeerInfo {
    /// Remembers the member addresses that the node has advertised, and saves them for the next start.
    fn learn_stores(&mut self, addresses: &[String], security: &Security) {
        if addresses.is_empty() {
            return;
        }

        addresses.clone_into(&mut self.stores);
        if let Some(files) = security.files() {
            let cert = files.cert.clone();
            let addresses = self.stores.clone();
            tokio::task::spawn_blocking(move || members::save_addresses(&cert, addresses));
        }
    }

    /// Notes and logs what a message from the node at `store` says about the connection.
    fn observe(
        &mut self,
        message: &FromStore,
        config: &SessionConfig,
        store: &str,
        state: &watch::Sender<SessionState>,
    ) {
        match message {
            FromStore::Welcome(welcome) => {
                self.welcomed_at = Some(Instant::now());
                let suffix = if welcome.resumed {
                    "; session resumed"
                } else {
                    ""
                };
                tracing::info!(
                    event = "store_connected",
                    "connected to the store at {store}{suffix}"
                );
                state.send_replace(SessionState::Connected {
                    address: store.to_owned(),
                    epoch: welcome.epoch,
                });
            }
            FromStore::JournalRequest(_) if !self.has_requested_journal => {
                self.has_requested_journal = true;
                tracing::info!(
                    event = "journal_accepted",
                    "reporting the updates in the journal of the previous process"
                );
            }
            FromStore::HeartbeatAck { .. } => {
                // Keep the other nodes' addresses current, because DNS may fail together with this node.
                for address in config.stores.iter().chain(&self.stores) {
                    prefetch(address);
                }
            }
            _ => {}
        }
    }
}

/// Connects to a node and carries messages until the connection ends.
pub(super) async fn run_connection(
    config: &SessionConfig,
    store: &str,
    inbox: &Inbox,
    state: &watch::Sender<SessionState>,
) -> ConnectionResult {
    let mut peer = PeerInfo::default();
    let reason = match open(config, store).await {
        Ok(client) => run_stream(client, config, store, inbox, state, &mut peer).await,
        Err(reason) => reason,
    };
    ConnectionResult {
        uptime: peer.welcomed_at.map(|at| at.elapsed()),
        reason,
        stores: peer.stores,
    }
}

pub(super) struct Client {
    rpc: FrontendSessionClient<tonic::transport::Channel>,
    progress: Progress,
}

/// Connects to a node and verifies its identity, without sending any message.
pub(super) async fn open(config: &SessionConfig, store: &str) -> Result<Client, CloseReason> {
    let expected = ExpectedServer::any_store(config.cluster.clone());
    let endpoint = endpoint(store)
        .map_err(|error| CloseReason::Unreachable(error.to_string()))?
        .initial_stream_window_size(WINDOW_LEN)
        .initial_connection_window_size(WINDOW_LEN);
    let connector = connector(&config.security, expected).with_timeout(CONNECT_TIMEOUT);
    let progress = connector.progress();

    // The connector has its own time limit. This one is for the HTTP/2 preface that follows.
    let connecting = timeout(
        CONNECT_TIMEOUT * 2,
        endpoint.connect_with_connector(connector),
    );
    let channel = connecting
        .await
        .map_err(|_| CloseReason::Timeout(CONNECT_TIMEOUT * 2))?
        .map_err(|error| CloseReason::Unreachable(with_causes(&error)))?;

    let rpc = FrontendSessionClient::new(channel)
        .max_decoding_message_size(MESSAGE_LEN_MAX)
        .max_encoding_message_size(MESSAGE_LEN_MAX);
    Ok(Client { rpc, progress })
}

/// Runs the stream, notifying the packet thread when it opens and closes.
async fn run_stream(
    client: Client,
    config: &SessionConfig,
    store: &str,
    inbox: &Inbox,
    state: &watch::Sender<SessionState>,
    peer: &mut PeerInfo,
) -> CloseReason {
    let (sender, receiver) = send_queue();
    // Must precede the RPC, because the store may not respond until it receives Hello.
    if let Err(error) = inbox.send(FromSession::Connected(sender)).await {
        return error.into();
    }

    let reason = match forward_messages(client, config, receiver, store, inbox, state, peer).await {
        Ok(never) => match never {},
        Err(reason) => reason,
    };

    match inbox.send(FromSession::Disconnected).await {
        Ok(()) => reason,
        Err(error) => error.into(),
    }
}

async fn forward_messages(
    mut client: Client,
    config: &SessionConfig,
    receiver: OutgoingQueue,
    store: &str,
    inbox: &Inbox,
    state: &watch::Sender<SessionState>,
    peer: &mut PeerInfo,
) -> Result<std::convert::Infallible, CloseReason> {
    let OutgoingQueue { queue, mut closed } = receiver;
    let commits = Arc::new(CommitWatchdog {
        progress: client.progress.clone(),
        ..CommitWatchdog::default()
    });

    // The transport keeps the outgoing half of the stream open even after the incoming half ends. Close it when this
    // function returns, or the store would keep a stale connection.
    let (_stop_guard, stopped) = oneshot::channel::<()>();
    let outgoing = outgoing_stream(queue, config, Arc::clone(&commits)).take_until(stopped);

    let call = timeout(WELCOME_TIMEOUT, client.rpc.session(outgoing));
    let mut incoming = call
        .await
        .map_err(|_| CloseReason::Timeout(WELCOME_TIMEOUT))?
        .map_err(|status| CloseReason::Broken(status_message(&status)))?
        .into_inner();

    let mut decoder = StreamDecoder::default();
    let mut networks = Vec::new();
    loop {
        let (limit, on_timeout) = match peer.welcomed_at {
            Some(_) => (IDLE_TIMEOUT, CloseReason::Idle),
            None => (WELCOME_TIMEOUT, CloseReason::Timeout(WELCOME_TIMEOUT)),
        };
        let raw = tokio::select! {
            biased;
            _ = &mut closed => return Err(CloseReason::ClosedLocally),
            read = client.progress.timeout(limit, incoming.message()) => match read {
                None => return Err(on_timeout),
                Some(Err(status)) => return Err(CloseReason::Broken(status_message(&status))),
                Some(Ok(None)) => return Err(CloseReason::Closed),
                Some(Ok(Some(raw))) => raw,
            },
        };

        let message = decoder.decode(&raw)?;
        peer.learn_stores(&raw.store_addresses, &config.security);
        drop(raw);

        commits.record_received(&message, Instant::now());
        peer.observe(&message, config, store, state);
        let refused = match &message {
            FromStore::Refused(refusal) => Some(refusal.clone()),
            _ => None,
        };

        // This task keeps the last reference to each network, so that the packet thread does not have to free it.
        networks.retain(PreparedNetwork::is_in_use);
        if let Some(network) = network_in(&message) {
            let prepared = PreparedNetwork::new(Arc::clone(network), &config.frontend);
            networks.push(prepared.clone());
            inbox.send(FromSession::Network(prepared)).await?;
        }

        // The engine must see a refusal too, so it is forwarded before the connection closes.
        inbox.send(FromSession::Message(message)).await?;
        if let Some(refusal) = refused {
            return Err(CloseReason::Refused(refusal));
        }
        if commits.stalled(Instant::now()) {
            return Err(CloseReason::CommitStalled);
        }
    }
}

/// The packet thread's messages in their wire form. `watchdog` sees each one as it is sent.
fn outgoing_stream(
    queue: mpsc::Receiver<ToStore>,
    config: &SessionConfig,
    watchdog: Arc<CommitWatchdog>,
) -> impl Stream<Item = v1::FrontendMessage> + use<> {
    let security = config.security.clone();
    let report = config.report.clone();
    let settings = config.shared_settings.clone();
    let mut process_due = Instant::now();

    ReceiverStream::new(queue).map(move |message| {
        watchdog.record_sent(&message, Instant::now());
        let mut raw = v1::FrontendMessage::from(&message);
        if let Some(v1::frontend_message::Body::Heartbeat(heartbeat)) = &mut raw.body
            && Instant::now() >= process_due
        {
            process_due = Instant::now() + PROCESS_INFO_INTERVAL;
            attach_process_info(heartbeat, &report, &security, settings.clone());
        }
        raw
    })
}

/// The network that is active after a message, if the message has one.
fn network_in(message: &FromStore) -> Option<&Arc<Network>> {
    match message {
        FromStore::Welcome(welcome) => welcome.network.as_ref(),
        FromStore::Entry(entry) => entry.events.iter().rev().find_map(|event| match event {
            StoreEvent::Network(network) => Some(network),
            _ => None,
        }),
        _ => None,
    }
}

/// Adds the process's version, certificate and settings, and the packet thread's latest report, to a heartbeat.
fn attach_process_info(
    heartbeat: &mut v1::Heartbeat,
    report: &watch::Receiver<v1::ProcessInfo>,
    security: &Security,
    settings: Option<v1::SharedSettings>,
) {
    let v1::ProcessInfo {
        activity,
        coded_problems,
        ..
    } = report.borrow().clone();
    let own = v1::ProcessInfo {
        activity,
        settings,
        ..process_info(security)
    };
    heartbeat.process.insert(own).add_problems(coded_problems);
}

/// Detects batches that the store fails to commit.
#[derive(Debug, Default)]
struct CommitWatchdog {
    state: Mutex<WatchdogState>,
    /// A batch may still be in transit, or its outcome queued behind a load.
    progress: Progress,
}

#[derive(Debug, Default)]
struct WatchdogState {
    last_sent: UpdateSeq,
    /// When the wait for an outcome started. Reset by each outcome.
    due_since: Option<Instant>,
}

impl CommitWatchdog {
    fn record_sent(&self, message: &ToStore, now: Instant) {
        if let ToStore::Batch(batch) = message {
            let mut state = self.state.lock();
            state.last_sent = batch.sequence;
            state.due_since.get_or_insert(now);
        }
    }

    fn record_received(&self, message: &FromStore, now: Instant) {
        let FromStore::Entry(entry) = message else {
            return;
        };
        let mut outcomes = entry.events.iter().filter_map(|event| match event {
            StoreEvent::Batch(outcome) => Some(outcome.sequence),
            _ => None,
        });
        if let Some(latest) = outcomes.next_back() {
            let mut state = self.state.lock();
            state.due_since = (latest < state.last_sent).then_some(now);
        }
    }

    fn stalled(&self, now: Instant) -> bool {
        self.state.lock().due_since.is_some_and(|since| {
            now.duration_since(self.progress.idle_since(since)) > COMMIT_TIMEOUT
        })
    }
}

fn status_message(status: &Status) -> String {
    match status.message() {
        "" => status.code().description().to_owned(),
        message => message.to_owned(),
    }
}

/// The node's explanation of a refusal, or a default message for its reason.
fn refusal_message(refused: &Refused) -> String {
    match (refused.detail.as_str(), refused.reason) {
        ("", RefusalReason::NotLeader) => "the node is not the leader".to_owned(),
        ("", RefusalReason::Superseded) => {
            "a newer process is running under this frontend's name".to_owned()
        }
        ("", RefusalReason::UnknownSession) => "unknown session".to_owned(),
        ("", RefusalReason::Protocol) => {
            "protocol error; check that the versions are compatible".to_owned()
        }
        ("", RefusalReason::Forbidden) => {
            "this frontend's certificate is not authorised".to_owned()
        }
        (detail, _) => detail.to_owned(),
    }
}

/// Describes why a connection closed or failed.
pub(super) fn describe_close(reason: &CloseReason) -> String {
    let text = reason.to_string();
    // tonic's prefix is of no use to an operator.
    text.trim_start_matches("transport error: ")
        .trim_end_matches('.')
        .to_owned()
}

/// Formats an error with its sources, since the outermost is just "transport error".
fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let inner_text = inner.to_string();
        if !text.ends_with(&inner_text) {
            text = format!("{text}: {inner_text}");
        }
        cause = inner.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use leasehold_model::session::{BatchOutcome, SessionBatch, StreamEntry};
    use leasehold_proto::time::ClusterTime;
    use leasehold_proto::types::{Epoch, LogIndex};

    use super::*;

    fn batch(sequence: u64) -> ToStore {
        ToStore::Batch(Arc::new(SessionBatch {
            epoch: Epoch(1),
            sequence: UpdateSeq(sequence),
            updates: Vec::new(),
            requests: Vec::new(),
            returned: Vec::new(),
            acked_index: LogIndex(0),
            closing: false,
            registrations: Vec::new(),
            fixed: Vec::new(),
            handover: None,
            nonce: 0,
            working_set_version: 0,
        }))
    }

    fn outcome(sequence: u64) -> FromStore {
        let stamp = ClusterTime::ZERO;
        let outcome = BatchOutcome {
            unix_ms: 0,
            sequence: UpdateSeq(sequence),
            unseen: Default::default(),
            stamp,
            extended: true,
            refused: Vec::new(),
        };
        FromStore::Entry(StreamEntry {
            index: LogIndex(sequence),
            events: vec![StoreEvent::Batch(outcome)],
        })
    }

    // Covers FO-906.
    #[test]
    fn watchdog_detects_stalled_leader_but_not_slow_one() {
        let commits = CommitWatchdog::default();
        let start = Instant::now();
        let at = |secs: u64| start + Duration::from_secs(secs);
        assert!(
            !commits.stalled(at(100)),
            "nothing was sent, nothing is due"
        );
        commits.record_sent(&batch(1), at(100));
        commits.record_sent(&batch(2), at(103));
        assert!(!commits.stalled(at(105)));
        assert!(commits.stalled(at(106)));
        commits.record_received(
            &FromStore::HeartbeatAck {
                log_index: LogIndex(9),
                successor_ended: false,
            },
            at(106),
        );
        assert!(
            commits.stalled(at(106)),
            "an answer to a heartbeat commits nothing"
        );
        commits.record_received(&outcome(1), at(106));
        assert!(
            !commits.stalled(at(111)),
            "one outcome shows that the other will come"
        );
        assert!(commits.stalled(at(112)));
        commits.record_received(&outcome(2), at(112));
        assert!(!commits.stalled(at(200)));
    }
}
