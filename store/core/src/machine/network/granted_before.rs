//! Which addresses were granted by pools, or parts of pools, that no longer exist (R7).
//!
//! When a pool is taken out, or its end is moved, the slices that it had granted there are
//! added. When a cluster is founded anew, all addresses are added.
//!
//! Why: a pool generation is forgotten once nothing of it is left, and its lease records go with it. A client that
//! claims one of these addresses may have held it then, and another client may have got it since.
//!
//! Does not know which pools these were, and when. A span that is too large only refuses more adoptions than necessary.

use super::pool::PoolState;
use crate::machine::Machine;
use leasehold_proto::words::{PoolId, RangeId};

impl Machine {
    /// Notes the addresses that a pool had granted from a slot on, because the pool does not offer them any more.
    pub(super) fn note_granted_once(&mut self, id: PoolId, from_slot: u64) {
        let Some(state) = self.pools.get(&id) else { return };
        let geometry = &state.pool.geometry;
        let last_slice = state.fresh_slices_used.max(state.unclean_below).checked_sub(1);
        let Some((_, last)) = last_slice.and_then(|s| geometry.slots_of(s.min(geometry.last_slice()))) else {
            return;
        };
        if from_slot <= last {
            let (first, last) = (geometry.prefix_at(from_slot).bits(), geometry.prefix_at(last).last_bits());
            self.granted_before.add(first, last);
        }
    }

    /// Notes the addresses that retired and cut pools had granted, once more. This adds something only for a pool that
    /// was cut and then grew in part. Every release does it with each configuration, so all nodes have to.
    pub(super) fn note_what_is_out(&mut self) {
        let past = |state: &PoolState| match (state.retired, state.cut) {
            (Some(_), _) => Some((state.pool.id, 0)),
            (None, Some(_)) => Some((state.pool.id, state.offered_last_slot.saturating_add(1))),
            (None, None) => None,
        };
        let past: Vec<(PoolId, u64)> = self.pools.values().filter_map(past).collect();
        for (id, from_slot) in past {
            self.note_granted_once(id, from_slot);
        }
    }

    /// Whether a former pool, or a former part of a pool, had granted one of the addresses that a range offers.
    pub(in crate::machine) fn was_granted_once(&self, range: RangeId) -> bool {
        self.pools
            .get(&range.pool)
            .and_then(|pool: &PoolState| pool.offered_bounds(range.slice))
            .is_some_and(|(first, last)| self.granted_before.touches(first, last))
    }
}
