//! Chooses the pools that a request is about, so that only those are examined closely.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use leasehold_model::network::auto::configured_name;
use leasehold_model::pool::Pool;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::PoolId;
use leasehold_store_core::machine::PoolView;

use super::view::matches_pool;
use crate::replica::{Replica, SharedReplica};

/// The pool generations with this name and link, sorted by name and ID. An empty name or link matches all.
pub(super) fn matching(replica: &SharedReplica, name: &str, link: &str) -> Vec<Arc<Pool>> {
    let (mut pools, network) = {
        let machine = &replica.lock().machine;
        (
            Vec::from_iter(machine.pools().cloned()),
            machine.network().cloned(),
        )
    };

    pools.retain(|pool| name.is_empty() || matches_pool(&pool.name, name));
    if !link.is_empty() {
        let mut links = network.iter().flat_map(|network| &network.links);
        let wanted = links.find(|known| known.name.eq_ignore_ascii_case(link));
        pools.retain(|pool| wanted.is_some_and(|wanted| wanted.id == pool.link));
    }

    pools.sort_by(|a, b| a.name.cmp(&b.name));
    pools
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
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) in_use: u128,
    slots: u128,
    is_closed: bool,
    /// Closed ranges, a frontend that is down, or the leases alone may leave too little for new clients.
    pub(super) is_tight: bool,
}

impl Usage {
    pub(super) fn of(replica: &Replica, view: &PoolView, is_frontend_down: bool) -> Self {
        let leases = view
            .leases
            .iter()
            .filter(|(state, _)| !matches!(state, LeaseState::Free | LeaseState::FreeBackup));
        let leases: u128 = leases.map(|(_, count)| u128::from(*count)).sum();
        let in_use = leases + replica.full_pools.set_aside(view.id);
        let at_risk = view.closed + if is_frontend_down { view.granted } else { 0 };

        Self {
            in_use,
            slots: view.slots,
            is_closed: view.closed > 0,
            is_tight: (at_risk + in_use) * 5 > view.slots * 4,
        }
    }
}

/// Keeps all pools of the links on which one has a problem, because the others may stand in for it.
pub(super) fn keep_short_of_space(pools: &mut Vec<Arc<Pool>>, usage: &BTreeMap<PoolId, Usage>) {
    let is_short = |pool: &&Arc<Pool>| {
        usage
            .get(&pool.id)
            .is_some_and(|usage| usage.is_closed || usage.is_tight)
    };
    let links: BTreeSet<_> = pools
        .iter()
        .filter(is_short)
        .map(|pool| pool.link)
        .collect();
    pools.retain(|pool| links.contains(&pool.link));
}

/// Keeps all shards and generations of the `count` fullest pools of the network file.
pub(super) fn keep_fullest(
    pools: &mut Vec<Arc<Pool>>,
    usage: &BTreeMap<PoolId, Usage>,
    count: usize,
) {
    let mut sums = BTreeMap::<&str, (u128, u128)>::new();
    for pool in pools.iter() {
        let (in_use, slots) = sums.entry(configured_name(&pool.name)).or_default();
        // A retired pool has no slots.
        if let Some(part) = usage.get(&pool.id).filter(|part| part.slots > 0) {
            *in_use += part.in_use;
            *slots += part.slots;
        }
    }

    // Comparing cross products is exact, also for the tiny usage of a /64.
    let mut ranked = Vec::from_iter(sums);
    ranked.sort_by(|(_, (a_used, a_slots)), (_, (b_used, b_slots))| {
        (b_used * a_slots.max(&1)).cmp(&(a_used * b_slots.max(&1)))
    });
    let fullest: BTreeSet<_> = ranked
        .into_iter()
        .take(count)
        .map(|(name, _)| name.to_owned())
        .collect();
    pools.retain(|pool| fullest.contains(configured_name(&pool.name)));
}
