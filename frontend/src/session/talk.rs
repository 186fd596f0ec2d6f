//! One connection to one store node, from connecting to its end.
//!
//! Owns the steps of one connection, its time limits, and the checked conversion of messages in both directions. Does
//! not decide where to connect next (`search`), nor what a message means, with two exceptions: Refused ends a
//! connection, and Welcome makes it count. In: the node's address. Out: [`FromSession`]s, and a [`ConnectionResult`].
//! Invariants: the packet thread is told `Disconnected` exactly if it was told `Connected`. Time limits count only
//! while this side waits for the store, not while it waits for the packet thread.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use leasehold_proto::convert::ConvertError;
use leasehold_proto::session::{FromStore, RefusalReason, Refused, StoreEvent, ToStore};
use leasehold_proto::tls::{ExpectedServer, connector, endpoint};
use leasehold_proto::v1;
use leasehold_proto::v1::frontend_session_client::FrontendSessionClient;
use leasehold_proto::words::UpdateSeq;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::line::{FromSession, Inbox, LineEnd, PacketThreadGone, line};
use super::{SessionConfig, SessionState};

/// Time to connect, handshake included. Why shorter than elsewhere: there are other nodes to try.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Time until the store answers the call, and again until Welcome or Refused comes. Opening a session takes a commit.
const WELCOME_TIMEOUT: Duration = Duration::from_secs(3);

/// Silence after which a store node counts as dead. It answers heartbeats, sent each 200 ms.
const SILENCE_MAX: Duration = Duration::from_millis(1_500);

/// How long batches may wait without any answer. Why: a leader that is cut off from its followers answers heartbeats
/// but commits nothing, and another node may lead by now.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The time between two heartbeats that tell of the process: its version, its certificate, and its activity.
const PROCESS_TOLD_EACH: Duration = Duration::from_secs(1);

/// The longest message accepted. Why so long: one log entry may concern all leases of many batches. The sender is
/// authenticated, so this only guards against accidents.
const MESSAGE_LEN_MAX: usize = 64 << 20;

/// HTTP/2 windows: how much the store may send ahead, and so the most that a connection stores here. Why so much: a
/// load moves one window in each round trip, and this allows 1 Gbit/s over 130 ms. One stream carries everything, and
/// there is one connection at a time, so both windows are the same.
const WINDOW_LEN: u32 = 16 << 20;

/// The octets that are under way at 1 Gbit/s over 100 ms.
const LONG_AND_FAST: u32 = 1_000_000_000 / 8 / 10;
const _: () = assert!(WINDOW_LEN >= LONG_AND_FAST, "a load over a long way would wait for windows");

/// Why a connection ended, or was not made.
#[derive(Debug, thiserror::Error)]
pub(super) enum End {
    #[error("{0}")]
    Unreachable(String),
    #[error("no response within {} ms", .0.as_millis())]
    NoAnswer(Duration),
    #[error("nothing received for {} ms", SILENCE_MAX.as_millis())]
    Silent,
    #[error("the node has not committed pending updates for {} s", COMMIT_TIMEOUT.as_secs())]
    CommitsNothing,
    #[error("the node closed the session stream")]
    Closed,
    #[error("connection error: {0}")]
    Broken(String),
    #[error("invalid message from the node ({0}); check that the versions are compatible")]
    Garbage(#[from] ConvertError),
    #[error("session refused: {}", refusal_words(.0))]
    Refused(Refused),
    #[error("this frontend closed the connection to reconnect")]
    HungUp,
    #[error(transparent)]
    PacketThreadGone(#[from] PacketThreadGone),
}

/// The result of an attempt to connect.
#[derive(Debug)]
pub(super) struct ConnectionResult {
    /// How long the session lasted, if the store accepted it.
    pub(super) served: Option<Duration>,
    /// Why it ended.
    pub(super) end: End,
    /// The addresses of the store's nodes, if this node has told them.
    pub(super) stores: Vec<String>,
}

/// What a connection has brought so far.
#[derive(Debug, Default)]
struct Heard {
    welcomed_at: Option<Instant>,
    stores: Vec<String>,
}

/// Connects to a node and carries messages until the connection ends.
pub(super) async fn talk(
    config: &SessionConfig,
    store: &str,
    inbox: &Inbox,
    state: &watch::Sender<SessionState>,
) -> ConnectionResult {
    let mut heard = Heard::default();
    let end = match open(config, store).await {
        Ok(client) => converse(client, config, store, inbox, state, &mut heard).await,
        Err(end) => end,
    };
    ConnectionResult { served: heard.welcomed_at.map(|at| at.elapsed()), end, stores: heard.stores }
}

pub(super) type Client = FrontendSessionClient<tonic::transport::Channel>;

/// Connects to a node and checks only that it is the right store node. Sends no message yet.
pub(super) async fn open(config: &SessionConfig, store: &str) -> Result<Client, End> {
    let expected = ExpectedServer::any_store(config.cluster.clone());
    let endpoint = endpoint(store)
        .map_err(|error| End::Unreachable(error.to_string()))?
        .initial_stream_window_size(WINDOW_LEN)
        .initial_connection_window_size(WINDOW_LEN);
    let connector = connector(&config.security, expected).with_timeout(CONNECT_TIMEOUT);
    // The connector has its own time limit. This one is for the HTTP/2 preface that follows.
    let connecting = timeout(CONNECT_TIMEOUT * 2, endpoint.connect_with_connector(connector));
    let channel = connecting
        .await
        .map_err(|_| End::NoAnswer(CONNECT_TIMEOUT * 2))?
        .map_err(|error| End::Unreachable(with_causes(&error)))?;
    Ok(FrontendSessionClient::new(channel)
        .max_decoding_message_size(MESSAGE_LEN_MAX)
        .max_encoding_message_size(MESSAGE_LEN_MAX))
}

/// Runs the stream. Tells the packet thread of its beginning and its end.
async fn converse(
    client: Client,
    config: &SessionConfig,
    store: &str,
    inbox: &Inbox,
    state: &watch::Sender<SessionState>,
    heard: &mut Heard,
) -> End {
    let (line, line_end) = line();
    // Before the call, because a store may answer the call only after Hello.
    if let Err(gone) = inbox.put(FromSession::Connected(line)).await {
        return gone.into();
    }
    let end = match exchange(client, config, line_end, store, inbox, state, heard).await {
        Ok(never) => match never {},
        Err(end) => end,
    };
    match inbox.put(FromSession::Disconnected).await {
        Ok(()) => end,
        Err(gone) => gone.into(),
    }
}

async fn exchange(
    mut client: Client,
    config: &SessionConfig,
    line_end: LineEnd,
    store: &str,
    inbox: &Inbox,
    state: &watch::Sender<SessionState>,
    heard: &mut Heard,
) -> Result<std::convert::Infallible, End> {
    let LineEnd { queue, mut hung_up } = line_end;
    let commits = Arc::new(Commits::default());
    let noted = Arc::clone(&commits);
    // The transport keeps this side's half of a stream open as long as it may still send something, even if the other
    // half has ended. So it must end with this function; otherwise the store would still see a caller that is long
    // gone.
    let (_talking, silenced) = oneshot::channel::<()>();
    let (security, report, mut process_due) =
        (config.security.clone(), config.report.clone(), Instant::now());
    let outgoing = ReceiverStream::new(queue).take_until(silenced).map(move |message| {
        noted.note_sent(&message, Instant::now());
        let mut raw = v1::FrontendMessage::from(&message);
        if let Some(v1::frontend_message::Body::Heartbeat(heartbeat)) = &mut raw.body
            && Instant::now() >= process_due
        {
            process_due = Instant::now() + PROCESS_TOLD_EACH;
            let v1::ProcessInfo { activity, coded_problems, .. } = report.borrow().clone();
            let own = v1::ProcessInfo { activity, ..v1::ProcessInfo::own(&security) };
            heartbeat.process.insert(own).add_problems(coded_problems);
        }
        raw
    });
    let call = timeout(WELCOME_TIMEOUT, client.session(outgoing));
    let mut incoming = call
        .await
        .map_err(|_| End::NoAnswer(WELCOME_TIMEOUT))?
        .map_err(|status| End::Broken(in_words(&status)))?
        .into_inner();
    loop {
        let (patience, late) = match heard.welcomed_at {
            Some(_) => (SILENCE_MAX, End::Silent),
            None => (WELCOME_TIMEOUT, End::NoAnswer(WELCOME_TIMEOUT)),
        };
        let raw = tokio::select! {
            biased;
            _ = &mut hung_up => return Err(End::HungUp),
            read = timeout(patience, incoming.message()) => match read {
                Err(_) => return Err(late),
                Ok(Err(status)) => return Err(End::Broken(in_words(&status))),
                Ok(Ok(None)) => return Err(End::Closed),
                Ok(Ok(Some(raw))) => raw,
            },
        };
        let message = FromStore::try_from(&raw)?;
        if !raw.store_addresses.is_empty() {
            heard.stores.clone_from(&raw.store_addresses);
        }
        drop(raw);
        commits.note_received(&message, Instant::now());
        let mut refused = None;
        match &message {
            FromStore::Welcome(welcome) => {
                heard.welcomed_at = Some(Instant::now());
                let (epoch, resumed) = (welcome.epoch, welcome.resumed);
                tracing::info!(
                    event = "store_connected",
                    "connected to the store at {store}{}",
                    if resumed { "; session resumed" } else { "" }
                );
                state.send_replace(SessionState::Connected { address: store.to_owned(), epoch });
            }
            FromStore::Refused(refusal) => refused = Some(refusal.clone()),
            _ => {}
        }
        inbox.put(FromSession::Message(message)).await?;
        if let Some(refusal) = refused {
            return Err(End::Refused(refusal));
        }
        if commits.stalled(Instant::now()) {
            return Err(End::CommitsNothing);
        }
    }
}

/// Checks that batches which were sent get their answers.
#[derive(Debug, Default)]
struct Commits {
    state: Mutex<CommitsState>,
}

#[derive(Debug, Default)]
struct CommitsState {
    last_sent: UpdateSeq,
    /// Since when an answer has been due. Each answer moves this on.
    due_since: Option<Instant>,
}

impl Commits {
    fn note_sent(&self, message: &ToStore, now: Instant) {
        if let ToStore::Batch(batch) = message {
            let mut state = self.lock();
            state.last_sent = batch.sequence;
            state.due_since.get_or_insert(now);
        }
    }

    fn note_received(&self, message: &FromStore, now: Instant) {
        let FromStore::Entry(entry) = message else { return };
        let mut outcomes = entry.events.iter().filter_map(|event| match event {
            StoreEvent::Batch(outcome) => Some(outcome.sequence),
            _ => None,
        });
        if let Some(latest) = outcomes.next_back() {
            let mut state = self.lock();
            state.due_since = (latest < state.last_sent).then_some(now);
        }
    }

    fn stalled(&self, now: Instant) -> bool {
        self.lock().due_since.is_some_and(|since| now.duration_since(since) > COMMIT_TIMEOUT)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, CommitsState> {
        // A thread that panicked with the lock has left the value intact.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn in_words(status: &Status) -> String {
    match status.message() {
        "" => status.code().description().to_owned(),
        message => message.to_owned(),
    }
}

/// Why a store node refuses a session, in its own words or in ours.
fn refusal_words(refused: &Refused) -> String {
    match (refused.detail.as_str(), refused.reason) {
        ("", RefusalReason::NotLeader) => "the node is not the leader".to_owned(),
        ("", RefusalReason::Superseded) => "a newer process is running under this frontend's name".to_owned(),
        ("", RefusalReason::UnknownSession) => "unknown session".to_owned(),
        ("", RefusalReason::Protocol) => "protocol error; check that the versions are compatible".to_owned(),
        ("", RefusalReason::Forbidden) => "this frontend's certificate is not authorised".to_owned(),
        (detail, _) => detail.to_owned(),
    }
}

/// Why a connection ended or was not made, for people.
pub(super) fn reason_words(end: &End) -> String {
    let words = end.to_string();
    // The prefix that tonic adds tells an operator nothing.
    words.trim_start_matches("transport error: ").trim_end_matches('.').to_owned()
}

/// An error with its causes. The outermost error alone says only "transport error".
fn with_causes(error: &dyn std::error::Error) -> String {
    let mut words = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let inner_words = inner.to_string();
        if !words.ends_with(&inner_words) {
            words = format!("{words}: {inner_words}");
        }
        cause = inner.source();
    }
    words
}

#[cfg(test)]
mod tests {
    use leasehold_proto::session::{BatchOutcome, SessionBatch, StreamEntry};
    use leasehold_proto::time::ClusterTime;
    use leasehold_proto::words::{Epoch, LogIndex};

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
        }))
    }

    fn outcome(sequence: u64) -> FromStore {
        let stamp = ClusterTime::ZERO;
        let outcome =
            BatchOutcome { sequence: UpdateSeq(sequence), stamp, extended: true, refused: Vec::new() };
        FromStore::Entry(StreamEntry { index: LogIndex(sequence), events: vec![StoreEvent::Batch(outcome)] })
    }

    #[test]
    fn fo_906_a_leader_that_commits_nothing_is_left_and_a_slow_one_is_not() {
        let commits = Commits::default();
        let start = Instant::now();
        let at = |secs: u64| start + Duration::from_secs(secs);
        assert!(!commits.stalled(at(100)), "nothing was sent, nothing is due");
        commits.note_sent(&batch(1), at(100));
        commits.note_sent(&batch(2), at(103));
        assert!(!commits.stalled(at(105)));
        assert!(commits.stalled(at(106)));
        commits.note_received(
            &FromStore::HeartbeatAnswer { log_index: LogIndex(9), successor_ended: false },
            at(106),
        );
        assert!(commits.stalled(at(106)), "an answer to a heartbeat commits nothing");
        commits.note_received(&outcome(1), at(106));
        assert!(!commits.stalled(at(111)), "one outcome shows that the other will come");
        assert!(commits.stalled(at(112)));
        commits.note_received(&outcome(2), at(112));
        assert!(!commits.stalled(at(200)));
    }
}
