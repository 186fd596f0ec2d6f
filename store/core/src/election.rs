//! Decides whether a store node may become the leader, given that disks can be reverted to older copies (R11).
//!
//! Raft compares a candidate's log only with those of its voters, which is enough if no voter has lost entries. This
//! rule adds what the other nodes and the frontends know.

use leasehold_proto::sabotage::{self, Mechanism};

/// The last entry of a log. A greater value means a more up-to-date log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    pub term: u64,
    pub index: u64,
}

/// A node that has just started, or was isolated, does not know what it has missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Frontends and other nodes have not had time to connect.
    Listening,
    /// The node with the best log has not had time to win. After a crash, that node does not know which of its
    /// entries were committed.
    Starting,
    /// That time is over, or a leader has made contact.
    Running,
}

/// What one node knows during an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// The highest index that any node or frontend has reported as committed.
    pub committed: u64,
    /// The best log among the reachable voters.
    pub best_log: LogEnd,
    /// Whether all voters are reachable.
    pub all_present: bool,
    pub phase: Phase,
}

/// Whether a node may vote for, or win with, this log.
#[must_use]
pub fn may_lead(candidate: LogEnd, evidence: &Evidence) -> bool {
    let is_best = candidate >= evidence.best_log;
    let has_waited = match evidence.phase {
        Phase::Listening => false,
        Phase::Starting => is_best,
        Phase::Running => true,
    };

    // With all voters present, waiting cannot bring entries back, and it takes a leader to record their loss.
    (evidence.all_present && is_best)
        || (has_waited && candidate.index >= evidence.committed)
        || sabotage::is_off(Mechanism::CommittedFloor)
}

/// A node's own log, as far as it bears on one entry of another node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnLog {
    /// The last entry that must never be overwritten. For a lone voter, that is the last of all.
    pub committed: LogEnd,
    /// Whether the log has the other node's entry, or has purged it.
    pub has_entry: bool,
    /// Whether the node leads as the only voter, and so commits new entries at any moment.
    pub leads_alone: bool,
}

/// How a node's log relates to an entry that another node of its cluster has committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Current,
    /// The node lacks the entry. It must not lead until it has received it.
    Behind,
    /// The node lacks the entry, and has committed others in its place. It must neither lead nor follow.
    Forked,
}

#[must_use]
pub fn standing(own: OwnLog, entry: LogEnd) -> Standing {
    // Terms never decrease along a log.
    let could_follow = entry.index > own.committed.index && entry.term >= own.committed.term;

    if own.has_entry {
        Standing::Current
    } else if could_follow && !own.leads_alone {
        Standing::Behind
    } else {
        Standing::Forked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Covers R11.
    #[test]
    fn a_missing_entry_is_a_fork_unless_it_could_follow_the_committed_ones() {
        for (term, index, has_entry, leads_alone, expected) in [
            (4, 40, true, true, Standing::Current),
            (5, 51, false, false, Standing::Behind),
            (6, 51, false, false, Standing::Behind),
            (6, 51, false, true, Standing::Forked),
            (6, 50, false, false, Standing::Forked),
            (4, 40, false, false, Standing::Forked),
            (4, 90, false, false, Standing::Forked),
        ] {
            let own = OwnLog {
                committed: LogEnd { term: 5, index: 50 },
                has_entry,
                leads_alone,
            };
            assert_eq!(standing(own, LogEnd { term, index }), expected);
        }
    }

    // Covers R11.
    #[test]
    fn a_leader_needs_the_committed_entries_unless_no_node_has_them() {
        let log = |index| LogEnd { term: 2, index };
        for (phase, all_present, committed, expected) in [
            (Phase::Running, false, 50, [true, true]),
            (Phase::Running, false, 51, [false, true]),
            (Phase::Running, false, 61, [false, false]),
            (Phase::Running, true, 61, [false, true]),
            (Phase::Starting, false, 0, [false, true]),
            (Phase::Starting, false, 61, [false, false]),
            (Phase::Listening, false, 0, [false, false]),
            (Phase::Listening, true, 0, [false, true]),
        ] {
            let evidence = Evidence {
                committed,
                best_log: log(60),
                all_present,
                phase,
            };
            assert_eq!(
                [50, 60].map(|index| may_lead(log(index), &evidence)),
                expected,
                "{evidence:?}"
            );
        }
    }
}
