//! Records leases that frontends hand over after a restore and that are missing from the export (`handover`).

use super::promise::{LeasePool, fresh_lease, pool_of_update};
use super::writer::LeaseWriter;
use crate::machine::outcome::{Applied, Audience};
use crate::machine::rules::ranges::selection::held_by_others;
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::types::{Epoch, LogIndex};

/// Records a lease of the old cluster, subject to the same wait as exported leases. Returns false if the address
/// may be in use but cannot be recorded.
pub(crate) fn apply_handover_lease(
    writer: &mut LeaseWriter<'_>,
    update: &LeaseUpdate,
    out: &mut Applied,
) -> bool {
    let is_active = update.kind == UpdateKind::Promise;
    if let Some(record) = writer.leases.get(&update.prefix).filter(|l| l.state != LeaseState::Free) {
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
    let matching = pool_of_update(writer.cluster, writer.pools, update).filter(|state| {
        let pool = &state.pool;
        state.offers(update.prefix) && (pool.kind, pool.link) == (update.binding.kind, update.binding.link)
    });
    let Some(state) = matching else { return false };
    let home = LeasePool { pool: state.pool.id, relationship: state.pool.relationship };
    let mut budget = 16;
    if held_by_others(
        writer.pools,
        writer.ranges,
        writer.leases,
        home.pool,
        update.prefix.bits(),
        update.prefix.last_bits(),
        &mut budget,
    ) {
        return false;
    }
    if writer.reservations.at(update.prefix).next().is_some() {
        return !is_active;
    }
    let lease = Lease {
        // `Reset` stops the client from reviving an ended lease, because another frontend may know of a later
        // client.
        state: if is_active { LeaseState::Active } else { LeaseState::Reset },
        valid_until: update.valid_until.min(writer.cluster.old_promises_until),
        acked_until: update.ack_until.min(writer.cluster.old_promises_until),
        created: LogIndex(0),
        ..fresh_lease(writer, Epoch::NONE, update, home)
    };
    writer.registrar().end_registrations_in(&lease, out);
    writer.put(lease);
    writer.emit_lease(update, Audience::Relationship(home.relationship), out);
    true
}
