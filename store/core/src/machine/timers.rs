//! Timers in cluster time. Each apply fires a bounded number of them.
//!
//! A timer is only a hint. When it fires, the deadline is recomputed from the record, and the timer is acted on,
//! rescheduled or dropped. Extending a lease therefore needs no timer update, and timers rebuilt from rows produce
//! the same actions in the same order.
//!
//! Repeated lease and release cycles leave stale timers, which [`Machine::prune_timers`] cleans up.

use super::outcome::Applied;
use super::{Machine, STEP_MAX};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, Prefix};
use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::ops::Bound;

/// Timers checked per new timer while there are too many.
const PRUNE_BATCH: usize = 4;
/// Timers tolerated in addition to two per record.
const SLACK: usize = 1000;

/// The subject of a timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// A session reaches its deadline, has ranges to reopen, or can be deleted.
    Session(Epoch),
    /// A lease's expiry, or the end of a quarantine.
    Lease(Prefix),
    /// The terminated sessions that block an ended lease may have fully expired.
    Free(Prefix),
    /// The end of a registration.
    Registration(Ipv6Addr),
}

/// All timers, ordered by deadline.
#[derive(Debug, Default)]
pub(super) struct Timers {
    all: BTreeSet<(ClusterTime, Timer)>,
    /// The last timer checked by pruning.
    prune_cursor: Option<(ClusterTime, Timer)>,
}

impl Timers {
    /// Adds a timer, unless the deadline is `NEVER`.
    pub(super) fn schedule(&mut self, deadline: ClusterTime, timer: Timer) {
        if deadline != ClusterTime::NEVER {
            self.all.insert((deadline, timer));
        }
    }

    /// Adds timers in bulk, which is faster than one at a time.
    pub(super) fn schedule_all(&mut self, timers: impl Iterator<Item = (ClusterTime, Timer)>) {
        let mut timers: Vec<_> = timers.filter(|(deadline, _)| *deadline != ClusterTime::NEVER).collect();
        timers.sort_unstable();
        self.all.append(&mut timers.into_iter().collect());
    }

    pub(super) fn cancel(&mut self, deadline: ClusterTime, timer: Timer) {
        self.all.remove(&(deadline, timer));
    }

    fn first(&self) -> Option<ClusterTime> {
        self.all.first().map(|(deadline, _)| *deadline)
    }

    /// Pops the earliest timer if it is due.
    fn pop_due(&mut self, now: ClusterTime) -> Option<(ClusterTime, Timer)> {
        self.first().filter(|deadline| *deadline <= now)?;
        self.all.pop_first()
    }

    /// Advances the pruning cursor, wrapping around at the end.
    fn next_to_prune(&mut self) -> Option<(ClusterTime, Timer)> {
        let after = self.prune_cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.all.range((after, Bound::Unbounded)).next().or_else(|| self.all.first());
        self.prune_cursor = next.copied();
        self.prune_cursor
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }
}

impl Machine {
    /// When the state machine next has work due. The leader must then propose a batch, even an empty one.
    #[must_use]
    pub fn next_due(&self) -> Option<ClusterTime> {
        let deadline =
            if self.more_to_free || self.unsettled.more { Some(self.time) } else { self.timers.first() };
        deadline.into_iter().chain(self.reservations.next_due(self.time).filter(|_| !self.restoring)).min()
    }

    /// Fires due timers, making at most [`STEP_MAX`] changes. Stale timers do not count, so replicas with different
    /// stale timers still do the same work in each step.
    pub(super) fn run_due(&mut self, out: &mut Applied) {
        let mut fired = 0;
        while fired < STEP_MAX {
            let Some((deadline, timer)) = self.timers.pop_due(self.time) else { return };
            let actual = match timer {
                Timer::Session(epoch) => self.next_session_timer(epoch),
                Timer::Lease(prefix) => self.lease_deadline(prefix),
                Timer::Free(prefix) => self.free_deadline(prefix),
                Timer::Registration(address) => self.registration_deadline(address.to_bits()),
            };
            if actual > deadline {
                // Stale timer. Requeue it even if the actual deadline has also passed, to preserve the order.
                self.timers.schedule(actual, timer);
                continue;
            }
            fired += usize::from(match timer {
                Timer::Session(epoch) => self.session_due(epoch, out),
                Timer::Lease(prefix) => self.lease_due(prefix, out),
                Timer::Free(prefix) => self.free_due(prefix, out),
                Timer::Registration(address) => self.registration_due(address.to_bits(), out),
            });
        }
    }

    /// Checks a few timers if they far outnumber the records. A stale lease timer moves to the actual deadline, where
    /// it merges with duplicates, or is dropped if there is none.
    pub(super) fn prune_timers(&mut self) {
        let records = self.leases.len() + self.registrations.len() + self.sessions.len();
        for _ in 0..PRUNE_BATCH {
            if self.timers.len() <= 2 * records + SLACK {
                return;
            }
            let Some((deadline, timer)) = self.timers.next_to_prune() else { return };
            let actual = match timer {
                Timer::Lease(prefix) => self.lease_deadline(prefix),
                Timer::Free(prefix) => self.free_deadline(prefix),
                Timer::Session(_) | Timer::Registration(_) => continue,
            };
            if actual > deadline {
                self.timers.cancel(deadline, timer);
                self.timers.schedule(actual, timer);
            }
        }
    }

    /// Rebuilds all timers from the records, after a restart or a configuration change that moves deadlines.
    pub(super) fn rebuild_timers(&mut self) {
        self.timers = Timers::default();
        self.schedule_leases();
        self.schedule_registrations();
        self.schedule_sessions();
    }
}
