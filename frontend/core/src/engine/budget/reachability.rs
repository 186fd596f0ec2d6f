//! Tracks store reachability.
//!
//! The store is reachable if its leader has accepted the session on the current connection. A leader without a quorum
//! disconnects its frontends, so a store that cannot commit also counts as unreachable.

use leasehold_proto::time::LocalTime;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreReachability {
    /// The leader has accepted the session.
    Reachable,
    /// No store node has the session.
    Unreachable {
        /// The start of the outage, or the first check if the store was never reachable.
        since: LocalTime,
        /// Whether the store was ever reachable.
        was_reached: bool,
    },
}

#[derive(Debug, Default)]
pub struct ReachabilityTracker {
    state: Option<StoreReachability>,
}

impl ReachabilityTracker {
    /// Updates the state. Returns true on a transition from reachable to unreachable.
    pub fn update(&mut self, now: LocalTime, reachable: bool) -> bool {
        if reachable {
            self.state = Some(StoreReachability::Reachable);
            return false;
        }

        let outage = |was_reached| StoreReachability::Unreachable {
            since: now,
            was_reached,
        };
        match self.state {
            // An outage that continues keeps its start time.
            Some(StoreReachability::Unreachable { .. }) => false,
            Some(StoreReachability::Reachable) => {
                self.state = Some(outage(true));
                true
            }
            None => {
                self.state = Some(outage(false));
                false
            }
        }
    }

    /// The latest state. Initially unreachable since time zero.
    #[must_use]
    pub fn state(&self) -> StoreReachability {
        self.state.unwrap_or(StoreReachability::Unreachable {
            since: LocalTime::ZERO,
            was_reached: false,
        })
    }
}
