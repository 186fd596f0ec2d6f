//! The session task's reconnect loop.
//!
//! It never gives up, and finds a recovered store within two seconds. A lost connection is logged once. While no node
//! accepts the session, each node's error is logged immediately and then every ten seconds.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_model::session::RefusalReason;
use leasehold_proto::time::format_millis;
use leasehold_proto_grpc::members;
use leasehold_proto_grpc::tls::Security;
use tokio::sync::watch;
use tokio::time::Instant;

use super::addresses;
use super::connection::{CloseReason, ConnectionResult, describe_close, run_connection};
use super::queues::Inbox;
use super::search::{LeaderSearch, Step};
use super::state::{SessionConfig, SessionState};

/// A connection must last this long to reset the backoff.
const STABLE_UPTIME: Duration = Duration::from_secs(1);

/// Interval between warnings while no node is available.
const WARN_INTERVAL: Duration = Duration::from_secs(10);

/// Keeps the session up, and returns when the packet thread's end of the inbox is dropped. Cancel-safe: aborting the
/// task ends the connection.
pub async fn maintain(config: SessionConfig, inbox: Inbox, state: watch::Sender<SessionState>) {
    let state_rx = state.subscribe();
    tokio::select! {
        () = reconnect_loop(&config, inbox, state) => {}
        () = async { addresses::probe(&config, state_rx).await; std::future::pending().await } => {}
    }
}

async fn reconnect_loop(config: &SessionConfig, inbox: Inbox, state: watch::Sender<SessionState>) {
    let trust_peers = matches!(config.security, Security::Mutual(_));
    let mut search = LeaderSearch::new(config.stores.clone(), trust_peers);
    search.set_members(&members::addresses(&[], &config.security));
    let mut failures = FailureLog::default();

    loop {
        let store = match search.step(random()) {
            Step::Try(store) => store,
            Step::Pause(pause) => {
                failures.log_if_due();
                tokio::time::sleep(pause).await;
                continue;
            }
        };

        let result = run_connection(config, &store, &inbox, &state).await;
        if let CloseReason::PacketThreadGone(_) = result.reason {
            return;
        }

        failures.record(&store, &result);
        // Include every node's error: the leader's refusal is more useful than a follower's "not the leader".
        state.send_replace(SessionState::Searching {
            problem: Some(failures.summary()),
        });
        update_search(&mut search, &store, &result);
    }
}

fn update_search(search: &mut LeaderSearch, store: &str, result: &ConnectionResult) {
    search.set_members(&result.stores);
    if result.uptime.is_some_and(|uptime| uptime >= STABLE_UPTIME) {
        search.connection_lost(store);
    }

    match &result.reason {
        CloseReason::Refused(refused) => match refused.reason {
            RefusalReason::NotLeader => search.not_leader(refused.leader_address.as_deref()),
            // The engine will request a new session, unless it was superseded.
            RefusalReason::UnknownSession => search.retry_once(store),
            RefusalReason::Protocol | RefusalReason::Forbidden | RefusalReason::Superseded => {
                search.refused_by(store)
            }
        },
        CloseReason::InvalidMessage(_) => search.refused_by(store),
        CloseReason::ClosedLocally => search.retry(store),
        _ => {}
    }
}

/// Rate-limited logging of connection failures.
#[derive(Debug, Default)]
struct FailureLog {
    /// When the outage started. `None` while connected and before the first attempt.
    since: Option<Instant>,
    logged_at: Option<Instant>,
    /// The latest error for each configured or advertised address.
    problems: BTreeMap<String, String>,
}

/// Maximum number of addresses whose errors are kept.
const PROBLEMS_MAX: usize = 16;

impl FailureLog {
    fn record(&mut self, store: &str, result: &ConnectionResult) {
        let reason = describe_close(&result.reason);
        if result.uptime.is_some() {
            // Log reference: The connection to a store node was lost. The frontend continues to serve clients
            // while it reconnects. This is expected after a store node restart or a leader change.
            tracing::warn!(
                event = "store_connection_lost",
                "lost the connection to the store at {store}: {reason}. Continuing to serve clients while \
                 reconnecting"
            );
            *self = Self {
                since: Some(Instant::now()),
                logged_at: Some(Instant::now()),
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
    fn log_if_due(&mut self) {
        let Some(since) = self.since else { return };
        if self
            .logged_at
            .is_some_and(|at| at.elapsed() < WARN_INTERVAL)
        {
            return;
        }

        self.logged_at = Some(Instant::now());
        let searching_ms = u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX);
        // Log reference: The frontend cannot open a session with any store node; the message lists the error
        // for each. Check addresses, firewalls and certificates, and that the store has quorum.
        tracing::warn!(
            event = "no_store_node",
            "no store node has been available for {}: {}. Retrying; run `leasehold frontend-status` to \
             see whether clients can be served",
            format_millis(searching_ms),
            self.summary()
        );
    }

    /// Lists the latest error for each address.
    fn summary(&self) -> String {
        let problems = self
            .problems
            .iter()
            .map(|(address, problem)| format!("{address}: {problem}"));
        problems.collect::<Vec<_>>().join("; ")
    }
}

/// Randomness for jitter. If `getrandom` fails, which it does not on a running system, pauses are just shorter.
fn random() -> u32 {
    let mut bytes = [0; 4];
    let _ = getrandom::fill(&mut bytes);
    u32::from_ne_bytes(bytes)
}
