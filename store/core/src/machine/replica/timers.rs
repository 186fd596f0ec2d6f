//! Dispatches due timers to the rules.

use super::Machine;
use crate::machine::format::STEP_MAX;
use crate::machine::outcome::Applied;
use crate::machine::rules::deadlines::leases::{free_deadline, lease_deadline};
use crate::machine::rules::leases::writer;
use crate::machine::rules::recovery::unconfirmed;
use crate::machine::rules::registrations;
use crate::machine::rules::sessions::ranges::has_ranges_to_withdraw;
use crate::machine::tables::{Timer, Timers};
use leasehold_proto::time::ClusterTime;

impl Machine {
    /// When the state machine next has work due. The leader must then propose a batch, even an empty one.
    #[must_use]
    pub fn next_due(&self) -> Option<ClusterTime> {
        // Cluster time stops until the store is recovered.
        if self.is_rolled_back() {
            return None;
        }

        let has_ranges_left = self
            .sessions
            .iter()
            .any(|(epoch, session)| has_ranges_to_withdraw(&self.ranges, *epoch, session));
        let deadline = if self.leases.more_to_free || self.pools.more_to_settle || has_ranges_left {
            Some(self.cluster.time)
        } else {
            self.timers
                .first()
                .map(|(deadline, _)| deadline)
                .into_iter()
                .chain(self.leases.earliest_timer())
                .min()
        };

        let next_scan = if self.cluster.restoring {
            None
        } else {
            self.reservations.next_due(self.cluster.time)
        };
        let next_confirmation =
            unconfirmed::next_due(&self.cluster, &self.leases, &self.reservations);

        [deadline, next_scan, next_confirmation]
            .into_iter()
            .flatten()
            .min()
    }

    /// Fires due timers, making at most [`STEP_MAX`] changes. Stale timers do not count, so replicas with different
    /// stale timers still do the same work in each step.
    pub(super) fn run_due(&mut self, out: &mut Applied) {
        let mut fired = 0;
        while fired < STEP_MAX {
            let Some((deadline, timer)) = self.pop_due() else {
                return;
            };

            let actual = self.actual_deadline(timer);
            if actual > deadline {
                // Stale timer. Requeue it even if the actual deadline has also passed, to preserve the order.
                match timer {
                    Timer::Lease(prefix) => self.leases.schedule(prefix, actual),
                    _ => self.timers.schedule(actual, timer),
                }
                continue;
            }

            fired += match timer {
                Timer::Session(epoch) => self.session_writer().session_due(epoch, out),
                Timer::Lease(prefix) => self.lease_writer().lease_due(prefix, out).into(),
                Timer::Free(prefix) => self.reclaimer().free_due(prefix, out).into(),
                Timer::Registration(address) => self
                    .registrar()
                    .registration_due(address.to_bits(), out)
                    .into(),
            };
        }
    }

    /// When a timer is really due, according to its record.
    fn actual_deadline(&mut self, timer: Timer) -> ClusterTime {
        match timer {
            Timer::Session(epoch) => self.session_writer().next_session_timer(epoch),
            Timer::Lease(prefix) => {
                lease_deadline(&self.cluster, &self.pools, &self.leases, prefix)
            }
            Timer::Free(prefix) => free_deadline(
                &self.cluster,
                &self.sessions,
                &self.pools,
                &self.leases,
                prefix,
            ),
            Timer::Registration(address) => {
                registrations::registration_deadline(&self.registrations, address.to_bits())
            }
        }
    }

    /// Removes the earliest timer if it is due.
    fn pop_due(&mut self) -> Option<(ClusterTime, Timer)> {
        let now = self.cluster.time;
        let of_lease = self
            .leases
            .first_due(now)
            .map(|(deadline, prefix)| (deadline, Timer::Lease(prefix)));
        let other = self.timers.first().filter(|(deadline, _)| *deadline <= now);

        let (deadline, timer) = of_lease.into_iter().chain(other).min()?;
        match timer {
            Timer::Lease(prefix) => self.leases.schedule(prefix, ClusterTime::NEVER),
            _ => self.timers.cancel(deadline, timer),
        }
        Some((deadline, timer))
    }

    /// Rebuilds all timers from the records, after a restart or a configuration change that moves deadlines.
    pub(super) fn rebuild_timers(&mut self) {
        self.timers = Timers::default();
        writer::schedule_leases(&self.cluster, &self.pools, &mut self.leases);
        registrations::schedule_registrations(&self.registrations, &mut self.timers);
        self.session_writer().schedule_sessions();
    }
}
