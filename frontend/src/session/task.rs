//! The task that keeps the session up: it searches for a node, runs the connection, and begins again.
//!
//! Owns the loop and its log lines. One line says that the session is lost. While no store node accepts it, there is
//! one line at once and one each ten seconds, with what went wrong at each node. Never gives up: the frontend serves
//! with what it has, and a store that comes back is found within two seconds.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_proto::session::RefusalReason;
use leasehold_proto::time::span_words;
use leasehold_proto::tls::Security;
use tokio::sync::watch;
use tokio::time::Instant;

use super::line::Inbox;
use super::search::{Search, Step};
use super::talk::{ConnectionResult, End, reason_words, talk};
use super::{SessionConfig, SessionState, addresses};

/// If a connection served at least this long, the search starts afresh when it breaks. After a shorter one the pauses
/// go on growing.
const SERVICE_MIN: Duration = Duration::from_secs(1);

/// Time between log lines about a search without success.
const COMPLAIN_EACH: Duration = Duration::from_secs(10);

/// Keeps the session up, and returns when the packet thread's end of the inbox is dropped. Cancel-safe: aborting the
/// task ends the connection.
pub async fn keep(config: SessionConfig, inbox: Inbox, state: watch::Sender<SessionState>) {
    let seen = state.subscribe();
    tokio::select! {
        () = keep_up(&config, inbox, state) => {}
        () = async { addresses::look(&config, seen).await; std::future::pending().await } => {}
    }
}

async fn keep_up(config: &SessionConfig, inbox: Inbox, state: watch::Sender<SessionState>) {
    let trusting = matches!(config.security, Security::Mutual(_));
    let mut search = Search::new(config.stores.clone(), trusting);
    let mut complaints = Complaints::default();
    loop {
        let store = match search.step(random()) {
            Step::Try(store) => store,
            Step::Pause(pause) => {
                complaints.tell_if_due();
                tokio::time::sleep(pause).await;
                continue;
            }
        };
        let talked = talk(config, &store, &inbox, &state).await;
        if let End::PacketThreadGone(_) = talked.end {
            return;
        }
        complaints.note(&store, &talked);
        // The problems of all nodes, since the leader's refusal says more than a follower's answer that it does not
        // lead.
        state.send_replace(SessionState::Searching { problem: Some(complaints.words()) });
        judge(&mut search, &store, &talked);
    }
}

/// Tells the search how a connection ended.
fn judge(search: &mut Search, store: &str, talked: &ConnectionResult) {
    search.learn(&talked.stores);
    if talked.served.is_some_and(|served| served >= SERVICE_MIN) {
        search.broke_after_service(store);
    }
    match &talked.end {
        End::Refused(refused) => match refused.reason {
            RefusalReason::NotLeader => search.not_leader(refused.leader_address.as_deref()),
            // The engine now asks for a new session, unless its own was superseded.
            RefusalReason::UnknownSession => search.once_more(store),
            RefusalReason::Protocol | RefusalReason::Forbidden | RefusalReason::Superseded => {
                search.turned_away(store)
            }
        },
        End::HungUp => search.again(store),
        _ => {}
    }
}

/// What is logged about a search.
#[derive(Debug, Default)]
struct Complaints {
    /// Since when no store node has had the session. `None` if one has it, or if nothing was tried yet.
    since: Option<Instant>,
    told_at: Option<Instant>,
    /// The last problem at each address. The number of addresses is bounded by the configuration and by what
    /// authenticated nodes name.
    problems: BTreeMap<String, String>,
}

/// At most this many addresses are kept with their problems.
const PROBLEMS_MAX: usize = 16;

impl Complaints {
    fn note(&mut self, store: &str, talked: &ConnectionResult) {
        let reason = reason_words(&talked.end);
        if talked.served.is_some() {
            // Log reference: The connection to a store node was lost. The frontend continues to serve clients
            // while it reconnects. This is expected after a store node restart or a leader change.
            tracing::warn!(
                event = "store_connection_lost",
                "lost the connection to the store at {store}: {reason}. Continuing to serve clients while \
                 reconnecting"
            );
            *self = Self {
                since: Some(Instant::now()),
                told_at: Some(Instant::now()),
                problems: BTreeMap::new(),
            };
        } else {
            tracing::debug!("cannot open a session with store node {store}: {reason}");
            self.since.get_or_insert_with(Instant::now);
        }
        if self.problems.len() < PROBLEMS_MAX || self.problems.contains_key(store) {
            self.problems.insert(store.to_owned(), reason);
        }
    }

    /// Logs the problems if a line is due. Called between rounds, when every node was tried.
    fn tell_if_due(&mut self) {
        let Some(since) = self.since else { return };
        if self.told_at.is_some_and(|told| told.elapsed() < COMPLAIN_EACH) {
            return;
        }
        self.told_at = Some(Instant::now());
        let searching_ms = u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX);
        // Log reference: The frontend cannot open a session with any store node; the message lists the error
        // for each. Check addresses, firewalls and certificates, and that the store has quorum.
        tracing::warn!(
            event = "no_store_node",
            "no store node has been available for {}: {}. Retrying; run `leasehold frontend-status` to \
             see whether clients can be served",
            span_words(searching_ms),
            self.words()
        );
    }

    /// What went wrong recently at each address.
    fn words(&self) -> String {
        let problems = self.problems.iter().map(|(address, problem)| format!("{address}: {problem}"));
        problems.collect::<Vec<_>>().join("; ")
    }
}

/// A number for the jitter. If the kernel gives no random number, which does not happen on a running system, pauses
/// are short.
fn random() -> u32 {
    let mut bytes = [0; 4];
    let _ = getrandom::fill(&mut bytes);
    u32::from_ne_bytes(bytes)
}
