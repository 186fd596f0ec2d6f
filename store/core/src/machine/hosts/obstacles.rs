//! R10: what a reservation waits for, and how long at most.

use super::record::{Former, ReservationRecord};
use crate::machine::Machine;
use crate::machine::sessions::Session;
use leasehold_proto::host::FixedBounds;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::lifetimes::{dead_at, expires_at};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{FrontendId, LogIndex, Prefix, UpdateSeq};

/// Why a reservation cannot begin or end yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle<'m> {
    /// Sessions of the old cluster may have promised the address before a restore.
    Restore,
    /// A client has the address, or had it and the lease is not free yet.
    Lease(&'m Lease),
    /// A session that could give the address to another client has not acknowledged the change.
    Session {
        /// Its frontend.
        frontend: &'m FrontendId,
        /// The session was superseded or has ended, so it is unlikely to acknowledge anything.
        is_gone: bool,
    },
    /// An overlapping reservation has to end first.
    Reservation(Prefix),
}

/// An obstacle, and when it is over at the latest, as far as is known now.
type Until<'m> = (Obstacle<'m>, ClusterTime);

fn of_session(session: &Session, until: ClusterTime) -> Until<'_> {
    (Obstacle::Session { frontend: &session.frontend, is_gone: session.is_gone() }, until)
}

impl Machine {
    /// What a reservation waits for, each with the moment at which it is over at the latest, as far as is known now.
    pub fn obstacles_of(&self, prefix: Prefix) -> impl Iterator<Item = (Obstacle<'_>, ClusterTime)> {
        self.reservations.get(&prefix).into_iter().flat_map(|record| self.obstacles(record))
    }

    pub(super) fn obstacles<'m>(&'m self, record: &'m ReservationRecord) -> impl Iterator<Item = Until<'m>> {
        let prefix = record.shared.prefix;
        let begins = record.wait.as_ref().and_then(|wait| wait.taken_from_pools);
        let begins = begins.filter(|_| record.shared.host.is_some() && !is_off(Mechanism::ReservationBegins));
        let others = begins
            .into_iter()
            .flat_map(move |since| self.leases_of_pools(prefix).chain(self.owners_of_ranges(prefix, since)));
        let waits =
            record.wait.is_some() && record.shared.host.is_some() && !is_off(Mechanism::ReservationBegins);
        let others = others.chain(waits.then(|| self.ending_at(prefix)).into_iter().flatten());
        let ends = record.shared.host.is_none().then(|| self.replaced_leases(prefix));
        self.fixed_promises(record).chain(others).chain(ends.into_iter().flatten())
    }

    /// Active pool leases in `prefix` whose clients were given another lease instead. If a late copy of a Renew could
    /// extend the old lease again, the lease that the client uses would be released (R9).
    fn replaced_leases(&self, prefix: Prefix) -> impl Iterator<Item = Until<'_>> {
        self.leases_of_pools(prefix).filter(|(obstacle, _)| {
            let Obstacle::Lease(Lease { binding, state: LeaseState::Active, .. }) = obstacle else {
                return false;
            };
            let of_client = self.leases.of_client(binding.link, &binding.duid);
            of_client.filter(|lease| lease.binding == *binding && lease.state == LeaseState::Active).count()
                > 1
        })
    }

    pub(super) fn leases_of_pools(&self, prefix: Prefix) -> impl Iterator<Item = Until<'_>> {
        // Records do not overlap, so those that reach into the prefix are the last ones before its end.
        let before_end = self.leases.range(..=Prefix::address(prefix.last_bits())).rev();
        let leases = before_end.take_while(move |(other, _)| other.overlaps(prefix)).map(|(_, lease)| lease);
        leases
            .filter(|lease| lease.state != LeaseState::Free)
            .map(|lease| (Obstacle::Lease(lease), self.free_at_latest(lease)))
    }

    /// The sessions that own a range at `prefix` and have not acknowledged `since`. Later owners need no wait: they
    /// read of the reservation before they read of their grant.
    fn owners_of_ranges(&self, prefix: Prefix, since: LogIndex) -> impl Iterator<Item = Until<'_>> {
        let in_force =
            self.network.iter().flat_map(move |network| network.pools_at(prefix)).map(|pool| &pool.id);
        let pools = in_force.chain(&self.unsettled.pools).filter_map(|id| self.pools.get(id));
        pools.flat_map(move |pool| {
            let ranges = pool.pool.ranges_at(prefix).into_iter().flat_map(|ranges| self.ranges.range(ranges));
            let owners = ranges.filter_map(|(_, range)| self.sessions.get(&range.owner()?));
            let unread = owners.filter(move |owner| owner.acked_index < since);
            unread.map(|owner| of_session(owner, self.dead_moment(owner, pool, ClusterTime::ZERO)))
        })
    }

    /// The other reservations that overlap with `prefix`. They are ending, and clients may still have leases of them.
    fn ending_at(&self, prefix: Prefix) -> impl Iterator<Item = Until<'_>> {
        self.reservations.overlapping(prefix).filter(move |other| other.shared.prefix != prefix).map(
            |other| {
                let until = self.fixed_promises(other).map(|(_, until)| until).max().unwrap_or(self.time);
                (Obstacle::Reservation(other.shared.prefix), until)
            },
        )
    }

    /// Promises to clients that are losing the reservation: the lease on record, and those that sessions may not have
    /// told.
    fn fixed_promises<'m>(&'m self, record: &'m ReservationRecord) -> impl Iterator<Item = Until<'m>> {
        let restore = (record.wait.is_some() && self.old_promises_may_hold())
            .then_some((Obstacle::Restore, self.old_promises_until));
        let former =
            record.wait.as_ref().and_then(|wait| wait.former).filter(|_| !is_off(Mechanism::ReservationEnds));
        let promises = former.into_iter().flat_map(move |former| {
            let lease = record.shared.lease.iter().filter(|lease| lease.born < record.shared.since);
            let told = lease.map(|lease| (Obstacle::Lease(lease), self.fixed_lease_over(lease)));
            let sessions =
                self.sessions.values().filter(move |session| self.may_have_given(session, record, former));
            let untold = sessions
                .map(move |s| of_session(s, self.fixed_over(s, record.shared.bounds, former.stopped_at)));
            told.chain(untold).filter(|(_, until)| self.time < *until)
        });
        restore.into_iter().chain(promises)
    }

    /// When the client of a fixed lease has stopped using it for certain.
    pub(super) fn fixed_lease_over(&self, lease: &Lease) -> ClusterTime {
        match lease.state {
            LeaseState::Released => ClusterTime::ZERO,
            _ => expires_at(lease.valid_until, lease.valid, &self.timing()),
        }
    }

    fn may_have_given(&self, session: &Session, record: &ReservationRecord, former: Former) -> bool {
        let has_told_all = session.closed
            || session.applied_sequence == UpdateSeq(0)
            || session.acked_index >= record.shared.since;
        let stopped_before =
            session.superseded_by.is_some() && Some(session.superseded_index) < record.given_since;
        let serves_elsewhere = || {
            let on_link = former
                .link
                .zip(self.network.as_ref())
                .is_none_or(|(link, n)| n.serves(&session.frontend, link));
            !on_link && session.acked_index >= self.reservations.network_index()
        };
        !(has_told_all || stopped_before || former.is_overridden && session.is_gone() || serves_elsewhere())
    }

    /// When a session's promises within `bounds` are over. An extension after `stopped_at` does not count: the session
    /// reads that it must stop before it reads of that extension.
    fn fixed_over(&self, session: &Session, bounds: FixedBounds, stopped_at: ClusterTime) -> ClusterTime {
        let extended_at = session.extended_at.min(stopped_at);
        let deadline =
            (extended_at + bounds.autonomy).min(session.autonomy_ended().unwrap_or(ClusterTime::NEVER));
        dead_at(extended_at, deadline, ClusterTime::ZERO, bounds.valid.span(), &self.timing())
    }

    /// When the last fixed lease that a session may have given is over.
    pub(in crate::machine) fn all_fixed_over(&self, session: &Session) -> ClusterTime {
        self.reservations
            .bounds_max()
            .map_or(ClusterTime::ZERO, |bounds| self.fixed_over(session, bounds, ClusterTime::NEVER))
    }

    /// When all fixed leases are over if no session hears from the store from now on.
    pub(in crate::machine) fn all_fixed_over_from_now(&self) -> ClusterTime {
        self.reservations.bounds_max().map_or(ClusterTime::ZERO, |FixedBounds { autonomy, valid }| {
            dead_at(self.time, self.time + autonomy, ClusterTime::ZERO, valid.span(), &self.timing())
        })
    }
}
