//! The table of pool generations.

use super::limits::UnackedLimits;
use super::pool_index::PoolIndex;
use super::pool_state::PoolState;
use super::records::Records;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, IaKind, LinkId, LogIndex, PoolId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::OnceLock;

/// All pool generations. Dereferences to a read-only map; changes other than reconfiguration have dedicated methods.
#[derive(Debug, Default)]
pub(crate) struct PoolTable {
    records: Records<PoolId, PoolState>,
    /// Dropped whenever more than a cursor may change. A loop that changes pools should therefore not read it.
    index: OnceLock<PoolIndex>,
    /// Retired or truncated pools, which may still have something to release. Rebuilt on load.
    pub(crate) unsettled: BTreeSet<PoolId>,
    /// The unsettled pools that only wait for their last lease to end, which takes days. Cleanup skips them.
    pub(crate) dormant: BTreeSet<PoolId>,
    /// The last apply hit its work limit while cleaning up after a configuration change.
    pub(crate) more_to_settle: bool,
}

impl Deref for PoolTable {
    type Target = BTreeMap<PoolId, PoolState>;

    fn deref(&self) -> &BTreeMap<PoolId, PoolState> {
        &self.records
    }
}

impl PoolTable {
    pub(crate) fn insert(&mut self, id: PoolId, state: PoolState) {
        self.index.take();
        self.records.insert(id, state);
    }

    pub(crate) fn get_mut(&mut self, id: PoolId) -> Option<&mut PoolState> {
        self.index.take();
        self.records.get_mut(&id)
    }

    pub(crate) fn remove(&mut self, id: PoolId) {
        if let (Some(state), Some(index)) = (self.records.remove(&id), self.index.get_mut()) {
            index.remove(&state);
        }
    }

    /// Consumes the next never-granted ranges.
    pub(crate) fn use_fresh_ranges(&mut self, id: PoolId, count: u64) {
        if let Some(state) = self.records.get_mut(&id) {
            state.next_fresh_index += count;
        }
    }

    /// Sets the next range index that the old cluster cannot have granted.
    pub(crate) fn set_ahead(&mut self, id: PoolId, next: u64) {
        if let Some(state) = self.records.get_mut(&id) {
            state.ahead_next = next;
        }
    }

    /// Sets the next skipped range to recheck.
    pub(crate) fn set_recheck_from(&mut self, id: PoolId, index: u64) {
        if let Some(state) = self.records.get_mut(&id) {
            state.recheck_from = index;
        }
    }

    /// Records that a partner was asked to return ranges on behalf of a session.
    pub(crate) fn record_return_request(
        &mut self,
        id: PoolId,
        on_behalf_of: Epoch,
        at: ClusterTime,
    ) {
        if let Some(state) = self.records.get_mut(&id) {
            state.return_requested_for = on_behalf_of;
            state.return_requested_at = at;
        }
    }

    /// Records that the waiting session was granted a range, and resets the time of the last request (zero for
    /// never).
    pub(crate) fn clear_return_request(&mut self, id: PoolId, return_requested_at: ClusterTime) {
        if let Some(state) = self.records.get_mut(&id) {
            state.return_requested_for = Epoch::NONE;
            state.return_requested_at = return_requested_at;
        }
    }

    /// Loads a pool from its row.
    pub(crate) fn load(&mut self, id: PoolId, state: PoolState) {
        self.index.take();
        self.records.load(id, state);
    }

    /// Clears the old cluster's sessions and log indexes from a restored pool.
    pub(crate) fn detach(&mut self, id: PoolId, applied: LogIndex) {
        if let Some(state) = self.get_mut(id) {
            state.retired = state.retired.map(|_| applied);
            state.truncated = state.truncated.map(|_| applied);
            state.return_requested_for = Epoch::NONE;
            // The old cluster may have assigned leases from ranges that the export does not show. Do not adopt them
            // (R7).
            state.unclean_below = u64::MAX;
        }
    }

    /// Marks the current limits as seen by all sessions, since a restored cluster has no older sessions.
    pub(crate) fn mark_limits_acked(&mut self, id: PoolId) {
        if let Some(state) = self.get_mut(id) {
            state.unacked = Some(UnackedLimits::all_acked(state.worst_case_limits()));
        }
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<PoolId> {
        self.records.take_changed()
    }

    /// Sets where to resume the sweep of a pool. `None` ends it.
    pub(crate) fn continue_sweep(&mut self, id: PoolId, from: Option<u128>) {
        // The end of a sweep can change `is_unsettled`, on which the index depends.
        let state = if from.is_some() {
            self.records.get_mut(&id)
        } else {
            self.get_mut(id)
        };
        if let Some(state) = state {
            state.sweep_from = from;
        }
    }

    fn index(&self) -> &PoolIndex {
        self.index.get_or_init(|| PoolIndex::new(&self.records))
    }

    /// The pools of a link, by id.
    pub(crate) fn on_link(&self, link: LinkId) -> impl Iterator<Item = &PoolState> {
        self.index().on_link(link).filter_map(|id| self.get(&id))
    }

    /// The pools that can hold a link's leases of one kind, by id.
    pub(crate) fn compatible(
        &self,
        link: LinkId,
        kind: IaKind,
    ) -> impl Iterator<Item = &PoolState> {
        self.on_link(link)
            .filter(move |state| state.pool.kind == kind)
    }

    /// The pools that have an address in `first..=last`, offered or not.
    pub(crate) fn overlapping(&self, first: u128, last: u128) -> impl Iterator<Item = &PoolState> {
        self.index()
            .overlapping(first, last)
            .filter_map(|id| self.get(&id))
    }

    /// The pools with this first address, by id.
    pub(crate) fn starting_at(&self, first: u128) -> impl Iterator<Item = &PoolState> {
        self.index()
            .starting_at(first)
            .filter_map(|id| self.get(&id))
    }

    /// The pools that may have something to release, by id. They include all that are retired or truncated.
    pub(crate) fn unsettled(&self) -> impl Iterator<Item = &PoolState> {
        self.unsettled.iter().filter_map(|id| self.get(id))
    }

    /// The retired pools that overlap `successor`.
    pub(crate) fn former_pools(&self, successor: &PoolState) -> impl Iterator<Item = &PoolState> {
        let pool = &successor.pool;
        self.overlapping(pool.geometry.first_bits(), pool.geometry.last_bits())
            .filter(|old| {
                old.retired.is_some() && (old.pool.kind, old.pool.link) == (pool.kind, pool.link)
            })
    }

    /// Stands for all pools where only the relationship, the limits and `is_unsettled` matter. Most pools share them.
    pub(crate) fn with_distinct_limits(&self) -> impl Iterator<Item = &PoolState> {
        self.index()
            .with_distinct_limits()
            .filter_map(|id| self.get(&id))
    }

    /// Whether advancing from log index `from` to the higher `to` passes any pool's last change of limits.
    pub(crate) fn crosses_limit_change(&self, from: LogIndex, to: LogIndex) -> bool {
        self.index()
            .last_limit_change(to)
            .is_some_and(|since| from < since)
    }

    /// Encloses all addresses that pools no longer offer.
    pub(crate) fn former_span(&self) -> Option<(u128, u128)> {
        self.index().former_span()
    }
}
