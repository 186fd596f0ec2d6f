//! Timers in cluster time. Each apply fires a bounded number of them.
//!
//! A timer is only a hint. When it fires, the deadline is recomputed from the record, and the timer is acted on,
//! rescheduled or dropped. Timers rebuilt from rows therefore produce the same actions in the same order.
//!
//! Repeated lease and release cycles leave stale timers, which are pruned as leases are stored.

use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, Prefix};
use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::ops::Bound;

/// The subject of a timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// A session reaches its deadline, has ranges to reopen, or can be deleted.
    Session(Epoch),
    /// A lease's expiry, or the end of a quarantine. These are numerous, so the lease table keeps them.
    Lease(Prefix),
    /// The terminated sessions that block an ended lease may have fully expired.
    Free(Prefix),
    /// The end of a registration.
    Registration(Ipv6Addr),
}

/// All timers but those of leases, ordered by deadline.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    all: BTreeSet<(ClusterTime, Timer)>,
    /// The last timer checked by pruning.
    prune_cursor: Option<(ClusterTime, Timer)>,
}

impl Timers {
    /// Adds a timer, unless the deadline is `NEVER`.
    pub(crate) fn schedule(&mut self, deadline: ClusterTime, timer: Timer) {
        if deadline != ClusterTime::NEVER {
            self.all.insert((deadline, timer));
        }
    }

    pub(crate) fn cancel(&mut self, deadline: ClusterTime, timer: Timer) {
        self.all.remove(&(deadline, timer));
    }

    pub(crate) fn first(&self) -> Option<(ClusterTime, Timer)> {
        self.all.first().copied()
    }

    /// Advances the pruning cursor, wrapping around at the end.
    pub(crate) fn next_to_prune(&mut self) -> Option<(ClusterTime, Timer)> {
        let after = self.prune_cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self
            .all
            .range((after, Bound::Unbounded))
            .next()
            .or_else(|| self.all.first());
        self.prune_cursor = next.copied();
        self.prune_cursor
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }
}
