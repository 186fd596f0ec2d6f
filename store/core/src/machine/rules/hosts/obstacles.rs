//! R10: what blocks a reservation, and until when.

use crate::machine::rules::deadlines::fixed::{
    earlier_bindings_expiry, fixed_expiry, fixed_lease_expiry,
};
use crate::machine::rules::deadlines::leases::free_at_latest;
use crate::machine::rules::deadlines::sessions::full_expiry;
use crate::machine::tables::{
    ANY_LINK, Cluster, FormerLeases, LeaseTable, PoolTable, RangeTable, ReservationRecord,
    ReservationTable, Session, SessionTable, Wait,
};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{FrontendId, LogIndex, Prefix, UpdateSeq};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Why a reservation cannot start or end yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle<'m> {
    /// Sessions of a lost cluster may have promised the address (R11).
    Restore,
    /// A client has the address, or had it and the lease is not free yet.
    Lease(Arc<Lease>),
    /// A session that could assign the address to another client has not acknowledged the change.
    Session {
        frontend: &'m FrontendId,
        /// The session was superseded or has ended, so it is unlikely to acknowledge anything.
        is_terminated: bool,
    },
    /// An overlapping reservation has to end first.
    Reservation(Prefix),
}

fn session_obstacle(session: &Session) -> Obstacle<'_> {
    Obstacle::Session {
        frontend: &session.frontend,
        is_terminated: session.is_terminated(),
    }
}

/// R10: always true, except in a sabotage test.
fn waits_before_starting() -> bool {
    !is_off(Mechanism::ReservationBegins)
}

/// The fixed leases that must run out before a reservation ends or changes clients.
fn awaited_leases(wait: &Wait) -> Option<FormerLeases> {
    if is_off(Mechanism::ReservationEnds) {
        None
    } else {
        wait.former
    }
}

/// Finds what reservations wait for.
#[derive(Clone, Copy)]
pub(crate) struct Obstacles<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) sessions: &'a SessionTable,
    pub(crate) pools: &'a PoolTable,
    pub(crate) ranges: &'a RangeTable,
    pub(crate) leases: &'a LeaseTable,
    pub(crate) reservations: &'a ReservationTable,
}

impl<'a> Obstacles<'a> {
    /// A reservation's obstacles, each with the current upper bound on when it clears.
    pub(crate) fn at(self, prefix: Prefix) -> Vec<(Obstacle<'a>, ClusterTime)> {
        let mut all = Vec::new();
        if let Some(record) = self.reservations.get(&prefix) {
            let _: ControlFlow<()> = self.visit(record, &mut |obstacle, until| {
                all.push((obstacle, until));
                ControlFlow::Continue(())
            });
        }
        all
    }

    /// When a reservation's first obstacle clears at the latest, or `None` if it has no obstacle.
    pub(super) fn first_clears_at(self, record: &'a ReservationRecord) -> Option<ClusterTime> {
        self.visit(record, &mut |_, until| ControlFlow::Break(until))
            .break_value()
    }

    /// Whether all of a reservation's obstacles meet a condition.
    pub(super) fn all(
        self,
        record: &'a ReservationRecord,
        mut condition: impl FnMut(Obstacle<'a>) -> bool,
    ) -> bool {
        let search = self.visit(record, &mut |obstacle, _| {
            if condition(obstacle) {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
        search.is_continue()
    }

    /// Passes each obstacle to `found`, with the current upper bound on when it clears. `found` can stop the search,
    /// because a short prefix may overlap very many leases.
    pub(super) fn visit<B>(
        self,
        record: &'a ReservationRecord,
        found: &mut impl FnMut(Obstacle<'a>, ClusterTime) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let prefix = record.shared.prefix;
        self.visit_fixed_promises(record, found)?;

        let is_ending = record.shared.host.is_none();
        if is_ending {
            // Wait for active pool leases whose clients have been assigned a replacement. If a delayed Renew could
            // extend the old lease, the one in use would be released (R9).
            for lease in self.pool_leases(prefix) {
                if lease.state == LeaseState::Active
                    && self.leases.active_of_binding(&lease.binding).count() > 1
                {
                    let until = self.free_at_latest(&lease);
                    found(Obstacle::Lease(lease), until)?;
                }
            }
        } else if let Some(wait) = &record.wait
            && waits_before_starting()
        {
            if let Some(since) = wait.taken_from_pools {
                for lease in self.pool_leases(prefix) {
                    let until = self.free_at_latest(&lease);
                    found(Obstacle::Lease(lease), until)?;
                }
                self.visit_range_owners(prefix, since, found)?;
            }
            // Other reservations here are ending, but may still have leases.
            for other in self.reservations.overlapping(prefix) {
                if other.shared.prefix != prefix {
                    found(
                        Obstacle::Reservation(other.shared.prefix),
                        self.fixed_promises_end(other),
                    )?;
                }
            }
        }

        if record.contender.is_some()
            && let Some(lease) = &record.shared.lease
        {
            let until = fixed_lease_expiry(self.cluster, lease);
            if self.cluster.time < until {
                found(Obstacle::Lease(Arc::clone(lease)), until)?;
            }
        }
        ControlFlow::Continue(())
    }

    /// The pool leases that overlap `prefix` and are not free.
    pub(crate) fn pool_leases(self, prefix: Prefix) -> impl Iterator<Item = Arc<Lease>> {
        self.leases
            .overlapping(prefix)
            .filter(|lease| lease.state != LeaseState::Free)
    }

    fn free_at_latest(self, lease: &Lease) -> ClusterTime {
        free_at_latest(self.cluster, self.sessions, self.pools, self.leases, lease)
    }

    /// Sessions that own a range at `prefix` and have not acknowledged `since`. Later owners need no wait, because
    /// they receive the reservation before their grant.
    fn visit_range_owners<B>(
        self,
        prefix: Prefix,
        since: LogIndex,
        found: &mut impl FnMut(Obstacle<'a>, ClusterTime) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let active = self
            .cluster
            .network
            .iter()
            .flat_map(|network| network.pools_at(prefix))
            .map(|pool| pool.id);
        let overlapping = self.pools.overlapping(prefix.bits(), prefix.last_bits());
        let former: BTreeSet<_> = overlapping
            .filter(|state| state.is_unsettled())
            .map(|state| state.pool.id)
            .collect();

        for id in active.chain(former) {
            let Some(pool) = self.pools.get(&id) else {
                continue;
            };
            let Some(ranges) = pool.pool.ranges_at(prefix) else {
                continue;
            };
            for (_, range) in self.ranges.range(ranges) {
                if let Some(epoch) = range.owner()
                    && let Some(owner) = self.sessions.get(&epoch)
                    && owner.acked_index < since
                {
                    found(
                        session_obstacle(owner),
                        full_expiry(self.cluster, owner, pool, ClusterTime::ZERO),
                    )?;
                }
            }
        }
        ControlFlow::Continue(())
    }

    /// Promises to clients that are losing the reservation: the recorded lease and any unreported ones.
    fn visit_fixed_promises<B>(
        self,
        record: &'a ReservationRecord,
        found: &mut impl FnMut(Obstacle<'a>, ClusterTime) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let Some(wait) = &record.wait else {
            return ControlFlow::Continue(());
        };

        // R11: a lost cluster may have promised the address to anyone. Once the loss is detected, the address is blocked
        // until an operator recovers the store. After the recovery, it is blocked until those promises have run out.
        let first = record.shared.prefix.bits();
        let last = record.shared.prefix.last_bits();
        if self.cluster.data_loss.holds(first, last) {
            found(Obstacle::Restore, ClusterTime::NEVER)?;
        }
        if self.awaits_old_promises(record.shared.prefix, wait) {
            found(
                Obstacle::Restore,
                self.cluster.old_promises_end((first, last)),
            )?;
        }

        let Some(former) = awaited_leases(wait) else {
            return ControlFlow::Continue(());
        };

        // `since` is the log index at which the reservation last changed hands. An older lease is the former client's.
        if let Some(lease) = &record.shared.lease {
            let until = if lease.created < record.shared.since {
                fixed_lease_expiry(self.cluster, lease)
            } else if former.is_by_line && !record.has_line_as_host() {
                // The new host could take the prefix away from the line, where an earlier router may still use it.
                earlier_bindings_expiry(self.cluster, lease)
            } else {
                ClusterTime::ZERO
            };
            if self.cluster.time < until {
                found(Obstacle::Lease(Arc::clone(lease)), until)?;
            }
        }

        // A session that has not acknowledged the change may still be serving the former client, with lifetimes up to
        // the reservation's `bounds`.
        for session in self.sessions.values() {
            if !self.may_have_assigned(session, record, former) {
                continue;
            }
            let until = fixed_expiry(
                self.cluster,
                session,
                record.shared.bounds,
                former.stopped_at,
            );
            if self.cluster.time < until {
                found(session_obstacle(session), until)?;
            }
        }
        ControlFlow::Continue(())
    }

    /// When the last promise to a client that is losing the reservation runs out, or now if there is none.
    fn fixed_promises_end(self, record: &'a ReservationRecord) -> ClusterTime {
        let mut latest: Option<ClusterTime> = None;
        let _: ControlFlow<()> = self.visit_fixed_promises(record, &mut |_, until| {
            latest = latest.max(Some(until));
            ControlFlow::Continue(())
        });
        latest.unwrap_or(self.cluster.time)
    }

    /// After a complete handover, only crashed sessions of the lost cluster can have made unknown promises.
    fn awaits_old_promises(self, prefix: Prefix, wait: &Wait) -> bool {
        let cluster = self.cluster;
        if !cluster.old_promises_may_hold_at(prefix) {
            return false;
        }
        if !cluster.lost_cluster.knows_hosts() || wait.former.is_some() {
            return true;
        }
        wait.taken_from_pools.is_some()
            && cluster.is_closed_by_old_cluster(prefix.bits(), prefix.last_bits())
    }

    /// Whether a session may have an unreported promise to the client that is losing a reservation.
    fn may_have_assigned(
        self,
        session: &Session,
        record: &ReservationRecord,
        former: FormerLeases,
    ) -> bool {
        let has_reported_all = session.closed
            || session.applied_sequence == UpdateSeq(0)
            || session.acked_index >= record.shared.since;
        let stopped_before = session.superseded_by.is_some()
            && Some(session.superseded_index) < record.assigned_since;
        let is_overridden = former.is_overridden && session.is_terminated();
        if has_reported_all || stopped_before || is_overridden {
            return false;
        }

        if let Some(link) = former.link
            && link != ANY_LINK
            && let Some(network) = &self.cluster.network
            && !network.serves(&session.frontend, link)
        {
            // It may have served the link under an earlier configuration.
            return session.acked_index < self.reservations.network_index();
        }
        true
    }
}
