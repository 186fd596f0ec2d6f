//! The gRPC service for the sessions of frontends.
//!
//! Owns: permissions (a frontend may call only as itself), the protocol version, conversion, and reading no faster than
//! the store commits. Does not know: sessions, which the hub knows. Inputs: messages from the network, never trusted.
//! Outputs: the messages of the hub, in its order. Invariants: every refusal says why, as a message if the caller
//! speaks the protocol. The number of unanswered batches is bounded for each connection, and their octets for each
//! frontend (`under_way`).

use super::outbound::{Outbound, QueueState, outbound};
use super::replica::{SharedReplica, lock};
use super::under_way::{StreamPlace, UnderWay};
use crate::raft::NodeMetrics;
use futures::{Stream, StreamExt};
use leasehold_proto::identity::{Caller, PeerInfo, Role, require_role};
use leasehold_proto::session::{FromStore, Hello, PROTOCOL_VERSION, RefusalReason, Refused, ToStore};
use leasehold_proto::v1;
use leasehold_proto::v1::frontend_message::Body;
use leasehold_proto::v1::frontend_session_server::FrontendSession;
use leasehold_proto::words::FrontendId;
use leasehold_store_core::hub::ConnectionId;
use leasehold_store_core::machine::SessionView;
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

/// The largest message of a frontend, in octets.
pub(super) const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// How long a frontend may take to send its Hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// When this many batches of one connection have no outcome yet, nothing more is read from it.
const UNANSWERED_MAX: usize = 64;

/// The most new sessions of one frontend within [`OPENED_WITHIN`]. Sessions that stopped cleanly do not count.
const OPENED_MAX: usize = 60;
const OPENED_WITHIN: Duration = Duration::from_secs(600);

/// The service.
pub(super) struct SessionService {
    replica: SharedReplica,
    under_way: Arc<UnderWay>,
    metrics: watch::Receiver<NodeMetrics>,
}

impl SessionService {
    pub(super) fn new(replica: SharedReplica, metrics: watch::Receiver<NodeMetrics>) -> Self {
        Self { replica, under_way: Arc::default(), metrics }
    }
}

type Messages = Streaming<v1::FrontendMessage>;
type Answers = Pin<Box<dyn Stream<Item = Result<v1::StoreMessage, Status>> + Send>>;

#[tonic::async_trait]
impl FrontendSession for SessionService {
    type SessionStream = Answers;

    async fn session(&self, request: Request<Messages>) -> Result<Response<Answers>, Status> {
        let Some(peer) = request.extensions().get::<PeerInfo>().cloned() else {
            return Err(Status::unauthenticated("the connection is not authenticated"));
        };
        let (outbound, queue) = outbound();
        let allowed = require_role(&request, &[Role::Frontend]);
        let caller = match allowed {
            Ok(caller) => caller,
            Err(status) => {
                // Log reference: The store rejected a frontend; see `reason`. Common causes are a wrong role or
                // name in the certificate, and upgrading frontends before store nodes.
                tracing::warn!(event = "session_refused", peer = %peer.address, reason = status.message(), "frontend session rejected");
                outbound.put(refused(RefusalReason::Forbidden, status.message()));
                drop(outbound);
                return Ok(Response::new(Box::pin(queue.into_stream(|| {}))));
            }
        };
        let state = Arc::clone(&queue.state);
        let id = Arc::new(std::sync::OnceLock::new());
        let (replica, named) = (Arc::clone(&self.replica), Arc::clone(&id));
        let answers = queue.into_stream(move || {
            if let Some(id) = named.get() {
                lock(&replica).resume(*id);
            }
        });
        let (replica, under_way) = (Arc::clone(&self.replica), Arc::clone(&self.under_way));
        tokio::spawn(async move {
            let mut messages = request.into_inner();
            match greet(&mut messages, &caller).await {
                Ok(hello) if hello.resume_epoch.is_none() && opens_too_often(&replica, &hello.frontend) => {
                    let detail = format!(
                        "frontend `{}` has opened {OPENED_MAX} sessions within {} minutes and is \
                         temporarily rejected: check for a crash loop or a second process with the same \
                         name",
                        hello.frontend,
                        OPENED_WITHIN.as_secs() / 60
                    );
                    say_no(&outbound, &peer, refused(RefusalReason::Protocol, &detail));
                }
                Ok(hello) => {
                    let place = under_way.enter(&hello.frontend);
                    let connection = lock(&replica).connect(outbound);
                    // This is the only place that sets it.
                    let _ = id.set(connection);
                    tell_who_waits(&replica, &under_way, &hello);
                    let frontend = hello.frontend.clone();
                    lock(&replica).receive(connection, ToStore::Hello(hello));
                    serve(&replica, (connection, &frontend), messages, &state, &place).await;
                    lock(&replica).disconnected(connection);
                }
                Err(Some(message)) => say_no(&outbound, &peer, message),
                Err(None) => {}
            }
        });
        let (metrics, mut told) = (self.metrics.clone(), Vec::new());
        let answers =
            answers.map(move |answer| answer.map(|message| with_nodes(message, &metrics, &mut told)));
        Ok(Response::new(Box::pin(answers)))
    }
}

/// Adds the addresses of the store's nodes to the answer to a heartbeat, unless the frontend was told them.
fn with_nodes(
    mut message: v1::StoreMessage,
    metrics: &watch::Receiver<NodeMetrics>,
    told: &mut Vec<String>,
) -> v1::StoreMessage {
    if let Some(v1::store_message::Body::Heartbeat(_)) = message.body {
        let now: Vec<String> =
            metrics.borrow().members.iter().map(|member| member.node.address.clone()).collect();
        if now != *told {
            message.store_addresses.clone_from(&now);
            *told = now;
        }
    }
    message
}

/// Whether a frontend has lately opened so many sessions that it may open no other. The store remembers each session
/// until it is dead for certain, which may take a day.
fn opens_too_often(replica: &SharedReplica, frontend: &FrontendId) -> bool {
    let replica = lock(replica);
    let now = replica.time();
    let lately = |s: &SessionView| !s.closed && now.saturating_since(s.opened_at) < OPENED_WITHIN;
    let mut opened = replica.machine.sessions().filter(|s| s.frontend == *frontend && lately(s));
    replica.hub.is_leading() && opened.nth(OPENED_MAX - 1).is_some()
}

/// Logs that a frontend has to wait, because there is no configuration or it does not name the frontend, and what to
/// do.
fn tell_who_waits(replica: &SharedReplica, under_way: &UnderWay, hello: &Hello) {
    let frontend = &hello.frontend;
    let replica = lock(replica);
    let (is_named, is_configured) = (replica.machine.names(frontend), replica.machine.network().is_some());
    let waits = replica.hub.is_leading() && !(is_named && is_configured);
    drop(replica);
    if !waits || !under_way.is_to_be_told(frontend, Instant::now()) {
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
    } else if !hello.resume_epoch.is_none() {
        // Log reference: A frontend with active clients connected to an empty cluster. **Do not apply a network
        // configuration.** Restore the data first; see docs/guides/recovery.md.
        tracing::warn!(
            event = "blank_cluster",
            %frontend,
            "a frontend with active clients connected, but this cluster is empty. If its data was lost, \
             restore it (docs/guides/recovery.md) before you apply a network configuration, or addresses \
             that are in use will be assigned again"
        );
    } else {
        tracing::info!(
            event = "frontend_waits",
            %frontend,
            "a frontend is waiting for the first network configuration: run `leasehold admin network \
             apply FILE`"
        );
    }
}

fn refused(reason: RefusalReason, detail: &str) -> FromStore {
    FromStore::Refused(Refused { reason, detail: detail.to_owned(), leader_address: None })
}

fn say_no(outbound: &Outbound, peer: &PeerInfo, message: FromStore) {
    if let FromStore::Refused(refused) = &message {
        tracing::warn!(event = "session_refused", peer = %peer.address, reason = %refused.detail, "frontend session rejected");
    }
    outbound.put(message);
}

/// Reads the Hello, and checks that the caller is the frontend named in it. `Err(None)`: the connection ended.
async fn greet(messages: &mut Messages, caller: &Caller) -> Result<Hello, Option<FromStore>> {
    let protocol = |detail: &str| Some(refused(RefusalReason::Protocol, detail));
    let first = match tokio::time::timeout(HELLO_TIMEOUT, messages.message()).await {
        Ok(Ok(Some(first))) => first,
        Ok(_) => return Err(None),
        Err(_) => return Err(protocol("timed out waiting for Hello")),
    };
    let Some(Body::Hello(hello)) = &first.body else {
        return Err(protocol("the first message must be a Hello"));
    };
    if hello.protocol_version != PROTOCOL_VERSION {
        let (theirs, ours) = (hello.protocol_version, PROTOCOL_VERSION);
        let detail = format!(
            "unsupported session protocol {theirs}, expected {ours}: run the same release on frontends \
             and store nodes"
        );
        return Err(protocol(&detail));
    }
    if let Err(status) = caller.require_self(Role::Frontend, &hello.frontend) {
        return Err(Some(refused(RefusalReason::Forbidden, status.message())));
    }
    match ToStore::try_from(&first) {
        Ok(ToStore::Hello(hello)) => Ok(hello),
        Ok(_) => Err(protocol("the first message must be a Hello")),
        Err(error) => Err(protocol(&error.to_string())),
    }
}

/// Hands a connection's messages to the hub until either side ends it.
async fn serve(
    replica: &SharedReplica,
    (id, frontend): (ConnectionId, &FrontendId),
    mut messages: Messages,
    state: &QueueState,
    place: &StreamPlace,
) {
    let mut has_spoken = false;
    loop {
        // `notified` comes before the check, so that no wake-up is missed.
        let progress = state.progress.notified();
        if lock(replica).hub.unanswered(id) >= UNANSWERED_MAX || place.is_full() {
            tokio::select! {
                () = progress => {}
                () = state.closed.cancelled() => break,
                () = place.taken_away.cancelled() => break,
            }
            continue;
        }
        let message = tokio::select! {
            message = messages.message() => message,
            () = state.closed.cancelled() => break,
            () = place.taken_away.cancelled() => break,
        };
        let Ok(Some(raw)) = message else { break };
        if let Some(Body::Heartbeat(heartbeat)) = &raw.body
            && (!std::mem::replace(&mut has_spoken, true) || heartbeat.process.is_some())
        {
            let process = v1::ProcessInfo::heard(heartbeat.process.as_ref());
            lock(replica).frontend_processes.insert(frontend.clone(), process);
        }
        match ToStore::try_from(&raw) {
            Ok(message) => {
                if let ToStore::Batch(batch) = &message {
                    place.note(batch, raw.encoded_len());
                }
                lock(replica).receive(id, message);
            }
            Err(error) => {
                // Log reference: A frontend sent an invalid message and was disconnected. Compare the versions in
                // `leasehold admin frontends` and `leasehold admin nodes`. If they match, report a bug.
                tracing::warn!(event = "frontend_message_bad", connection = id.0, %error, "disconnected a frontend that sent an invalid message");
                lock(replica).reject(id, refused(RefusalReason::Protocol, &error.to_string()));
                break;
            }
        }
    }
}
