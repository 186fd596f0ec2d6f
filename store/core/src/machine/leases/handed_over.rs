//! Leases that a frontend knew of a lost cluster, and that the export lacks (`handover`).

use super::update::LeasePool;
use crate::machine::Machine;
use crate::machine::outcome::{Applied, Audience};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::words::{Epoch, LogIndex};

impl Machine {
    /// Records a lease of the old cluster, which then waits like the leases of the export. Returns false if its address
    /// may be in use and cannot get a record.
    pub(in crate::machine) fn take_old_lease(&mut self, update: &LeaseUpdate, out: &mut Applied) -> bool {
        let is_active = update.kind == UpdateKind::Promise;
        if let Some(record) = self.leases.get(&update.prefix).filter(|l| l.state != LeaseState::Free) {
            // The export, or the frontend that handed over first, may be out of date. An active lease wins over an
            // ended one. Of two active leases, the one whose client was heard last wins.
            let is_later = if record.binding == update.binding {
                record.state == LeaseState::Reset
            } else {
                record.state.awaits_freeing() || update.client_last_contact > record.client_last_contact
            };
            if !(is_active && is_later && record.born == LogIndex(0)) {
                return true;
            }
        }
        let fits = self.pool_of_update(update).filter(|state| {
            let pool = &state.pool;
            state.offers(update.prefix)
                && (pool.kind, pool.link) == (update.binding.kind, update.binding.link)
        });
        let Some(state) = fits else { return false };
        let home = LeasePool { pool: state.pool.id, relationship: state.pool.relationship };
        let mut budget = 16;
        if self.held_by_others(home.pool, update.prefix.bits(), update.prefix.last_bits(), &mut budget) {
            return false;
        }
        if self.reservations_at(update.prefix).next().is_some() {
            return !is_active;
        }
        let lease = Lease {
            // `Reset` keeps the client from getting an ended lease back: another frontend may know of a later holder.
            state: if is_active { LeaseState::Active } else { LeaseState::Reset },
            valid_until: update.valid_until.min(self.old_promises_until),
            acked_until: update.ack_until.min(self.old_promises_until),
            born: LogIndex(0),
            ..self.fresh_lease(Epoch::NONE, update, home)
        };
        self.end_registrations_in(&lease, out);
        self.put_lease(lease);
        self.tell_lease(update, Audience::Relationship(home.relationship), out);
        true
    }
}
