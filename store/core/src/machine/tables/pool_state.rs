//! The state of a pool generation, and its row.

use super::limits::{PromiseLimits, UnackedLimits};
use leasehold_model::network::stored_pool;
use leasehold_model::pool::Pool;
use leasehold_proto::convert::{ConvertError, address};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{Epoch, LinkId, LogIndex, Prefix, RelationshipId};
use leasehold_proto::v1;
use std::sync::Arc;
use std::time::Duration;

/// A pool generation. `pool` may extend beyond the offered addresses: a truncated pool keeps its extent until the
/// leases and ranges past its new end have run out.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PoolState {
    pub(crate) pool: Arc<Pool>,
    /// Boxed, because a half-empty node of the table would waste the space of several.
    pub(crate) wire: Box<v1::Pool>,
    /// The log index of the configuration that removed it.
    pub(crate) retired: Option<LogIndex>,
    /// The pool's largest MCLT so far. With `autonomy_max`, it bounds the times that sessions report.
    pub(crate) mclt_max: Duration,
    pub(crate) autonomy_max: Duration,
    /// The MCLT and autonomy that disconnected sessions may still use (R4). `None` before format 3.
    pub(crate) unacked: Option<UnackedLimits>,
    /// The pool's longest valid lifetime so far, which a disconnected session may have promised.
    pub(crate) valid_max: Lifetime,
    /// Ranges below this index have been granted or skipped.
    pub(crate) next_fresh_index: u64,
    /// When a partner was last asked to return ranges. Zero if never.
    pub(crate) return_requested_at: ClusterTime,
    /// The session on whose behalf the return was requested, until it is granted a range.
    pub(crate) return_requested_for: Epoch,
    /// The last slot that is offered. Nothing past it is granted or extended.
    pub(crate) offered_last_slot: u64,
    /// The log index of the configuration that truncated it, until nothing remains past the new end.
    pub(crate) truncated: Option<LogIndex>,
    /// Ranges below this index may contain promises that predate their grant (R7). Set only for restored pools;
    /// `granted_before` covers the other cases.
    pub(crate) unclean_below: u64,
    /// Where to resume dropping free records whose addresses are no longer offered.
    pub(crate) sweep_from: Option<u128>,
    /// The index of the next skipped range to recheck.
    pub(crate) recheck_from: u64,
    /// After a restore before format 5, the next range index that the old cluster cannot have granted
    /// (`ranges/ahead`), or 0 if there is none.
    pub(crate) ahead_next: u64,
}

/// The longest valid lifetime that a pool can assign.
pub(crate) fn max_lifetime(pool: &Pool) -> Lifetime {
    pool.valid.max(pool.valid_bounds.1)
}

/// Whether a session that has acknowledged `acked` knows the pool's current limits.
fn has_seen_limits(acked: LogIndex, unacked: UnackedLimits) -> bool {
    acked >= unacked.since || is_off(Mechanism::LongerLimits)
}

impl PoolState {
    pub(crate) fn new(pool: &Pool, wire: &v1::Pool) -> Self {
        Self {
            pool: Arc::new(pool.clone()),
            wire: Box::new(wire.clone()),
            retired: None,
            mclt_max: Duration::ZERO,
            autonomy_max: Duration::ZERO,
            unacked: None,
            valid_max: Lifetime::ZERO,
            next_fresh_index: 0,
            return_requested_at: ClusterTime::ZERO,
            return_requested_for: Epoch::NONE,
            offered_last_slot: pool.geometry.last_slot(),
            truncated: None,
            unclean_below: 0,
            sweep_from: None,
            recheck_from: 0,
            ahead_next: 0,
        }
    }

    /// Whether the pool still has something to release: everything, or what lies past its end.
    pub(crate) fn is_unsettled(&self) -> bool {
        self.retired.is_some() || self.truncated.is_some() || self.sweep_from.is_some()
    }

    /// Whether this address or prefix of the pool may still be leased.
    pub(crate) fn offers(&self, prefix: Prefix) -> bool {
        self.retired.is_none()
            && self
                .pool
                .geometry
                .slot_of(prefix)
                .is_some_and(|slot| slot <= self.offered_last_slot)
    }

    /// The first and last offered address.
    pub(crate) fn offered_span(&self) -> (u128, u128) {
        (
            self.pool.geometry.first_bits(),
            self.pool
                .geometry
                .prefix_at(self.offered_last_slot)
                .last_bits(),
        )
    }

    /// The first address that is no longer offered, if the pool is retired or truncated.
    pub(super) fn first_withdrawn(&self) -> Option<u128> {
        if self.retired.is_some() {
            return Some(self.pool.geometry.first_bits());
        }
        self.truncated
            .map(|_| self.offered_span().1.saturating_add(1))
    }

    /// The index of the last range with offered addresses.
    pub(crate) fn last_offered_index(&self) -> u64 {
        self.pool.geometry.range_index_of(self.offered_last_slot)
    }

    /// Whether a range includes addresses that are no longer offered.
    pub(crate) fn reaches_past_offer(&self, index: u64) -> bool {
        self.pool
            .geometry
            .slots_of(index)
            .is_none_or(|(_, last)| last > self.offered_last_slot)
    }

    /// The first and last offered address of a range.
    pub(crate) fn offered_bounds(&self, index: u64) -> Option<(u128, u128)> {
        let geometry = &self.pool.geometry;
        let (first, last) = geometry.slots_of(index)?;
        let last = last.min(self.offered_last_slot);
        (first <= last).then(|| {
            (
                geometry.prefix_at(first).bits(),
                geometry.prefix_at(last).last_bits(),
            )
        })
    }

    pub(crate) fn to_row(&self) -> v1::PoolRow {
        let (mclt_secs_max, autonomy_ms_max) = self.largest_ever().to_wire();
        v1::PoolRow {
            pool: Some(v1::Pool::clone(&self.wire)),
            relationship: self.pool.relationship.0,
            link: self.pool.link.0,
            retired_index: self.retired.unwrap_or_default().0,
            mclt_secs_max,
            autonomy_ms_max,
            valid_secs_max: Some(self.valid_max.to_wire()),
            fresh_slices_used: self.next_fresh_index,
            asked_back_ms: self.return_requested_at.as_millis(),
            asked_for: self.return_requested_for.0,
            offered_last_slot: Some(self.offered_last_slot),
            cut_index: self.truncated.unwrap_or_default().0,
            unclean_below: self.unclean_below,
            sweep_from: self
                .sweep_from
                .map(|bits| bits.to_be_bytes().to_vec())
                .unwrap_or_default(),
            look_from: self.recheck_from,
            unread: self.unacked.map(UnackedLimits::to_row),
            ahead_next: self.ahead_next,
        }
    }

    pub(crate) fn from_row(row: &v1::PoolRow) -> Result<Self, ConvertError> {
        let wire = row.pool.clone().ok_or(ConvertError::Missing("pool"))?;
        let pool = stored_pool(&wire, LinkId(row.link), RelationshipId(row.relationship))?;
        let sweep_from = match row.sweep_from.as_slice() {
            [] => None,
            bytes => Some(address(bytes, "sweep_from")?),
        };
        let max = PromiseLimits::from_wire(row.mclt_secs_max, row.autonomy_ms_max);

        Ok(Self {
            valid_max: row
                .valid_secs_max
                .map_or(max_lifetime(&pool), Lifetime::from_wire),
            offered_last_slot: row.offered_last_slot.unwrap_or(pool.geometry.last_slot()),
            truncated: (row.cut_index != 0).then_some(LogIndex(row.cut_index)),
            unclean_below: row.unclean_below,
            sweep_from,
            recheck_from: row.look_from,
            unacked: row.unread.map(UnackedLimits::from_row),
            ahead_next: row.ahead_next,
            return_requested_for: Epoch(row.asked_for),
            pool: Arc::new(pool),
            wire: Box::new(wire),
            retired: (row.retired_index != 0).then_some(LogIndex(row.retired_index)),
            mclt_max: max.mclt,
            autonomy_max: max.autonomy,
            next_fresh_index: row.fresh_slices_used,
            return_requested_at: ClusterTime::from_millis(row.asked_back_ms),
        })
    }

    /// The pool's largest limits so far.
    pub(crate) fn largest_ever(&self) -> PromiseLimits {
        PromiseLimits {
            mclt: self.mclt_max,
            autonomy: self.autonomy_max,
        }
    }

    /// The largest limits that any session may still use.
    pub(crate) fn worst_case_limits(&self) -> PromiseLimits {
        self.unacked
            .map_or(self.largest_ever(), |unacked| unacked.largest)
    }

    /// The largest limits that a session may use after acknowledging `acked`.
    pub(crate) fn limits_for(&self, acked: LogIndex) -> PromiseLimits {
        match self.unacked {
            Some(unacked) if has_seen_limits(acked, unacked) => PromiseLimits::of(&self.pool),
            _ => self.worst_case_limits(),
        }
    }

    /// Records that the limits change to `new` at log index `at`. `all_acked` means that every session has
    /// acknowledged the previous change.
    pub(crate) fn change_limits(&mut self, new: PromiseLimits, at: LogIndex, all_acked: bool) {
        let current = PromiseLimits::of(&self.pool);
        let before = if all_acked {
            current
        } else {
            self.worst_case_limits().largest(current)
        };

        if self.unacked.is_none() || new != current {
            self.unacked = Some(UnackedLimits {
                largest: before.largest(new),
                since: at,
            });
        }
    }

    /// Inherits the limits of a pool whose leases migrate here at log index `at`. Sessions that have not acknowledged
    /// that index still use them.
    pub(crate) fn inherit_limits(&mut self, former: PromiseLimits, at: LogIndex) {
        let since = self.unacked.map_or(at, |unacked| unacked.since.max(at));
        self.unacked = Some(UnackedLimits {
            largest: self.worst_case_limits().largest(former),
            since,
        });
    }
}
