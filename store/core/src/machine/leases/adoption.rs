//! R7, adoption: a lease that was promised in the last moments of a session and never committed.
//!
//! A client renews an address of which nobody has a record. The store believes the client only where nothing else can
//! be true of an honest client: the address never had a record, and its range was granted and never taken back from a
//! session that did not close cleanly. The Reply waits for the commit of this command, so an adopted lease is on record
//! before its client hears of it. Where the range has no owner, or one that serves, frontends ask for no adoption but
//! send an inquiry. [`Machine::promiser_of`] says who can answer it. Does not know how often a frontend asks: frontends
//! limit the rate.

use super::update::LeasePool;
use crate::machine::Machine;
use crate::machine::outcome::{Applied, Audience};
use crate::machine::ranges::RangeUse;
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::{Inquiry, UpdateRefusal};
use leasehold_proto::words::{Epoch, LogIndex};

/// The most records that are looked at to see whether another pool holds something at the address in question.
const LOOK_MAX: usize = 16;

/// Who can have promised a lease to a client, when the store has no record of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promiser {
    /// Nobody.
    Nobody,
    /// The session that owns its range, and that alone.
    Owner(Epoch),
    /// The store cannot tell: whoever may have promised it cannot be asked, or the lease's own record gives the answer.
    Unknown,
}

impl Machine {
    /// R7. An address that the record already gives to this client needs no adoption.
    pub(super) fn adopt(
        &mut self,
        epoch: Epoch,
        update: &LeaseUpdate,
        record: Option<&Lease>,
        home: LeasePool,
        out: &mut Applied,
    ) -> Result<(), UpdateRefusal> {
        match record {
            _ if is_off(Mechanism::AdoptionConditions) => {}
            // It may be a fixed lease, which the asking frontend has not read of.
            _ if self.reservations_at(update.prefix).next().is_some() => {
                return Err(UpdateRefusal::NotAdopted);
            }
            // An address that is free again is not adopted. The owner of its range may have given it to another client
            // since, and not told the store yet.
            Some(record) if self.is_same_holding(record, update) && record.state != LeaseState::Free => {
                return self.promise_on_record(epoch, update, record, home, out);
            }
            None if self.may_have_been_promised(epoch, update) => {}
            Some(_) | None => return Err(UpdateRefusal::NotAdopted),
        }
        let mut lease = self.fresh_lease(epoch, update, home);
        // The session that first promised the lease, without telling the store, may have been superseded since. It
        // still knows the lease (R2).
        lease.born = LogIndex(0);
        self.note_two_addresses(epoch, &lease);
        self.end_registrations_in(&lease, out);
        self.put_lease(lease);
        self.counters.adopted += 1;
        // The adopter gets the record before the answer to its batch.
        self.tell_lease(update, Audience::Relationship(home.relationship), out);
        Ok(())
    }

    /// Who can have promised a lease of which the client's frontend found no record, as of the last entry applied.
    ///
    /// Nobody promises anything from a range without an owner (R1). What former owners promised there is on record if
    /// they gave the range back, and over if they are dead for certain (R4). Neither holds for owners in another pool
    /// that has or had the same addresses, nor for sessions of a cluster from whose backup this one was founded.
    #[must_use]
    pub fn promiser_of(&self, inquiry: &Inquiry) -> Promiser {
        let Some(pool) = self.pools.get(&inquiry.pool).filter(|p| p.offers(inquiry.prefix)) else {
            return Promiser::Unknown;
        };
        if self.reservations_at(inquiry.prefix).next().is_some() {
            return Promiser::Unknown;
        }
        if let Some(lease) = self.leases.get(&inquiry.prefix).filter(|l| l.state != LeaseState::Free) {
            // Until this lease is free, nobody else is given the address (R2).
            let is_theirs = lease.binding == inquiry.binding;
            return if is_theirs { Promiser::Unknown } else { Promiser::Nobody };
        }
        let range = pool.pool.range_of(inquiry.prefix).and_then(|range| self.ranges.get(&range));
        match range.map(|range| range.used) {
            Some(RangeUse::Closed(_)) => Promiser::Unknown,
            Some(RangeUse::Granted(owner)) => Promiser::Owner(owner),
            Some(RangeUse::Free | RangeUse::PassedOver) | None => {
                let (first, last) = (inquiry.prefix.bits(), inquiry.prefix.last_bits());
                let mut budget = LOOK_MAX;
                let is_held = self.held_by_others(inquiry.pool, first, last, &mut budget);
                if is_held || self.old_promises_may_hold() { Promiser::Unknown } else { Promiser::Nobody }
            }
        }
    }

    /// Whether an honest client can hold an address without a record. Its range must have an owner, and everything
    /// promised from the range must have been told or still be in force. The session that asks must not be the owner:
    /// it has told everything.
    fn may_have_been_promised(&self, epoch: Epoch, update: &LeaseUpdate) -> bool {
        self.pools
            .get(&update.pool)
            .filter(|p| p.offers(update.prefix))
            .and_then(|p| p.pool.range_of(update.prefix))
            .and_then(|range| self.ranges.get(&range))
            .is_some_and(|range| !range.unclean && range.owner().is_some_and(|owner| owner != epoch))
    }
}
