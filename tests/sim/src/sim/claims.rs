//! Checks R1: at most one frontend that may assign leases considers itself the owner of a range.
//!
//! Each process's view is reconstructed from the messages it receives. A stale view is harmless if its session cannot
//! assign leases, so only overlapping claims by two processes with autonomy left are violations.

use super::world::World;
use leasehold_model::network::Network;
use leasehold_model::session::{FromStore, RangeRecord, SessionBatch, StoreEvent};
use leasehold_proto::types::{ClusterId, Epoch, LogIndex, PoolId, RangeId, UpdateSeq};
use std::collections::BTreeMap;
use std::time::Duration;

/// The ranges that a process believes it owns, with their first and last addresses.
#[derive(Debug, Default)]
pub(super) struct Claims {
    ranges: BTreeMap<RangeId, (u128, u128)>,
    /// Returned ranges and the batch that returned them. Events about them are stale until that batch is
    /// acknowledged.
    returned: BTreeMap<RangeId, UpdateSeq>,
    /// The process has sent its closing batch, which also returns the ranges that it learns of afterwards.
    has_closed: bool,
    /// The cluster of the process's session.
    cluster: ClusterId,
    /// The process's position in its session's stream.
    pub(super) read: LogIndex,
}

impl World {
    /// Updates a process's claims from a store message.
    pub(super) fn record_claims(&mut self, slot: usize, message: &FromStore) {
        self.record_reservations(slot, message);
        match message {
            FromStore::Welcome(welcome) => {
                let front = &mut self.fronts[slot];
                // Two restores that know nothing of each other use the same epochs.
                let same =
                    front.session == welcome.epoch && front.claims.cluster == welcome.cluster;
                // The store may notify a superseded session again, using the index of the last applied entry.
                if same && welcome.index.0 + 1 < front.claims.read.0 {
                    let read = front.claims.read;
                    self.fail(format!(
                        "frontend {slot} read up to {read} and is welcomed at {}",
                        welcome.index
                    ));
                    return;
                }
                if !same {
                    front.claims.returned.clear();
                    front.claims.has_closed = false;
                }
                if !same || !welcome.resumed {
                    front.claims.ranges.clear();
                }
                front.session = welcome.epoch;
                front.claims.cluster = welcome.cluster;
                front.claims.read = welcome.index;
                if let Some(network) = &welcome.network {
                    self.prune_claims(slot, network);
                }
            }
            FromStore::Load(chunk) => self.record_ranges(slot, &chunk.ranges),
            FromStore::Entry(entry) => {
                self.fronts[slot].claims.read = entry.index;
                for event in &entry.events {
                    match event {
                        StoreEvent::Range(range) => {
                            self.record_ranges(slot, std::slice::from_ref(range))
                        }
                        StoreEvent::Network(network) => self.prune_claims(slot, network),
                        StoreEvent::Superseded { .. } => self.fronts[slot].claims.ranges.clear(),
                        StoreEvent::Batch(outcome) => {
                            let returned = &mut self.fronts[slot].claims.returned;
                            returned.retain(|_, batch| *batch > outcome.sequence);
                        }
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }

    /// Records the ranges that a process returns.
    pub(super) fn record_returned(&mut self, slot: usize, batch: &SessionBatch) {
        let claims = &mut self.fronts[slot].claims;
        claims.has_closed |= batch.closing;
        for range in &batch.returned {
            claims.ranges.remove(range);
            claims.returned.insert(*range, batch.sequence);
        }
    }

    /// Resets the claims for a new process.
    pub(super) fn reset_claims(&mut self, slot: usize) {
        self.fronts[slot].claims = Claims::default();
        self.fronts[slot].session = Epoch::NONE;
    }

    /// Drops the ranges outside the pools that this frontend serves, since it assigns nothing from them.
    fn prune_claims(&mut self, slot: usize, network: &Network) {
        let front = &mut self.fronts[slot];
        let id = &front.id;
        front.claims.ranges.retain(|range, (first, last)| {
            let Some(pool) = network.pool(range.pool) else {
                return false;
            };
            let mut relationships = network.relationships.iter();
            let is_served = relationships.any(|r| r.id == pool.relationship && r.has_partner(id));

            // The pool's last range shrinks and grows with it.
            if let Some((_, last_slot)) = pool.geometry.slots_of(range.index) {
                *last = pool.geometry.prefix_at(last_slot).last_bits();
            }
            is_served && *first <= pool.geometry.last_bits()
        });
    }

    fn record_ranges(&mut self, slot: usize, records: &[RangeRecord]) {
        for record in records.iter().flat_map(RangeRecord::split) {
            let range = record.ranges.first();
            let front = &self.fronts[slot];
            let is_owned =
                record.owner == front.session && !record.closed && !record.owner.is_none();
            let is_owned =
                is_owned && !front.claims.has_closed && !front.claims.returned.contains_key(&range);
            let bounds = front
                .engine
                .network()
                .and_then(|n| n.pool(range.pool))
                .and_then(|pool| {
                    let (first, last) = pool.geometry.slots_of(range.index)?;
                    Some((
                        pool.geometry.prefix_at(first).bits(),
                        pool.geometry.prefix_at(last).last_bits(),
                    ))
                });
            if is_owned && let Some(bounds) = bounds {
                self.fronts[slot].claims.ranges.insert(range, bounds);
                self.check_claim(slot, range, bounds);
            } else {
                self.fronts[slot].claims.ranges.remove(&range);
            }
        }
    }

    fn may_assign(&self, slot: usize, pool: PoolId) -> bool {
        let front = &self.fronts[slot];
        let status = front.engine.status(front.clock.local(self.now)).leases;
        !status.is_superseded
            && status
                .pools
                .iter()
                .any(|p| p.pool == pool && p.autonomy_left > Duration::ZERO)
    }

    fn check_claim(&mut self, slot: usize, range: RangeId, (first, last): (u128, u128)) {
        let overlapping =
            |(_, other): &(&RangeId, &(u128, u128))| other.0 <= last && first <= other.1;
        let rival = (0..self.fronts.len())
            .filter(|s| *s != slot && self.fronts[*s].up)
            .find_map(|s| {
                let other = self.fronts[s].claims.ranges.iter().find(overlapping)?;
                self.may_assign(s, other.0.pool).then_some((s, *other.0))
            });
        let Some((rival, theirs)) = rival else { return };
        let is_excused = |slot| self.is_overridden(slot) || self.is_misled(slot);
        if self.may_assign(slot, range.pool) && !is_excused(slot) && !is_excused(rival) {
            self.fail(format!(
                "R1: frontend {slot} owns {range:?} and frontend {rival} owns {theirs:?}"
            ));
        }
    }
}
