//! Incrementally releases what retired and truncated pools still hold.
//!
//! A free record is always dropped before another pool may grant its address. Each apply makes at most
//! [`STEP_MAX`](crate::machine::STEP_MAX) changes here.

use super::successors::{ActivePools, active_pools, migrate_lease, successor_of};
use crate::machine::outcome::Applied;
use crate::machine::rules::leases::reclaim::Reclaimer;
use crate::machine::rules::ranges::ownership::{Reported, free_ranges, within_budget};
use crate::machine::tables::{Cluster, PoolTable, RangeTable, SessionTable};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{Epoch, LogIndex, PoolId, Prefix, RangeId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Rebuilds the pending cleanup work from the records.
pub(crate) fn find_unsettled(sessions: &mut SessionTable, pools: &mut PoolTable) {
    pools.unsettled = pools
        .iter()
        .filter(|(_, p)| p.is_unsettled())
        .map(|(id, _)| *id)
        .collect();

    let mut former_partners = BTreeSet::new();
    for (relationship, members) in sessions.relationships.iter() {
        let departed = members
            .frontends
            .iter()
            .filter(|(_, departed)| departed.is_some());
        former_partners.extend(departed.map(|(frontend, _)| (*relationship, frontend.clone())));
    }
    sessions.former_partners = former_partners;

    pools.dormant.clear();
    pools.more_to_settle = false;
}

/// Releases what retired and truncated pools hold. Returns whether a pool was deleted.
pub(crate) fn settle_pools(
    reclaimer: &mut Reclaimer<'_>,
    budget: &mut usize,
    out: &mut Applied,
) -> bool {
    for id in reclaimer.leases.take_emptied_pools() {
        reclaimer.pools.dormant.remove(&id);
    }

    let pools: Vec<PoolId> = reclaimer
        .pools
        .unsettled
        .difference(&reclaimer.pools.dormant)
        .copied()
        .collect();
    let before = reclaimer.pools.len();

    // Built for the first lease that may migrate. Resharding retires thousands of pools at once, so the loop must not
    // iterate over all pools for each.
    let mut active = None;
    for id in pools {
        settle_pool(reclaimer, id, &mut active, budget, out);
        if *budget == 0 && reclaimer.cluster.format.stops_without_budget() {
            break;
        }
    }
    reclaimer.pools.len() < before
}

fn settle_pool(
    reclaimer: &mut Reclaimer<'_>,
    id: PoolId,
    active: &mut Option<ActivePools>,
    budget: &mut usize,
    out: &mut Applied,
) {
    let Some(state) = reclaimer.pools.get(&id) else {
        out.record_violation("an unsettled pool is missing");
        return;
    };

    // A retired pool loses all its ranges, and a truncated one loses those past its new end.
    let (since, from) = match (state.retired, state.truncated) {
        (Some(index), _) => (Some(index), 0),
        (None, truncated) => (truncated, state.last_offered_index().saturating_add(1)),
    };
    if let Some(since) = since {
        release_acked_ranges(
            reclaimer,
            RangeId {
                pool: id,
                index: from,
            },
            since,
            budget,
            out,
        );
    }
    sweep(reclaimer, id, active, budget, out);

    if let Some(state) = reclaimer.pools.get(&id)
        && state.retired.is_some()
    {
        if reclaimer.ranges.is_owned_between(id, 0, u64::MAX) {
            return;
        }
        if reclaimer.leases.of_pool(id).all() == 0 {
            drop_range_records(reclaimer, id, budget);
            forget_pool_if_empty(reclaimer, id);
        } else if state.sweep_from.is_none() {
            reclaimer.pools.dormant.insert(id);
        }
        return;
    }

    if let Some(truncated) = since {
        shrink_extent(reclaimer, id, truncated, budget);
    }
    if reclaimer.pools.get(&id).is_some_and(|p| !p.is_unsettled()) {
        reclaimer.pools.unsettled.remove(&id);
    }
}

/// Reclaims a pool's ranges starting at `from` whose owners have acknowledged `since`, and so have reported all
/// their leases there.
fn release_acked_ranges(
    reclaimer: &mut Reclaimer<'_>,
    from: RangeId,
    since: LogIndex,
    budget: &mut usize,
    out: &mut Applied,
) {
    let acked: Vec<Epoch> = reclaimer
        .sessions
        .iter()
        .filter(|(_, s)| s.closed || s.acked_index >= since)
        .map(|(epoch, _)| *epoch)
        .collect();

    for epoch in acked {
        let owned = reclaimer.ranges.blocks_of(epoch, Some(from));
        for block in within_budget(reclaimer.cluster.format, owned, budget) {
            free_ranges(reclaimer.pools, reclaimer.ranges, block, Reported::All, out);
        }
    }
}

/// Resumes the sweep of records that are no longer offered, migrating leases to successor pools and dropping free
/// records.
fn sweep(
    reclaimer: &mut Reclaimer<'_>,
    id: PoolId,
    active: &mut Option<ActivePools>,
    budget: &mut usize,
    out: &mut Applied,
) {
    let Some(state) = reclaimer.pools.get(&id) else {
        return;
    };
    let Some(from) = state.sweep_from else { return };
    if *budget == 0 {
        return;
    }

    // Of all prefixes that begin at this address, the shortest sorts first.
    let start = Prefix::new(from, 128 - from.trailing_zeros()).unwrap_or(Prefix::address(from));
    let end = Prefix::address(state.pool.geometry.last_bits());

    let mut scanned = 0;
    let mut next = None;
    let mut free = Vec::new();
    let mut inherited = Vec::new();
    for lease in reclaimer.leases.range(start..=end) {
        if scanned == *budget {
            next = Some(lease.prefix.bits());
            break;
        }
        scanned += 1;
        if lease.pool != id {
            continue;
        }
        if lease.state == LeaseState::Free {
            free.push(lease.prefix);
            continue;
        }

        let active = active.get_or_insert_with(|| active_pools(reclaimer.cluster, reclaimer.pools));
        if let Some(successor) = successor_of(reclaimer.pools, active, &lease.without_extra()) {
            inherited.push((lease.prefix, successor));
        }
    }
    *budget -= scanned;

    for prefix in free {
        reclaimer
            .leases
            .drop_free(prefix, reclaimer.pools, reclaimer.ranges);
    }
    for (prefix, successor) in inherited {
        migrate_lease(&mut reclaimer.lease_writer(), prefix, successor, out);
    }
    reclaimer.pools.continue_sweep(id, next);
}

fn drop_range_records(reclaimer: &mut Reclaimer<'_>, id: PoolId, budget: &mut usize) {
    let unowned = reclaimer.ranges.unowned_blocks(id);
    for block in within_budget(reclaimer.cluster.format, unowned, budget) {
        reclaimer.ranges.forget(block);
    }
}

/// Shrinks a pool's stored extent to its new end once nothing remains past it, after dropping the range records
/// there.
fn shrink_extent(
    reclaimer: &mut Reclaimer<'_>,
    id: PoolId,
    truncated: LogIndex,
    budget: &mut usize,
) {
    let Some(state) = reclaimer.pools.get(&id) else {
        return;
    };
    let last = state.last_offered_index();
    let holds = reclaimer.leases.of_pool(id).past_end > 0
        || (reclaimer
            .ranges
            .is_owned_between(id, last.saturating_add(1), u64::MAX)
            && last < u64::MAX);
    if holds || state.sweep_from.is_some() {
        return;
    }

    // The owner of the range that straddles the end may assign addresses past it until it has seen the change.
    let owner = reclaimer
        .ranges
        .get(&RangeId {
            pool: id,
            index: last,
        })
        .and_then(|range| range.owner());
    let owner = owner.and_then(|epoch| reclaimer.sessions.get(&epoch));
    let unacked = owner.is_some_and(|s| !s.closed && s.acked_index < truncated);
    if unacked && state.reaches_past_offer(last) {
        return;
    }

    let skipped = reclaimer
        .ranges
        .skipped_in(id, last.saturating_add(1)..=u64::MAX);
    let indexes: Vec<u64> = skipped.rev().take(*budget).collect();
    *budget -= indexes.len();

    let Some(state) = reclaimer.pools.get_mut(id) else {
        return;
    };
    for index in indexes {
        reclaimer.ranges.forget(RangeId { pool: id, index });
        state.next_fresh_index = state.next_fresh_index.min(index);
    }

    let has_drawn = has_random_range_past(reclaimer.cluster, reclaimer.ranges, id, last);
    if state.next_fresh_index > last.saturating_add(1) || has_drawn {
        return;
    }

    let network = reclaimer
        .cluster
        .network
        .as_ref()
        .and_then(|n| n.pool(id).zip(n.wire_pool(id)));
    if let Some((pool, wire)) = network {
        state.pool = Arc::new(pool.clone());
        *state.wire = wire.clone();
        state.truncated = None;
    }
}

/// Whether a range past index `last` still has a record. `next_fresh_index` does not cover ranges chosen at random.
fn has_random_range_past(cluster: &Cluster, ranges: &RangeTable, id: PoolId, last: u64) -> bool {
    cluster.format.has_random_ranges()
        && ranges
            .skipped_in(id, 0..=u64::MAX)
            .next_back()
            .is_some_and(|index| index > last)
}

/// Deletes a retired pool without leases, once its range records are gone.
fn forget_pool_if_empty(reclaimer: &mut Reclaimer<'_>, id: PoolId) {
    if reclaimer.ranges.of_pool(id).all() > 0 {
        return;
    }
    reclaimer.pools.remove(id);
    reclaimer.ranges.forget_pool(id);
    reclaimer.leases.forget_pool(id);
    reclaimer.pools.unsettled.remove(&id);
}
