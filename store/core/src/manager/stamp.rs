//! The leader's cluster clock (docs/design/safety.md#cluster-time).

use leasehold_proto::time::{ClusterTime, LocalTime};

/// Cluster time on the leader: the last committed value plus the monotonic time since its election.
///
/// It never runs ahead of real time. It pauses while there is no leader, which only makes the store wait longer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderClock {
    base: ClusterTime,
    at: LocalTime,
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
    use std::time::Duration;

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
}
