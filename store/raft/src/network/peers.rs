//! Tracks each peer's acknowledged log position, supported payload format, process information and latest RPC error.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use leasehold_proto::v1::ProcessInfo;
use tonic::Status;

use crate::clock;
use crate::types::LogId;

/// How long an RPC error is reported as the reason why a node is unreachable.
const ERROR_TTL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// By Raft ID: a term in which this node was leader, and the last index that the peer acknowledged in it.
    acknowledged: Mutex<BTreeMap<u64, (u64, u64)>>,
    /// By Raft ID: the newest supported payload format.
    formats: Mutex<BTreeMap<u64, u32>>,
    /// By name: the last reported process information.
    processes: Mutex<BTreeMap<String, ProcessInfo>>,
    /// By name: the error of the latest failed call, and when it happened.
    failures: Mutex<BTreeMap<String, (String, Instant)>>,
}

impl Peers {
    /// Records that a node acknowledged all entries up to `id`.
    pub(crate) fn acknowledged(&self, raft_id: u64, term: u64, id: Option<&LogId>) {
        let Some(id) = id else { return };
        let mut acknowledged = self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner);
        let known = acknowledged.entry(raft_id).or_insert((term, id.index));
        *known = if known.0 == term { (term, known.1.max(id.index)) } else { (term, id.index) };
    }

    /// Whether a node is missing an entry that it acknowledged in this term, which means that its disk was rolled
    /// back.
    pub(crate) fn was_rolled_back(&self, raft_id: u64, term: u64, missing: &LogId) -> bool {
        let acknowledged = self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner);
        acknowledged.get(&raft_id).is_some_and(|known| known.0 == term && missing.index <= known.1)
    }

    pub(crate) fn set_format(&self, raft_id: u64, format: u32) {
        self.formats.lock().unwrap_or_else(PoisonError::into_inner).insert(raft_id, format);
    }

    /// The newest payload format that a node supports; 0 if it has not responded yet or its release does not report
    /// one.
    pub(crate) fn format_of(&self, raft_id: u64) -> u32 {
        let formats = self.formats.lock().unwrap_or_else(PoisonError::into_inner);
        formats.get(&raft_id).copied().unwrap_or(0)
    }

    pub(crate) fn set_process(&self, name: &str, reported: Option<&ProcessInfo>) {
        let mut processes = self.processes.lock().unwrap_or_else(PoisonError::into_inner);
        if reported.is_none() || processes.get(name) != reported {
            processes.insert(name.to_owned(), ProcessInfo::sanitized(reported));
        }
    }

    /// The last reported process information, by node name.
    pub(crate) fn processes(&self) -> BTreeMap<String, ProcessInfo> {
        self.processes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn record_failure(&self, name: &str, why: String) {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures.insert(name.to_owned(), (why, Instant::now()));
    }

    /// Recent RPC errors, by node name.
    pub(crate) fn failures(&self) -> BTreeMap<String, String> {
        let failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let fresh = failures.iter().filter(|(_, (_, at))| at.elapsed() < clock::real(ERROR_TTL));
        fresh.map(|(name, (why, _))| (name.clone(), why.clone())).collect()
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::CommittedLeaderId;

    #[test]
    fn acknowledgements_apply_only_to_their_term() {
        let peers = Peers::default();
        let id = |index| LogId::new(CommittedLeaderId::new(1), index);
        assert!(!peers.was_rolled_back(7, 3, &id(5)));
        peers.acknowledged(7, 3, Some(&id(9)));
        peers.acknowledged(7, 3, Some(&id(4)));
        assert!(peers.was_rolled_back(7, 3, &id(9)) && peers.was_rolled_back(7, 3, &id(5)));
        assert!(!peers.was_rolled_back(7, 3, &id(10)) && !peers.was_rolled_back(8, 3, &id(5)));
        // Another leader may have made the node drop entries that were not committed.
        assert!(!peers.was_rolled_back(7, 5, &id(5)));
        peers.acknowledged(7, 5, Some(&id(4)));
        assert!(!peers.was_rolled_back(7, 5, &id(5)));
    }
}
