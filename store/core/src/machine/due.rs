//! Reminders: what has to be done at which moment. Each apply handles a bounded number of them.
//!
//! A reminder is not a fact. When its moment comes, the machine looks at the record. It then acts on the record, puts
//! the reminder back with a later moment, or drops it. So extending a lease changes no reminder, and reminders that
//! were made anew from rows lead to the same actions in the same order.
//!
//! Clients that lease and release again and again leave stale reminders behind. Where these outnumber the records, some
//! are looked at before their moment ([`Machine::tidy_reminders`]).

use super::outcome::Applied;
use super::{Machine, STEP_MAX};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Epoch, Prefix};
use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::ops::Bound;

/// How many reminders are looked at for each new one, while there are too many.
const TIDIED_AT_ONCE: usize = 4;
/// How many reminders there may be besides two for each record.
const SPARE: usize = 1000;

/// What a reminder is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Due {
    /// A session has reached its deadline, some of its ranges can be opened again, or its row can be forgotten.
    Session(Epoch),
    /// A lease's expiry, or the end of a quarantine.
    Lease(Prefix),
    /// A lease that waits to become free has to be looked at. A gone session that held it back may be dead for certain
    /// now.
    Free(Prefix),
    /// The end of a registration.
    Registration(Ipv6Addr),
}

/// All reminders, in the order in which they come up.
#[derive(Debug, Default)]
pub(super) struct Reminders {
    all: BTreeSet<(ClusterTime, Due)>,
    /// The one that was tidied last.
    tidied: Option<(ClusterTime, Due)>,
}

impl Reminders {
    /// Adds a reminder. A moment that never comes needs none.
    pub(super) fn remind(&mut self, moment: ClusterTime, due: Due) {
        if moment != ClusterTime::NEVER {
            self.all.insert((moment, due));
        }
    }

    /// Adds many reminders, faster than one by one.
    pub(super) fn remind_of_all(&mut self, many: impl Iterator<Item = (ClusterTime, Due)>) {
        let mut many: Vec<_> = many.filter(|(moment, _)| *moment != ClusterTime::NEVER).collect();
        many.sort_unstable();
        self.all.append(&mut many.into_iter().collect());
    }

    pub(super) fn forget(&mut self, moment: ClusterTime, due: Due) {
        self.all.remove(&(moment, due));
    }

    fn first(&self) -> Option<ClusterTime> {
        self.all.first().map(|(moment, _)| *moment)
    }

    /// Takes out the first reminder, if its moment has come.
    fn take_due(&mut self, now: ClusterTime) -> Option<(ClusterTime, Due)> {
        self.first().filter(|moment| *moment <= now)?;
        self.all.pop_first()
    }

    /// The reminder to be tidied next. After the last one, the first one follows.
    fn next_to_tidy(&mut self) -> Option<(ClusterTime, Due)> {
        let after = self.tidied.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.all.range((after, Bound::Unbounded)).next().or_else(|| self.all.first());
        self.tidied = next.copied();
        self.tidied
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }
}

impl Machine {
    /// When the machine next needs to know the time. The leader then sends a batch, an empty one if need be.
    #[must_use]
    pub fn next_due(&self) -> Option<ClusterTime> {
        let due = if self.more_to_free || self.unsettled.more { Some(self.time) } else { self.due.first() };
        due.into_iter().chain(self.reservations.next_due(self.time).filter(|_| !self.restoring)).min()
    }

    /// Does what is due, with at most [`STEP_MAX`] changes. Stale reminders do not count. So nodes whose indexes have
    /// different stale reminders still do the same in each step.
    pub(super) fn run_due(&mut self, out: &mut Applied) {
        let mut acted = 0;
        while acted < STEP_MAX {
            let Some((moment, due)) = self.due.take_due(self.time) else { return };
            let true_moment = match due {
                Due::Session(epoch) => self.session_moment(epoch),
                Due::Lease(prefix) => self.lease_moment(prefix),
                Due::Free(prefix) => self.free_moment(prefix),
                Due::Registration(address) => self.registration_moment(address.to_bits()),
            };
            if true_moment > moment {
                // The reminder was stale. It goes back into the order, even if its true moment has come as well.
                self.due.remind(true_moment, due);
                continue;
            }
            acted += usize::from(match due {
                Due::Session(epoch) => self.session_due(epoch, out),
                Due::Lease(prefix) => self.lease_due(prefix, out),
                Due::Free(prefix) => self.free_due(prefix, out),
                Due::Registration(address) => self.registration_due(address.to_bits(), out),
            });
        }
    }

    /// Checks a few reminders if there are far more reminders than records. If a lease's true moment is later, its
    /// reminder moves there and merges with other reminders of the lease. If the lease has no moment any more, the
    /// reminder is dropped.
    pub(super) fn tidy_reminders(&mut self) {
        let records = self.leases.len() + self.registrations.len() + self.sessions.len();
        for _ in 0..TIDIED_AT_ONCE {
            if self.due.len() <= 2 * records + SPARE {
                return;
            }
            let Some((moment, due)) = self.due.next_to_tidy() else { return };
            let true_moment = match due {
                Due::Lease(prefix) => self.lease_moment(prefix),
                Due::Free(prefix) => self.free_moment(prefix),
                Due::Session(_) | Due::Registration(_) => continue,
            };
            if true_moment > moment {
                self.due.forget(moment, due);
                self.due.remind(true_moment, due);
            }
        }
    }

    /// Makes all reminders anew from the records, after a restart or when a configuration changed moments.
    pub(super) fn remind_anew(&mut self) {
        self.due = Reminders::default();
        self.remind_of_leases();
        self.remind_of_registrations();
        self.schedule_sessions();
    }
}
