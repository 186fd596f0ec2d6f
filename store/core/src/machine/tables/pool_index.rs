//! Answers questions about all pools without visiting them. A site may have tens of thousands.

use super::limits::PromiseLimits;
use super::pool_state::PoolState;
use leasehold_proto::types::{LinkId, LogIndex, PoolId, RelationshipId};
use std::collections::{BTreeMap, BTreeSet};

/// Derived from the pool table, and rebuilt after its pools change. The sorted lists may name deleted pools.
#[derive(Debug, Default)]
pub(super) struct PoolIndex {
    by_link: Vec<(LinkId, PoolId)>,
    /// Sorted by first address. Generations of a pool may overlap.
    by_address: Vec<Extent>,
    by_limits: BTreeMap<Limits, BTreeSet<PoolId>>,
    /// The log index of each pool's last change of limits.
    limit_changes: BTreeSet<(LogIndex, PoolId)>,
    /// The first and the last address that each pool no longer offers.
    withdrawn_bounds: BTreeSet<(u128, PoolId)>,
}

#[derive(Debug)]
struct Extent {
    first: u128,
    last: u128,
    /// The highest address of this and all earlier extents.
    highest: u128,
    pool: PoolId,
}

/// Everything about a pool that the deadlines of sessions depend on.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Limits {
    relationship: RelationshipId,
    configured: PromiseLimits,
    worst_case: PromiseLimits,
    /// From which acknowledged index the configured limits apply, if that makes a difference.
    since: Option<LogIndex>,
    is_unsettled: bool,
}

impl Limits {
    fn of(state: &PoolState) -> Self {
        let configured = PromiseLimits::of(&state.pool);
        let worst_case = state.worst_case_limits();
        let since = if configured == worst_case {
            None
        } else {
            state.unacked.map(|unacked| unacked.since)
        };
        let relationship = state.pool.relationship;
        Self {
            relationship,
            configured,
            worst_case,
            since,
            is_unsettled: state.is_unsettled(),
        }
    }
}

impl PoolIndex {
    pub(super) fn new(pools: &BTreeMap<PoolId, PoolState>) -> Self {
        let mut index = Self::default();
        for (&pool, state) in pools {
            let first = state.pool.geometry.first_bits();
            let last = state.pool.geometry.last_bits();

            index.by_link.push((state.pool.link, pool));
            index.by_address.push(Extent {
                first,
                last,
                highest: last,
                pool,
            });
            index
                .by_limits
                .entry(Limits::of(state))
                .or_default()
                .insert(pool);
            index
                .limit_changes
                .extend(state.unacked.map(|unacked| (unacked.since, pool)));
            if let Some(from) = state.first_withdrawn() {
                index.withdrawn_bounds.extend([(from, pool), (last, pool)]);
            }
        }

        index.by_link.sort_unstable();
        index
            .by_address
            .sort_unstable_by_key(|extent| (extent.first, extent.pool));
        let mut highest = 0;
        for extent in &mut index.by_address {
            highest = extent.last.max(highest);
            extent.highest = highest;
        }
        index
    }

    /// Forgets a deleted pool. Thousands may be deleted one after another, so the index is not rebuilt.
    pub(super) fn remove(&mut self, state: &PoolState) {
        let pool = state.pool.id;
        let limits = Limits::of(state);

        if let Some(pools) = self.by_limits.get_mut(&limits) {
            pools.remove(&pool);
        }
        if let Some(unacked) = state.unacked {
            self.limit_changes.remove(&(unacked.since, pool));
        }
        if let Some(from) = state.first_withdrawn() {
            self.withdrawn_bounds.remove(&(from, pool));
            self.withdrawn_bounds
                .remove(&(state.pool.geometry.last_bits(), pool));
        }
    }

    /// One pool for each [`Limits`] value.
    pub(super) fn with_distinct_limits(&self) -> impl Iterator<Item = PoolId> {
        self.by_limits
            .values()
            .filter_map(|pools| pools.first().copied())
    }

    /// The latest change of any pool's limits up to a log index.
    pub(super) fn last_limit_change(&self, up_to: LogIndex) -> Option<LogIndex> {
        self.limit_changes
            .range(..=(up_to, PoolId(u32::MAX)))
            .next_back()
            .map(|(since, _)| *since)
    }

    /// Encloses all addresses that pools no longer offer.
    pub(super) fn former_span(&self) -> Option<(u128, u128)> {
        Some((
            self.withdrawn_bounds.first()?.0,
            self.withdrawn_bounds.last()?.0,
        ))
    }

    /// The pools of a link, by id.
    pub(super) fn on_link(&self, link: LinkId) -> impl Iterator<Item = PoolId> {
        let start = self.by_link.partition_point(|(other, _)| *other < link);
        self.by_link[start..]
            .iter()
            .take_while(move |(other, _)| *other == link)
            .map(|(_, pool)| *pool)
    }

    /// The pools with this first address, by id.
    pub(super) fn starting_at(&self, first: u128) -> impl Iterator<Item = PoolId> {
        let start = self
            .by_address
            .partition_point(|extent| extent.first < first);
        self.by_address[start..]
            .iter()
            .take_while(move |extent| extent.first == first)
            .map(|extent| extent.pool)
    }

    /// The pools that have an address in `first..=last`.
    pub(super) fn overlapping(&self, first: u128, last: u128) -> impl Iterator<Item = PoolId> {
        let start = self
            .by_address
            .partition_point(|extent| extent.highest < first);
        let candidates = self.by_address[start..]
            .iter()
            .take_while(move |extent| extent.first <= last);
        candidates
            .filter(move |extent| first <= extent.last)
            .map(|extent| extent.pool)
    }
}
