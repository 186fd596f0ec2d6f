//! Chooses the pools that a request is about, so that only those are examined closely.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use leasehold_model::network::auto::configured_name;
use leasehold_model::pool::Pool;
use leasehold_proto::types::{LinkId, PoolId};
use leasehold_proto::v1;
use leasehold_store_core::machine::PoolCounts;

use super::view::matches_pool;
use crate::replica::{Replica, SharedReplica};

/// Pools whose counters are read while the lock is held.
const POOLS_PER_LOCK: usize = 2048;

/// The pool generations that a request is about.
pub(super) struct Selection {
    /// Sorted by name and ID.
    pub(super) pools: Vec<Arc<Pool>>,
    /// What is in use in the pools with the requested name and links.
    pub(super) total_in_use: u128,
}

impl Selection {
    /// Applies the filters of a request, but not its page.
    pub(super) async fn of(
        replica: &SharedReplica,
        request: &v1::ListPoolsRequest,
        is_frontend_down: bool,
    ) -> Self {
        let mut pools = matching(replica, request, is_frontend_down).await;
        let total_in_use = pools.iter().map(|(_, usage)| usage.in_use).sum();

        if request.short_of_space {
            keep_short_of_space(&mut pools);
        }
        if request.fullest > 0 {
            keep_fullest(&mut pools, request.fullest as usize);
        }

        let mut pools = Vec::from_iter(pools.into_iter().map(|(pool, _)| pool));
        pools.sort_by(|a, b| a.name.cmp(&b.name));
        Self {
            pools,
            total_in_use,
        }
    }
}

/// The pool generations with the requested name and links, by ID.
async fn matching(
    replica: &SharedReplica,
    request: &v1::ListPoolsRequest,
    is_frontend_down: bool,
) -> Vec<(Arc<Pool>, Usage)> {
    let links = link_ids(&replica.lock(), &request.link);
    let is_wanted = |pool: &Pool| {
        (request.name.is_empty() || matches_pool(&pool.name, &request.name))
            && (request.link.is_empty() || links.contains(&pool.link))
    };

    let mut found = Vec::new();
    let mut next = Some(PoolId(0));
    while let Some(first) = next {
        tokio::task::yield_now().await;

        let replica = replica.lock();
        let mut pools = replica.machine.pools_from(first);
        for pool in pools.by_ref().take(POOLS_PER_LOCK) {
            if is_wanted(pool)
                && let Some(counts) = replica.machine.counts_of_pool(pool.id)
            {
                let usage = Usage::of(&replica, pool.id, counts, is_frontend_down);
                found.push((Arc::clone(pool), usage));
            }
        }
        next = pools.next().map(|pool| pool.id);
    }
    found
}

/// Those of the comma-separated links that exist.
fn link_ids(replica: &Replica, names: &str) -> BTreeSet<LinkId> {
    let Some(network) = replica.machine.network() else {
        return BTreeSet::new();
    };

    let names = names.to_lowercase();
    let links = names
        .split(',')
        .filter_map(|name| network.link_named(name.trim()));
    links.map(|link| link.id).collect()
}

/// The part of a list that a request asks for. It ends between two pool names.
pub(super) struct Page<'a> {
    from_name: &'a str,
    /// 0 for no limit.
    limit: usize,
    counted: usize,
    last_name: &'a str,
}

impl<'a> Page<'a> {
    pub(super) fn new(from_name: &'a str, limit: u32) -> Self {
        Self {
            from_name,
            limit: limit as usize,
            counted: 0,
            last_name: from_name,
        }
    }

    /// Call it for each pool, in the order of their names.
    pub(super) fn includes(&self, pool: &Pool) -> bool {
        let has_room = self.limit == 0 || self.counted < self.limit;
        pool.name == self.last_name || has_room && pool.name.as_str() > self.from_name
    }

    pub(super) fn add(&mut self, pool: &'a Pool, items: usize) {
        self.last_name = &pool.name;
        if pool.name != self.from_name {
            self.counted += items;
        }
    }
}

/// What a pool's counters say about it, without a look at its ranges or leases.
#[derive(Clone, Copy)]
pub(super) struct Usage {
    in_use: u128,
    slots: u128,
    is_closed: bool,
    /// Closed ranges, a frontend that is down, or the leases alone may leave too little for new clients.
    pub(super) is_tight: bool,
}

impl Usage {
    pub(super) fn of(
        replica: &Replica,
        pool: PoolId,
        counts: PoolCounts,
        is_frontend_down: bool,
    ) -> Self {
        let in_use = u128::from(counts.leased) + replica.full_pools.set_aside(pool);
        let at_risk = counts.closed + if is_frontend_down { counts.granted } else { 0 };

        Self {
            in_use,
            slots: counts.slots,
            is_closed: counts.closed > 0,
            is_tight: (at_risk + in_use) * 5 > counts.slots * 4,
        }
    }
}

/// Keeps all pools of the links on which one has a problem, because the others may stand in for it.
fn keep_short_of_space(pools: &mut Vec<(Arc<Pool>, Usage)>) {
    let short = pools
        .iter()
        .filter(|(_, usage)| usage.is_closed || usage.is_tight);
    let links: BTreeSet<_> = short.map(|(pool, _)| pool.link).collect();
    pools.retain(|(pool, _)| links.contains(&pool.link));
}

/// Keeps all shards and generations of the `count` fullest pools of the network file.
fn keep_fullest(pools: &mut Vec<(Arc<Pool>, Usage)>, count: usize) {
    let mut sums = HashMap::<&str, (u128, u128)>::with_capacity(pools.len());
    for (pool, usage) in pools.iter() {
        let (in_use, slots) = sums.entry(configured_name(&pool.name)).or_default();
        // A retired pool has no slots.
        if usage.slots > 0 {
            *in_use += usage.in_use;
            *slots += usage.slots;
        }
    }

    let mut ranked = Vec::from_iter(sums);
    if count >= ranked.len() {
        return;
    }

    // Comparing cross products is exact, also for the tiny usage of a /64.
    ranked.select_nth_unstable_by(count, |(a, (a_used, a_slots)), (b, (b_used, b_slots))| {
        let by_usage = (b_used * a_slots.max(&1)).cmp(&(a_used * b_slots.max(&1)));
        by_usage.then_with(|| a.cmp(b))
    });
    let fullest: BTreeSet<_> = ranked[..count]
        .iter()
        .map(|(name, _)| (*name).to_owned())
        .collect();
    pools.retain(|(pool, _)| fullest.contains(configured_name(&pool.name)));
}
