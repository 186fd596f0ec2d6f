//! The leader's cluster clock (docs/design/safety.md#cluster-time).

use crate::machine::Machine;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::LogIndex;
use std::time::Duration;

/// Cluster time on the leader: the last committed value plus the monotonic time since its election.
///
/// It never runs ahead of real time. It pauses while there is no leader, which only makes the store wait longer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderClock {
    base: ClusterTime,
    at: LocalTime,
}

/// What a node knows about the time before it was elected.
#[derive(Debug, Clone, Copy)]
pub struct ElectionTimes {
    /// When it applied its last timestamped entry.
    pub applied_at: LocalTime,
    /// How long ago it last heard a leader.
    pub heard_ago: Option<Duration>,
    /// The index of the empty entry with which its term began.
    pub first_index: LogIndex,
}

impl LeaderClock {
    /// Starts the clock on election. `committed` is the state machine's time after applying all committed entries.
    #[must_use]
    pub fn start(committed: ClusterTime, now: LocalTime) -> Self {
        Self {
            base: committed,
            at: now,
        }
    }

    /// Like [`Self::start`], but adds the time for which the previous leader ran after its last entry. Then only the
    /// election pauses the clock, however quiet the site is.
    ///
    /// Frontends derive an upper bound on cluster time from any earlier leader, so the clock must not pass any of theirs.
    #[must_use]
    pub fn resume(machine: &Machine, election: ElectionTimes, now: LocalTime) -> Self {
        // A leader in between, which committed no timestamp, may have been behind the one that did.
        let follows_last_entry = election.first_index.0 == machine.applied().0 + 1;
        let heard_ago = if follows_last_entry {
            election.heard_ago
        } else {
            None
        };

        let applied_ago = now.saturating_since(election.applied_at);
        let idle = heard_ago.map_or_default(|ago| applied_ago.saturating_sub(ago));

        // This node's clock may have been fast, and the previous leader's slow.
        let drift = 2 * machine.timing().drift(idle);
        Self::start(machine.time() + idle.saturating_sub(drift), now)
    }

    /// The timestamp for a batch created at `now`.
    #[must_use]
    pub fn stamp(&self, now: LocalTime) -> ClusterTime {
        self.base + now.saturating_since(self.at)
    }

    /// Converts a cluster time to local time, preserving `NEVER`.
    #[must_use]
    pub fn local_at(&self, time: ClusterTime) -> LocalTime {
        if time == ClusterTime::NEVER {
            return LocalTime::NEVER;
        }
        self.at + time.saturating_since(self.base)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Covers FO-906.
    #[test]
    fn cluster_time_advances_monotonically_from_last_commit() {
        let at = LocalTime::from_millis(5_000);
        let clock = LeaderClock::start(ClusterTime::from_millis(70_000), at);
        assert_eq!(clock.stamp(at), ClusterTime::from_millis(70_000));
        assert_eq!(
            clock.stamp(at + Duration::from_millis(250)),
            ClusterTime::from_millis(70_250)
        );
        assert_eq!(
            clock.stamp(LocalTime::ZERO),
            ClusterTime::from_millis(70_000),
            "never goes backwards"
        );
        assert_eq!(
            clock.local_at(ClusterTime::from_millis(70_250)),
            at + Duration::from_millis(250)
        );
        assert_eq!(clock.local_at(ClusterTime::NEVER), LocalTime::NEVER);
    }

    /// The milliseconds that a leader adds if it is elected 20 seconds after the last entry.
    fn added_ms(heard_secs_ago: Option<u64>, first_index: u64) -> u64 {
        let election = ElectionTimes {
            applied_at: LocalTime::from_millis(5_000),
            heard_ago: heard_secs_ago.map(Duration::from_secs),
            first_index: LogIndex(first_index),
        };
        let now = LocalTime::from_millis(25_000);
        LeaderClock::resume(&Machine::default(), election, now)
            .stamp(now)
            .as_millis()
    }

    #[test]
    fn new_leader_adds_the_time_in_which_it_heard_the_old_one_less_the_drift() {
        let added = [Some(0), Some(3), Some(25), None].map(|heard| added_ms(heard, 1));
        assert_eq!(added, [19_960, 16_966, 0, 0]);
    }

    #[test]
    fn new_leader_adds_nothing_after_a_leader_that_committed_no_timestamp() {
        assert_eq!(added_ms(Some(1), 2), 0);
    }
}
