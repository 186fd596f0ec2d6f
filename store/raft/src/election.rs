//! Collects the evidence for [`may_lead`], which both the voter and the candidate apply to every vote.
//!
//! Nodes exchange it in vote requests and responses, which they send continually while there is no leader. It is kept
//! in memory, because a disk could be reverted.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use leasehold_proto::v1;
use leasehold_store_core::election::{Evidence, LogEnd, Phase, may_lead};

use crate::clock;
use crate::config::Timing;
use crate::types::LogId;

/// Together with two election timeouts, this covers a frontend's longest backoff and one connection timeout.
const RECONNECT_TIME: Duration = Duration::from_secs(3);

/// A quorum is connected, but has lost committed entries that an unreachable node may still have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockedElection {
    /// The highest index reported as committed.
    pub committed: u64,
    /// The last index of the best reachable log.
    pub available: u64,
    /// Names of the unreachable voters.
    pub missing: Vec<String>,
}

impl fmt::Display for BlockedElection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "leader election is blocked: the log was committed up to entry {}, but the reachable store nodes \
             have it only up to {}, so at least one was reverted to older data. Leave the frontends running \
             and start {}. If that data is lost, run `leasehold recover`",
            self.committed,
            self.available,
            self.missing.join(" and ")
        )
    }
}

#[derive(Debug)]
pub(crate) struct Election {
    raft_id: u64,
    timing: Timing,
    /// When another node last made contact.
    last_contact: Option<Instant>,
    /// The first contact after a start or a period of isolation. `None` once there is a leader.
    connected_at: Option<Instant>,
    committed: u64,
    /// Names by Raft ID. `None` until the membership is loaded.
    voters: Option<BTreeMap<u64, String>>,
    /// By Raft ID: the end of another voter's log, and when it was reported.
    logs: BTreeMap<u64, (LogEnd, Instant)>,
    /// The frontends that have not reported yet. `None` before the first report.
    awaited: Option<BTreeSet<String>>,
    /// A node that has committed entries which this one lacks, but is not among the voters that this one knows.
    unknown_voter: Option<String>,
    /// The highest index at which another node had an entry that this one lacked. Unlike `committed` it never drops,
    /// because a new leader announces no commit index until this node has caught up.
    lacked: u64,
    /// This node's position, for the calls that Raft makes.
    pub(crate) position: v1::RaftPosition,
}

impl Election {
    pub(crate) fn new(raft_id: u64, timing: Timing) -> Self {
        Self {
            raft_id,
            timing,
            last_contact: None,
            connected_at: None,
            committed: 0,
            voters: None,
            logs: BTreeMap::new(),
            awaited: None,
            unknown_voter: None,
            lacked: 0,
            position: v1::RaftPosition::default(),
        }
    }

    pub(crate) fn committed(&self) -> u64 {
        self.committed
    }

    /// Records this node's own view.
    pub(crate) fn record_own(&mut self, voters: BTreeMap<u64, String>, committed: u64) {
        self.logs.retain(|raft_id, _| voters.contains_key(raft_id));
        self.voters = Some(voters);
        self.committed = self.committed.max(committed);
    }

    pub(crate) fn record_peer(&mut self, raft_id: u64, last: Option<LogId>, committed: u64) {
        let now = Instant::now();
        // After a start or a period of isolation, this node does not know what it has missed, so its wait begins now.
        if self
            .last_contact
            .replace(now)
            .is_none_or(|at| at.elapsed() > self.window())
        {
            self.connected_at = Some(now);
        }

        self.logs.insert(raft_id, (log_end(last), now));
        self.committed = self.committed.max(committed);
    }

    pub(crate) fn record_frontend(&mut self, name: &str, committed: u64, all: BTreeSet<String>) {
        self.awaited.get_or_insert(all).remove(name);
        self.committed = self.committed.max(committed);
    }

    /// Records that the node `name` has committed an entry at this index which this node lacks.
    pub(crate) fn record_lacking(&mut self, name: &str, index: u64) {
        self.committed = self.committed.max(index);
        self.lacked = self.lacked.max(index);

        let mut voters = self.voters.iter().flat_map(BTreeMap::values);
        if !voters.any(|voter| voter == name) {
            self.unknown_voter = Some(name.to_owned());
        }
    }

    /// Adopts a leader's commit index even if it is lower, so that permanently lost entries do not block every
    /// later election.
    pub(crate) fn record_leader(&mut self, committed: u64) {
        self.committed = committed;
        self.last_contact = Some(Instant::now());
        self.connected_at = None;
        self.awaited = None;
        self.unknown_voter = None;
        self.logs.clear();
    }

    /// The highest known commit index, once a leader has been heard.
    pub(crate) fn announced(&self) -> Option<u64> {
        self.last_contact.and(Some(self.committed))
    }

    /// Whether a candidate with this last entry may be elected. Raft itself compares it with this node's log.
    pub(crate) fn allows(&self, candidate: Option<LogId>) -> bool {
        may_lead(log_end(candidate), &self.evidence())
    }

    /// Like [`Self::allows`], for a lone voter, which may already be receiving the log from the real leader.
    pub(crate) fn allows_lone_voter(&self, own: Option<LogId>) -> bool {
        self.allows(own) && log_end(own).index >= self.lacked
    }

    /// `own` is the last entry of this node's log.
    pub(crate) fn blocked(&self, own: Option<LogId>) -> Option<BlockedElection> {
        let committed = self.committed;
        let available = self.evidence().best_log.max(log_end(own)).index;
        let mut missing: Vec<String> = self.missing().cloned().collect();
        missing.sort();

        let missing_voters = missing.len() - usize::from(self.unknown_voter.is_some());
        let has_quorum = missing_voters * 2 < self.voters.as_ref()?.len();
        let is_blocked = has_quorum && !missing.is_empty() && available < committed;
        is_blocked.then_some(BlockedElection {
            committed,
            available,
            missing,
        })
    }

    fn evidence(&self) -> Evidence {
        let all_reported = self.awaited.as_ref().is_some_and(BTreeSet::is_empty);
        let phase = match self.connected_at.map(|at| at.elapsed()) {
            Some(waited) if waited < self.window() && !all_reported => Phase::Listening,
            Some(waited) if waited < self.window() * 2 => Phase::Starting,
            _ => Phase::Running,
        };

        Evidence {
            committed: self.committed,
            best_log: self
                .logs
                .keys()
                .filter_map(|raft_id| self.log_of(*raft_id))
                .max()
                .unwrap_or_default(),
            all_present: self.voters.is_some() && self.missing().next().is_none(),
            phase,
        }
    }

    fn missing(&self) -> impl Iterator<Item = &String> {
        let voters = self.voters.iter().flatten();
        voters
            .filter(|(id, _)| **id != self.raft_id && self.log_of(**id).is_none())
            .map(|(_, name)| name)
            .chain(&self.unknown_voter)
    }

    fn log_of(&self, raft_id: u64) -> Option<LogEnd> {
        self.logs
            .get(&raft_id)
            .filter(|(_, at)| at.elapsed() < self.window())
            .map(|(log, _)| *log)
    }

    /// Every running node and frontend makes contact within this time while there is no leader.
    fn window(&self) -> Duration {
        RECONNECT_TIME + clock::real(self.timing.silence * 2)
    }
}

pub(crate) fn log_end(last: Option<LogId>) -> LogEnd {
    last.map_or_else(LogEnd::default, |id| LogEnd {
        term: id.leader_id.term,
        index: id.index,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_after_a_start_ends_with_all_voters_all_frontends_or_a_leader() {
        let started = || {
            let mut election = Election::new(
                1,
                Timing {
                    silence: Duration::from_secs(600),
                    ..Timing::default()
                },
            );
            election.record_own((1..=3).map(|id| (id, format!("store-{id}"))).collect(), 0);
            election.record_peer(2, None, 0);
            election.record_frontend("fe-a", 0, ["fe-a", "fe-b"].map(String::from).into());
            assert!(!election.allows(None));
            election
        };
        let mut elections = [started(), started(), started()];
        elections[0].record_peer(3, None, 0);
        elections[1].record_frontend("fe-b", 0, BTreeSet::new());
        elections[2].record_leader(0);
        assert!(elections.iter().all(|election| election.allows(None)));
    }

    #[test]
    fn a_lone_voter_does_not_lead_while_a_new_leader_sends_it_the_log() {
        let entry = |index| Some(crate::codec::log_id_from(&v1::RaftLogId { term: 1, index }));
        let mut election = Election::new(1, Timing::default());
        election.record_own([(1, "store-1".to_owned())].into(), 5);
        assert!(election.allows_lone_voter(entry(5)));

        election.record_lacking("store-2", 17);
        election.record_leader(0);
        assert!(!election.allows_lone_voter(entry(5)));
        assert!(election.allows_lone_voter(entry(17)));
    }
}
