//! Ranges at random positions, for hashed address pools of /68 or larger (docs/design/safety.md#very-large-pools).
//!
//! A new address is then as unlikely as a SLAAC address to be one that the store has lost, so these pools need not
//! wait after a restore. Positions depend on the entropy of the log entry, so no copy of the state predicts them.

use crate::machine::tables::{Cluster, PoolState};
use leasehold_model::network::auto::configured_name;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::IaKind;
use siphasher::sip::SipHasher24;

/// The size of a /68.
const VERY_LARGE_SLOTS: u64 = 1 << 60;

/// The lowest addresses, a /80, are not drawn, because routers and reservations are put there.
const LOW_SLOTS: u64 = 1 << 48;

/// Whether a pool has the addresses of a /68, or is a full shard of such a pool.
pub(super) fn is_very_large(cluster: &Cluster, state: &PoolState) -> bool {
    let auto = cluster
        .written
        .as_ref()
        .and_then(|written| written.auto.as_ref());
    let is_shard = configured_name(&state.pool.name) != state.pool.name;
    let shards = match auto {
        Some(auto) if is_shard => auto.shards.max(1),
        _ => 1,
    };

    cluster.format.has_random_ranges()
        && state.pool.kind == IaKind::Na
        && state.offered_last_slot >= VERY_LARGE_SLOTS / u64::from(shards) - 1
}

pub(crate) fn has_random_ranges(cluster: &Cluster, state: &PoolState) -> bool {
    is_very_large(cluster, state) && !state.pool.in_order
}

/// The lowest index that can be drawn.
pub(crate) fn first_random_index(state: &PoolState) -> u64 {
    state.pool.geometry.range_index_of(LOW_SLOTS)
}

/// Draws the index of a range, which may be in use already. `records` is the number of the pool's
/// range records. Every grant adds one, so the draws of one entry differ.
pub(super) fn draw(entropy: [u8; 16], state: &PoolState, records: u64, attempt: u64) -> u64 {
    let input = [u64::from(state.pool.id.0), records, attempt].map(u64::to_be_bytes);
    let hash = SipHasher24::new_with_key(&hash_key(entropy)).hash(input.as_flattened());

    let first = first_random_index(state);
    first + hash % (state.last_offered_index() - first + 1)
}

fn hash_key(entropy: [u8; 16]) -> [u8; 16] {
    if is_off(Mechanism::FreshEntropy) {
        [0; 16]
    } else {
        entropy
    }
}
