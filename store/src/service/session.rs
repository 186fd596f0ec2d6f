//! The gRPC service for frontend sessions: authorisation, protocol version, conversion and backpressure.
//!
//! Input is never trusted, and a frontend may connect only under its own name. Every refusal includes a reason, as a
//! protocol message where possible. Unanswered batches are limited in number per connection and in size per frontend
//! (`in_flight`).

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt};
use leasehold_model::network::SizeLimits;
use leasehold_model::session::{
    FRONTEND_LEVEL_PREVIOUS_RELEASE, FromStore, Hello, PROTOCOL_VERSION, RefusalReason, Refused,
    ToStore,
};
use leasehold_proto::process::PREVIOUS_RELEASE;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;
use leasehold_proto::v1::frontend_message::Body;
use leasehold_proto_grpc::identity::{Caller, PeerInfo, Role, require_role};
use leasehold_proto_grpc::services::frontend_session_server::FrontendSession;
use leasehold_store_core::evidence::{Verdict, weigh};
use leasehold_store_core::machine::SessionView;
use leasehold_store_core::manager::ConnectionId;
use leasehold_store_raft::{NodeMetrics, RaftNode};
use prost::Message;
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

use super::hellos::Hellos;
use super::in_flight::{InFlight, StreamPermit};
use crate::replica::outbound::{Outbound, QueueState, outbound};
use crate::replica::{Replica, SharedReplica};

/// Maximum size of a frontend's message. A handover has the network, and its pools from before `[auto]` was expanded.
pub(crate) const MESSAGE_BYTES_MAX: usize = 2 * SizeLimits::CURRENT.bytes;
/// How long a frontend may take to send its Hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// Reading from a connection pauses while this many of its batches await an outcome.
const UNANSWERED_MAX: usize = 64;

/// Maximum number of new sessions per frontend within [`OPENED_WITHIN`], not counting those that closed cleanly.
const OPENED_MAX: usize = 60;
const OPENED_WITHIN: Duration = Duration::from_secs(600);

pub(crate) struct SessionService {
    replica: SharedReplica,
    in_flight: Arc<InFlight>,
    pub(crate) hellos: Arc<Hellos>,
    node: RaftNode<Replica>,
}

impl SessionService {
    pub(crate) fn new(node: RaftNode<Replica>) -> Self {
        Self {
            replica: Arc::clone(node.replica()),
            in_flight: Arc::default(),
            hellos: Arc::default(),
            node,
        }
    }
}

type Messages = Streaming<v1::FrontendMessage>;
type Responses = Pin<Box<dyn Stream<Item = Result<v1::StoreMessage, Status>> + Send>>;

#[tonic::async_trait]
impl FrontendSession for SessionService {
    type SessionStream = Responses;

    async fn session(&self, request: Request<Messages>) -> Result<Response<Responses>, Status> {
        let Some(peer) = request.extensions().get::<PeerInfo>().cloned() else {
            return Err(Status::unauthenticated(
                "the connection is not authenticated",
            ));
        };

        let (outbound, queue) = outbound();
        let allowed = require_role(&request, &[Role::Frontend]);
        let caller = match allowed {
            Ok(caller) => caller,
            Err(status) => {
                // Log reference: The store rejected a frontend; see `reason`. Common causes are a wrong role or
                // name in the certificate, and a frontend whose release is too old or too new.
                tracing::warn!(event = "session_refused", peer = %peer.address, reason = status.message(), "frontend session rejected");
                outbound.push(refused(RefusalReason::Forbidden, status.message()));
                drop(outbound);
                return Ok(Response::new(Box::pin(queue.into_stream(|| {}))));
            }
        };

        let state = Arc::clone(&queue.state);
        let id = Arc::new(std::sync::OnceLock::new());
        let replica = Arc::clone(&self.replica);
        let shared_id = Arc::clone(&id);
        let responses = queue.into_stream(move || {
            if let Some(id) = shared_id.get() {
                replica.lock().resume(*id);
            }
        });

        let replica = Arc::clone(&self.replica);
        let in_flight = Arc::clone(&self.in_flight);
        let node = self.node.clone();
        let hellos = Arc::clone(&self.hellos);
        tokio::spawn(async move {
            let mut messages = request.into_inner();
            match read_hello(&mut messages, &caller, &hellos, &replica, &state).await {
                Ok(hello)
                    if hello.resume_epoch.is_none()
                        && opens_too_often(&replica, &hello.frontend) =>
                {
                    let detail = format!(
                        "frontend `{}` has opened {OPENED_MAX} sessions within {} minutes and is \
                         temporarily rejected: check for a crash loop or a second process with the same \
                         name",
                        hello.frontend,
                        OPENED_WITHIN.as_secs() / 60
                    );
                    send_refusal(&outbound, &peer, refused(RefusalReason::Protocol, &detail));
                }
                Ok(hello) => {
                    report_position(&node, &hello);
                    let permit = in_flight.enter(&hello.frontend);
                    let connection = replica.lock().connect(outbound);
                    // This is the only place that sets it.
                    let _ = id.set(connection);
                    log_if_waiting(&replica, &in_flight, &hello);
                    let frontend = hello.frontend.clone();
                    replica.lock().receive(connection, ToStore::Hello(hello));
                    serve(&replica, connection, &frontend, messages, &state, &permit).await;
                    replica.lock().disconnected(connection);
                }
                Err(NoHello::Refused(message)) => send_refusal(&outbound, &peer, *message),
                Err(NoHello::Disconnected) => {}
            }
        });

        let metrics = self.node.metrics();
        let mut last_sent = Vec::new();
        let responses = responses.map(move |response| {
            response.map(|message| with_nodes(message, &metrics, &mut last_sent))
        });
        Ok(Response::new(Box::pin(responses)))
    }
}

/// Reports to Raft how much of this cluster's log a frontend has seen (R11).
fn report_position(node: &RaftNode<Replica>, hello: &Hello) {
    let Some(session) = hello.last_session() else {
        return;
    };

    let machine = &node.replica().lock().machine;
    if weigh(&session, &machine.context_of(&hello.frontend, &session)) == Verdict::Own {
        let open = machine
            .sessions()
            .filter(|other| other.current && !other.closed);
        let frontends = open.map(|other| other.frontend.to_string()).collect();
        node.record_frontend(hello.frontend.as_str(), session.index.0, frontends);
    }
}

/// Adds the store nodes' addresses to a heartbeat response if they differ from those last sent.
fn with_nodes(
    mut message: v1::StoreMessage,
    metrics: &watch::Receiver<NodeMetrics>,
    last_sent: &mut Vec<String>,
) -> v1::StoreMessage {
    if let Some(v1::store_message::Body::Heartbeat(_)) = message.body {
        let current: Vec<String> = metrics
            .borrow()
            .members
            .iter()
            .map(|member| member.node.address.clone())
            .collect();
        if current != *last_sent {
            message.store_addresses.clone_from(&current);
            *last_sent = current;
        }
    }
    message
}

/// Whether a frontend has exceeded the rate limit for new sessions. The store keeps each session until it has fully
/// expired, which may take a day.
fn opens_too_often(replica: &SharedReplica, frontend: &FrontendId) -> bool {
    let replica = replica.lock();
    let now = replica.time();
    let is_recent =
        |s: &SessionView| !s.closed && now.saturating_since(s.opened_at) < OPENED_WITHIN;
    let mut opened = replica
        .machine
        .sessions()
        .filter(|s| s.frontend == *frontend && is_recent(s));
    replica.manager.is_leading() && opened.nth(OPENED_MAX - 1).is_some()
}

/// Logs advice if a frontend must wait because the network configuration is missing or does not list it.
fn log_if_waiting(replica: &SharedReplica, in_flight: &InFlight, hello: &Hello) {
    let frontend = &hello.frontend;
    let replica = replica.lock();
    let is_named = replica.machine.is_configured(frontend);
    let is_configured = replica.machine.network().is_some();
    let waits = replica.manager.is_leading()
        && replica.machine.data_loss().is_empty()
        && !(is_named && is_configured);
    drop(replica);

    if !waits || !in_flight.should_log(frontend, Instant::now()) {
        return;
    }

    if is_configured {
        // Log reference: A frontend that is not in the network configuration tried to connect. Add it to a
        // `[[relationship]]` or to `[auto]`. If it is not yours, revoke its certificate.
        tracing::warn!(
            event = "frontend_not_named",
            %frontend,
            "a frontend is not in the network configuration: add it to a [[relationship]] or to [auto]"
        );
    } else if hello.previous.is_none() {
        tracing::info!(
            event = "frontend_waits",
            %frontend,
            "a frontend is waiting for the first network configuration: run `leasehold network \
             apply FILE`"
        );
    }
}

fn refused(reason: RefusalReason, detail: &str) -> FromStore {
    FromStore::Refused(Refused {
        reason,
        detail: detail.to_owned(),
        leader_address: None,
    })
}

fn send_refusal(outbound: &Outbound, peer: &PeerInfo, message: FromStore) {
    if let FromStore::Refused(refused) = &message {
        tracing::warn!(event = "session_refused", peer = %peer.address, reason = %refused.detail, "frontend session rejected");
    }
    outbound.push(message);
}

/// Why a connection did not start with an acceptable Hello.
enum NoHello {
    Disconnected,
    /// The message to send to the frontend.
    Refused(Box<FromStore>),
}

impl NoHello {
    fn refused(reason: RefusalReason, detail: &str) -> Self {
        Self::Refused(Box::new(refused(reason, detail)))
    }
}

/// Reads the Hello, and checks that the caller is the frontend named in it.
async fn read_hello(
    messages: &mut Messages,
    caller: &Caller,
    hellos: &Hellos,
    replica: &SharedReplica,
    state: &QueueState,
) -> Result<Hello, NoHello> {
    let protocol = |detail: &str| NoHello::refused(RefusalReason::Protocol, detail);
    let first = match tokio::time::timeout(HELLO_TIMEOUT, messages.message()).await {
        Ok(Ok(Some(first))) => first,
        Ok(_) => return Err(NoHello::Disconnected),
        Err(_) => return Err(protocol("timed out waiting for Hello")),
    };
    let Some(Body::Hello(hello)) = &first.body else {
        return Err(protocol("the first message must be a Hello"));
    };

    if hello.protocol_version != PROTOCOL_VERSION {
        let theirs = hello.protocol_version;
        let ours = PROTOCOL_VERSION;
        let detail = format!(
            "unsupported session protocol {theirs}, expected {ours}: run the same release on frontends \
             and store nodes"
        );
        return Err(protocol(&detail));
    }

    if let Err(status) = caller.require_self(Role::Frontend, &hello.frontend) {
        return Err(NoHello::refused(RefusalReason::Forbidden, status.message()));
    }

    let frontend =
        FrontendId::new(&hello.frontend).map_err(|error| protocol(&error.to_string()))?;
    if hello.level < FRONTEND_LEVEL_PREVIOUS_RELEASE {
        let detail = format!(
            "frontend `{frontend}` runs a release before {PREVIOUS_RELEASE}, which this store does not serve: upgrade the \
             frontend; see \"Upgrade an older release\" in docs/guides/maintenance.md"
        );
        replica.lock().outdated_frontends.insert(frontend);
        return Err(NoHello::refused(RefusalReason::Forbidden, &detail));
    }
    replica.lock().outdated_frontends.remove(&frontend);
    state.level.store(hello.level, Ordering::Relaxed);

    match ToStore::try_from(&first) {
        Ok(ToStore::Hello(valid)) => {
            let context = valid
                .last_session()
                .map(|session| replica.lock().machine.context_of(&frontend, &session));
            hellos.record(hello, context.unwrap_or_default());
            Ok(valid)
        }
        Ok(_) => Err(protocol("the first message must be a Hello")),
        Err(error) => Err(protocol(&error.to_string())),
    }
}

/// Forwards a connection's messages to the session manager until either side closes it.
async fn serve(
    replica: &SharedReplica,
    id: ConnectionId,
    frontend: &FrontendId,
    mut messages: Messages,
    state: &QueueState,
    permit: &StreamPermit,
) {
    loop {
        // `notified` comes before the check, so that no wake-up is missed.
        let progress = state.progress.notified();
        if replica.lock().manager.pending_proposals(id) >= UNANSWERED_MAX || permit.is_full() {
            tokio::select! {
                () = progress => {}
                () = state.closed.cancelled() => break,
                () = permit.evicted.cancelled() => break,
            }
            continue;
        }

        let message = tokio::select! {
            message = messages.message() => message,
            () = state.closed.cancelled() => break,
            () = permit.evicted.cancelled() => break,
        };
        let Ok(Some(raw)) = message else { break };

        if let Some(Body::Heartbeat(heartbeat)) = &raw.body
            && let Some(process) = &heartbeat.process
        {
            let process = process.sanitized();
            replica.lock().receive_report(frontend, process);
        }

        match ToStore::try_from(&raw) {
            Ok(message) => {
                if let ToStore::Batch(batch) | ToStore::JournalBatch(batch) = &message {
                    permit.track(batch, raw.encoded_len());
                }
                replica.lock().receive(id, message);
            }
            Err(error) => {
                // Log reference: A frontend sent an invalid message and was disconnected. Compare the versions in
                // `leasehold frontends` and `leasehold nodes`. If they match, report a bug.
                tracing::warn!(event = "frontend_message_bad", connection = id.0, %error, "disconnected a frontend that sent an invalid message");
                replica
                    .lock()
                    .reject(id, refused(RefusalReason::Protocol, &error.to_string()));
                break;
            }
        }
    }
}
