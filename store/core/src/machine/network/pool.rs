//! The table of pool generations, their states and rows.

use super::spans::{Spans, Unread};
use crate::machine::records::Records;
use crate::machine::rows::FromDisk;
use leasehold_proto::convert::address;
use leasehold_proto::network::stored_pool;
use leasehold_proto::pool::Pool;
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::v1;
use leasehold_proto::words::{Epoch, LinkId, LogIndex, PoolId, Prefix, RelationshipId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

/// A pool generation. `pool` may reach further than what is offered: a pool that was cut keeps its extent while leases
/// and ranges past its new end run out.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::machine) struct PoolState {
    pub(in crate::machine) pool: Arc<Pool>,
    pub(in crate::machine) wire: v1::Pool,
    /// The log index of the configuration that took it out.
    pub(in crate::machine) retired: Option<LogIndex>,
    /// The largest MCLT that the pool ever had; `autonomy_max` is the same for its autonomy. They bound the times that
    /// sessions tell.
    pub(in crate::machine) mclt_max: Duration,
    pub(in crate::machine) autonomy_max: Duration,
    /// The MCLT and autonomy that silent sessions may still use (R4). None for log entries of a format before 3.
    pub(super) unread: Option<Unread>,
    /// The longest valid lifetime that the pool ever had. A session that is cut off may have promised it.
    pub(in crate::machine) valid_max: Lifetime,
    /// Slices below this number were granted before.
    pub(in crate::machine) fresh_slices_used: u64,
    /// When a partner was last asked to give ranges back. Zero if never.
    pub(in crate::machine) asked_back_at: ClusterTime,
    /// The session for which the partner was asked, until that session is granted a range.
    pub(in crate::machine) asked_for: Epoch,
    /// The last slot that is offered. Nothing past it is granted or extended.
    pub(in crate::machine) offered_last_slot: u64,
    /// The log index of the configuration that cut it, until nothing past its end is left.
    pub(in crate::machine) cut: Option<LogIndex>,
    /// Addresses in slices below this number may have been promised before these slices were granted (R7). Set only for
    /// the pools of an old cluster's rows. Otherwise `granted_before` knows.
    pub(in crate::machine) unclean_below: u64,
    /// Free records from this address on are still to be dropped, if their addresses are not offered any more.
    pub(in crate::machine) sweep_from: Option<u128>,
    /// The passed-over slice that is checked next.
    pub(in crate::machine) look_from: u64,
    /// After a restore, the next slice that the old cluster cannot have granted (`ranges/ahead`). 0 if there is none.
    pub(in crate::machine) ahead_next: u64,
}

/// The longest valid lifetime that a pool gives to anybody.
pub(super) fn longest(pool: &Pool) -> Lifetime {
    pool.valid.max(pool.valid_bounds.1)
}

impl PoolState {
    pub(super) fn new(pool: &Pool, wire: &v1::Pool) -> Self {
        Self {
            pool: Arc::new(pool.clone()),
            wire: wire.clone(),
            retired: None,
            mclt_max: Duration::ZERO,
            autonomy_max: Duration::ZERO,
            unread: None,
            valid_max: Lifetime::ZERO,
            fresh_slices_used: 0,
            asked_back_at: ClusterTime::ZERO,
            asked_for: Epoch::NONE,
            offered_last_slot: pool.geometry.last_slot(),
            cut: None,
            unclean_below: 0,
            sweep_from: None,
            look_from: 0,
            ahead_next: 0,
        }
    }

    /// Whether the pool still has something to release: everything, or what lies past its end.
    pub(super) fn is_unsettled(&self) -> bool {
        self.retired.is_some() || self.cut.is_some() || self.sweep_from.is_some()
    }

    /// Whether this address or prefix of the pool may still be leased.
    pub(in crate::machine) fn offers(&self, prefix: Prefix) -> bool {
        self.retired.is_none()
            && self.pool.geometry.slot_of(prefix).is_some_and(|slot| slot <= self.offered_last_slot)
    }

    /// The last slice that has offered addresses.
    pub(in crate::machine) fn offered_last_slice(&self) -> u64 {
        self.pool.geometry.slice_of(self.offered_last_slot)
    }

    /// Whether a slice has addresses that are not offered any more.
    pub(in crate::machine) fn reaches_past_offer(&self, slice: u64) -> bool {
        self.pool.geometry.slots_of(slice).is_none_or(|(_, last)| last > self.offered_last_slot)
    }

    /// The first and last address that a slice offers.
    pub(in crate::machine) fn offered_bounds(&self, slice: u64) -> Option<(u128, u128)> {
        let geometry = &self.pool.geometry;
        let (first, last) = geometry.slots_of(slice)?;
        let last = last.min(self.offered_last_slot);
        (first <= last).then(|| (geometry.prefix_at(first).bits(), geometry.prefix_at(last).last_bits()))
    }

    pub(in crate::machine) fn to_row(&self) -> v1::PoolRow {
        let (mclt_secs_max, autonomy_ms_max) = self.largest_ever().to_wire();
        v1::PoolRow {
            pool: Some(self.wire.clone()),
            relationship: self.pool.relationship.0,
            link: self.pool.link.0,
            retired_index: self.retired.unwrap_or_default().0,
            mclt_secs_max,
            autonomy_ms_max,
            valid_secs_max: Some(self.valid_max.to_wire()),
            fresh_slices_used: self.fresh_slices_used,
            asked_back_ms: self.asked_back_at.as_millis(),
            asked_for: self.asked_for.0,
            offered_last_slot: Some(self.offered_last_slot),
            cut_index: self.cut.unwrap_or_default().0,
            unclean_below: self.unclean_below,
            sweep_from: self.sweep_from.map(|bits| bits.to_be_bytes().to_vec()).unwrap_or_default(),
            look_from: self.look_from,
            unread: self.unread.map(Unread::to_row),
            ahead_next: self.ahead_next,
        }
    }

    pub(in crate::machine) fn from_row(row: &v1::PoolRow) -> Result<Self, String> {
        let wire = row.pool.clone().ok_or("`pool` is missing")?;
        let pool = stored_pool(&wire, LinkId(row.link), RelationshipId(row.relationship))
            .map_err(|e| e.to_string())?;
        let sweep_from = match row.sweep_from.as_slice() {
            [] => None,
            octets => Some(address(octets, "sweep_from").map_err(|e| e.to_string())?),
        };
        let ever = Spans::from_wire(row.mclt_secs_max, row.autonomy_ms_max);
        Ok(Self {
            valid_max: row.valid_secs_max.map_or(longest(&pool), Lifetime::from_wire),
            offered_last_slot: row.offered_last_slot.unwrap_or(pool.geometry.last_slot()),
            cut: (row.cut_index != 0).then_some(LogIndex(row.cut_index)),
            unclean_below: row.unclean_below,
            sweep_from,
            look_from: row.look_from,
            unread: row.unread.map(Unread::from_row),
            ahead_next: row.ahead_next,
            asked_for: Epoch(row.asked_for),
            pool: Arc::new(pool),
            wire,
            retired: (row.retired_index != 0).then_some(LogIndex(row.retired_index)),
            mclt_max: ever.mclt,
            autonomy_max: ever.autonomy,
            fresh_slices_used: row.fresh_slices_used,
            asked_back_at: ClusterTime::from_millis(row.asked_back_ms),
        })
    }
}

/// All pool generations. They are read as a map. Each change that does not come from the configuration has a method
/// here.
#[derive(Debug, Default)]
pub(in crate::machine) struct PoolTable {
    records: Records<PoolId, PoolState>,
}

impl Deref for PoolTable {
    type Target = BTreeMap<PoolId, PoolState>;

    fn deref(&self) -> &BTreeMap<PoolId, PoolState> {
        &self.records
    }
}

impl PoolTable {
    pub(super) fn insert(&mut self, id: PoolId, state: PoolState) {
        self.records.insert(id, state);
    }

    pub(super) fn change(&mut self, id: PoolId) -> Option<&mut PoolState> {
        self.records.change(&id)
    }

    pub(super) fn remove(&mut self, id: PoolId) {
        self.records.remove(&id);
    }

    /// Notes that a slice that was never granted is used now.
    pub(in crate::machine) fn use_fresh_slice(&mut self, id: PoolId) {
        if let Some(state) = self.change(id) {
            state.fresh_slices_used += 1;
        }
    }

    /// Notes which slice is the next that an old cluster cannot have granted.
    pub(in crate::machine) fn set_ahead(&mut self, id: PoolId, next: u64) {
        if let Some(state) = self.change(id) {
            state.ahead_next = next;
        }
    }

    /// Notes which passed-over slice is checked next.
    pub(in crate::machine) fn look_from(&mut self, id: PoolId, slice: u64) {
        if let Some(state) = self.change(id) {
            state.look_from = slice;
        }
    }

    /// Notes that a partner was asked to give ranges back, for this session.
    pub(in crate::machine) fn asked(&mut self, id: PoolId, on_behalf_of: Epoch, at: ClusterTime) {
        if let Some(state) = self.change(id) {
            state.asked_for = on_behalf_of;
            state.asked_back_at = at;
        }
    }

    /// Notes that the session for which a partner was asked has got a range. `asked_back_at`: when the partner counts
    /// as asked from now on; zero for never.
    pub(in crate::machine) fn served(&mut self, id: PoolId, asked_back_at: ClusterTime) {
        if let Some(state) = self.change(id) {
            state.asked_for = Epoch::NONE;
            state.asked_back_at = asked_back_at;
        }
    }

    /// Adds a pool as its row has it.
    pub(in crate::machine) fn read(&mut self, id: PoolId, state: FromDisk<PoolState>) {
        let state = state.into_record();
        self.records.read(id, state);
    }

    /// Takes sessions and log indexes of an old cluster out of a pool that was read.
    pub(in crate::machine) fn detach(&mut self, id: PoolId, applied: LogIndex) {
        if let Some(state) = self.change(id) {
            state.retired = state.retired.map(|_| applied);
            state.cut = state.cut.map(|_| applied);
            state.asked_for = Epoch::NONE;
            // Leases from slices that these rows do not know may have been promised. They are not adopted (R7).
            state.unclean_below = u64::MAX;
        }
    }

    /// The sessions of a new cluster know no earlier configuration than this one.
    pub(in crate::machine) fn all_know_spans(&mut self, id: PoolId) {
        if let Some(state) = self.change(id) {
            state.unread = Some(Unread::all_read(state.spans_unread()));
        }
    }

    pub(in crate::machine) fn take_changed(&mut self) -> BTreeSet<PoolId> {
        self.records.take_changed()
    }
}
