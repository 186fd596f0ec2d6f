//! Records leases that frontends hand over after a restore and that are missing from the export (`handover`).

use super::update::LeasePool;
use crate::machine::Machine;
use crate::machine::outcome::{Applied, Audience};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::types::{Epoch, LogIndex};

impl Machine {
    /// Records a lease of the old cluster, subject to the same wait as exported leases. Returns false if the address
    /// may be in use but cannot be recorded.
    pub(in crate::machine) fn apply_handover_lease(
        &mut self,
        update: &LeaseUpdate,
        out: &mut Applied,
    ) -> bool {
        let is_active = update.kind == UpdateKind::Promise;
        if let Some(record) = self.leases.get(&update.prefix).filter(|l| l.state != LeaseState::Free) {
            // The export or an earlier handover may be stale. An active lease wins over an ended one; between two
            // active leases, the later client contact wins.
            let is_later = if record.binding == update.binding {
                record.state == LeaseState::Reset
            } else {
                record.state.awaits_freeing() || update.client_last_contact > record.client_last_contact
            };
            if !(is_active && is_later && record.created == LogIndex(0)) {
                return true;
            }
        }
        let matching = self.pool_of_update(update).filter(|state| {
            let pool = &state.pool;
            state.offers(update.prefix)
                && (pool.kind, pool.link) == (update.binding.kind, update.binding.link)
        });
        let Some(state) = matching else { return false };
        let home = LeasePool { pool: state.pool.id, relationship: state.pool.relationship };
        let mut budget = 16;
        if self.held_by_others(home.pool, update.prefix.bits(), update.prefix.last_bits(), &mut budget) {
            return false;
        }
        if self.reservations_at(update.prefix).next().is_some() {
            return !is_active;
        }
        let lease = Lease {
            // `Reset` stops the client from reviving an ended lease, because another frontend may know of a later
            // client.
            state: if is_active { LeaseState::Active } else { LeaseState::Reset },
            valid_until: update.valid_until.min(self.old_promises_until),
            acked_until: update.ack_until.min(self.old_promises_until),
            created: LogIndex(0),
            ..self.fresh_lease(Epoch::NONE, update, home)
        };
        self.end_registrations_in(&lease, out);
        self.put_lease(lease);
        self.emit_lease(update, Audience::Relationship(home.relationship), out);
        true
    }
}
