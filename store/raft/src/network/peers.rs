//! Tracks what was sent to peers, and each one's payload format, process information and latest RPC error.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use leasehold_proto::v1::ProcessInfo;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::Status;

use crate::clock;
use crate::types::LogId;

/// How long an RPC error is reported as the reason why a node is unreachable.
const ERROR_TTL: Duration = Duration::from_secs(10);
/// How long a peer's report of a watcher is valid. Each heartbeat repeats it.
const WATCHER_TTL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// The last term in which this process was the leader, and the highest index that it sent in that term.
    sent: Mutex<Option<(u64, u64)>>,
    is_reverted: AtomicBool,
    /// Sending Raft IDs here ends the current append streams to those nodes.
    pub(crate) too_slow: watch::Sender<BTreeSet<u64>>,
    /// By Raft ID: the newest supported payload format.
    formats: Mutex<BTreeMap<u64, u32>>,
    /// By name: the last reported process information.
    processes: Mutex<BTreeMap<String, ProcessInfo>>,
    /// By name: the error of the latest failed call, and when it happened.
    failures: Mutex<BTreeMap<String, (String, Instant)>>,
    /// When a peer last reported that its leases are watched.
    watched_at: Mutex<Option<Instant>>,
}

impl Peers {
    /// Records that this node, as the leader of `term`, is sending its log up to `last`.
    pub(crate) fn record_sent(&self, term: u64, last: Option<LogId>) {
        let mut sent = self.sent.lock();
        *sent = (*sent).max(Some((term, last.map_or(0, |id| id.index))));
    }

    /// Checks an entry of a peer's log. If it is from this node's term but was never sent, this machine was reverted
    /// together with its memory. It may since have written other entries with the same terms and indexes, which Raft
    /// would treat as identical.
    pub(crate) fn check_remembered(&self, id: LogId) -> Result<(), Status> {
        let sent = *self.sent.lock();
        if sent.is_some_and(|(term, index)| id.leader_id.term == term && id.index > index) {
            self.is_reverted.store(true, Ordering::Relaxed);
        }

        if self.is_reverted() {
            Err(Status::data_loss("a leader was reverted to older data"))
        } else {
            Ok(())
        }
    }

    /// Whether [`Self::check_remembered`] has failed.
    pub(crate) fn is_reverted(&self) -> bool {
        self.is_reverted.load(Ordering::Relaxed)
    }

    pub(crate) fn set_format(&self, raft_id: u64, format: u32) {
        self.formats.lock().insert(raft_id, format);
    }

    /// The newest payload format that a node supports; 0 if it has not responded yet.
    pub(crate) fn format_of(&self, raft_id: u64) -> u32 {
        let formats = self.formats.lock();
        formats.get(&raft_id).copied().unwrap_or(0)
    }

    pub(crate) fn record_watcher(&self) {
        *self.watched_at.lock() = Some(Instant::now());
    }

    pub(crate) fn have_watcher(&self) -> bool {
        let watched_at = *self.watched_at.lock();
        watched_at.is_some_and(|at| at.elapsed() < clock::real(WATCHER_TTL))
    }

    pub(crate) fn set_process(&self, name: &str, reported: &ProcessInfo) {
        let mut processes = self.processes.lock();
        if processes.get(name) != Some(reported) {
            processes.insert(name.to_owned(), reported.sanitized());
        }
    }

    /// The last reported process information, by node name.
    pub(crate) fn processes(&self) -> BTreeMap<String, ProcessInfo> {
        self.processes.lock().clone()
    }

    pub(crate) fn record_failure(&self, name: &str, why: String) {
        let mut failures = self.failures.lock();
        failures.insert(name.to_owned(), (why, Instant::now()));
    }

    /// Recent RPC errors, by node name.
    pub(crate) fn failures(&self) -> BTreeMap<String, String> {
        let failures = self.failures.lock();
        let fresh = failures
            .iter()
            .filter(|(_, (_, at))| at.elapsed() < clock::real(ERROR_TTL));
        fresh
            .map(|(name, (why, _))| (name.clone(), why.clone()))
            .collect()
    }
}

/// Returns the message of an RPC error's root cause.
pub(crate) fn reason_of(error: &Status) -> String {
    let mut text = error.message().to_owned();
    let mut cause = std::error::Error::source(error);
    while let Some(source) = cause {
        text = source.to_string();
        cause = source.source();
    }
    text
}
