//! Range ownership changes: granting (R1), freeing and closing (R6). Each is sent to the relationship's sessions.

use super::granted_before::{was_granted_before, was_pool_granted_before};
use super::selection::RangeAllocator;
use crate::machine::format::Format;
use crate::machine::outcome::{Applied, Audience, Event};
use crate::machine::tables::{PoolTable, RangeState, RangeTable, RangeUse, Session};
use leasehold_model::range_block::RangeBlock;
use leasehold_model::session::{RangeRecord, StoreEvent};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::{Epoch, FrontendId, RangeId};

pub(crate) fn emit_range(pools: &PoolTable, record: RangeRecord, out: &mut Applied) {
    // R1: only consecutive events are merged, so that no change overtakes another.
    if let Some(Event {
        event: StoreEvent::Range(last),
        ..
    }) = out.events.last_mut()
        && last.append(&record)
    {
        return;
    }

    let Some(pool) = pools.get(&record.ranges.pool()) else {
        out.record_violation("a changed range has no pool");
        return;
    };
    out.emit(
        Audience::Relationship(pool.pool.relationship),
        StoreEvent::Range(record),
    );
}

/// The first ranges, as far as an entry's `budget` for changes reaches.
pub(crate) fn within_budget(
    format: Format,
    mut blocks: impl Iterator<Item = RangeBlock>,
    budget: &mut usize,
) -> Vec<RangeBlock> {
    let mut taken = Vec::new();
    while *budget > 0
        && let Some(block) = blocks.next()
    {
        if format.has_range_blocks() {
            *budget -= 1;
            taken.push(block);
        } else if let Some(part) = block.take(*budget as u64) {
            *budget -= part.iter().count();
            taken.push(part);
        }
    }
    taken
}

/// R1: grants ranges to `owner`, which must be its frontend's current session.
pub(super) fn grant_range(
    allocator: &mut RangeAllocator<'_>,
    ranges: impl Into<RangeBlock>,
    owner: Epoch,
    frontend: &FrontendId,
    fresh: bool,
    out: &mut Applied,
) {
    let ranges = ranges.into();
    for (part, unclean) in divide_by_unclean(allocator.pools, allocator.ranges, ranges) {
        let state = RangeState {
            used: RangeUse::Granted(owner),
            unclean,
            replaced: false,
            reopened: false,
        };
        allocator.ranges.set(part, state);
    }

    let record = RangeRecord {
        ranges,
        owner,
        frontend: Some(frontend.clone()),
        closed: false,
        fresh,
        replaced: false,
    };
    emit_range(allocator.pools, record, out);
}

/// R7: divides ranges that are about to be granted by whether a client may have held an address there without a
/// record. If so, adoption must be forbidden.
fn divide_by_unclean(
    pools: &PoolTable,
    ranges: &RangeTable,
    block: RangeBlock,
) -> Vec<(RangeBlock, bool)> {
    let unclean_below = pools
        .get(&block.pool())
        .map_or(0, |pool| pool.unclean_below);
    let is_marked = |range: RangeId| match ranges.get(&range) {
        Some(state) => state.unclean || (state.used == RangeUse::Skipped && !state.reopened),
        None => range.index < unclean_below,
    };

    // An earlier generation of the pool, or this one before a truncation, may have made unrecorded
    // promises there.
    let is_pool_reused = was_pool_granted_before(pools, ranges, block.pool());
    let is_reused = |range| is_pool_reused && was_granted_before(pools, ranges, range);

    block
        .partition(|range| is_reused(range) || is_marked(range))
        .collect()
}

/// Frees returned ranges immediately, since their owner has reported all its leases in them.
pub(crate) fn free_returned(
    pools: &PoolTable,
    ranges: &mut RangeTable,
    epoch: Epoch,
    returned: &[RangeId],
    out: &mut Applied,
) {
    for range in returned {
        if ranges
            .get(range)
            .is_some_and(|r| r.used == RangeUse::Granted(epoch))
        {
            free_ranges(pools, ranges, (*range).into(), Reported::All, out);
        }
    }
}

/// Those of a session's ranges in which it has reported every lease. These are all its ranges after a clean stop, and
/// those outside its working set after a power cut (R12).
pub(crate) fn reported_ranges(
    session: &Session,
    owned: impl Iterator<Item = RangeBlock>,
) -> impl Iterator<Item = RangeBlock> {
    let is_complete = has_reported_everything(session);
    let in_use = if is_complete {
        None
    } else {
        session.working_set.as_ref()
    };

    let owned = (is_complete || in_use.is_some()).then_some(owned);
    owned
        .into_iter()
        .flatten()
        .filter_map(move |block| match in_use {
            Some(set) => block.filter(|range| !set.contains(&range)),
            None => Some(block),
        })
}

/// Frees some of a session's [`reported_ranges`].
pub(crate) fn release_reported(
    pools: &PoolTable,
    ranges: &mut RangeTable,
    session: &Session,
    reported: &[RangeBlock],
    out: &mut Applied,
) {
    for block in reported {
        free_ranges(pools, ranges, *block, Reported::All, out);
        if !has_reported_everything(session) {
            ranges.mark_reopened(*block);
        }
    }
}

/// True after a clean stop. A superseded session may still have unreported leases (R6).
fn has_reported_everything(session: &Session) -> bool {
    session.closed || (is_off(Mechanism::ClosedRanges) && session.superseded_by.is_some())
}

/// Which of its leases in a range the owner has reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reported {
    All,
    /// Some may be missing, so the range no longer allows adoption (R7).
    PerhapsNotAll,
}

/// Removes the owners of ranges.
pub(crate) fn free_ranges(
    pools: &PoolTable,
    ranges: &mut RangeTable,
    block: RangeBlock,
    reported: Reported,
    out: &mut Applied,
) {
    let states = ranges.states(block);
    let (Some(pool), true) = (pools.get(&block.pool()), covers(&states, block)) else {
        out.record_violation("a range to free, or its pool, is missing");
        return;
    };

    for (same, state) in states {
        // Skipped ranges are granted last.
        let is_skipped = |range: RangeId| {
            state.replaced || pool.retired.is_some() || pool.reaches_past_offer(range.index)
        };
        for (part, is_skipped) in same.partition(is_skipped) {
            let freed = RangeState {
                used: if is_skipped {
                    RangeUse::Skipped
                } else {
                    RangeUse::Free
                },
                unclean: state.unclean || reported == Reported::PerhapsNotAll,
                replaced: false,
                reopened: false,
            };
            ranges.set(part, freed);
        }
    }

    let record = RangeRecord {
        ranges: block,
        owner: Epoch::NONE,
        frontend: None,
        closed: false,
        fresh: false,
        replaced: false,
    };
    emit_range(pools, record, out);
}

/// Closes ranges, or gives closed ones back to the same owner. `session` is that of `owner`, which owns them.
///
/// R6: a range is closed when its owner is superseded or declared down, because it may hold leases that were never
/// reported. Nobody assigns new leases there until they have all run out, but clients may renew theirs. The owner gets
/// it back if it turns out to be still running.
pub(crate) fn set_closed(
    pools: &PoolTable,
    ranges: &mut RangeTable,
    owner: Epoch,
    session: &Session,
    block: RangeBlock,
    closed: bool,
    out: &mut Applied,
) {
    let states = ranges.states(block);
    if !covers(&states, block) {
        out.record_violation("a range to close or reopen is missing");
        return;
    }

    let used = if closed {
        RangeUse::Closed(owner)
    } else {
        RangeUse::Granted(owner)
    };
    for (part, state) in states {
        ranges.set(part, RangeState { used, ..state });

        emit_range(
            pools,
            closure_record(part, state, owner, session, closed),
            out,
        );
    }
}

/// Tells frontends that ranges of a session are closed, or open again.
pub(crate) fn closure_record(
    ranges: RangeBlock,
    state: RangeState,
    owner: Epoch,
    session: &Session,
    closed: bool,
) -> RangeRecord {
    RangeRecord {
        ranges,
        owner,
        frontend: Some(session.frontend.clone()),
        closed,
        // Only a range's first grant is fresh, which tells the frontend that it holds no leases.
        fresh: false,
        replaced: state.replaced,
    }
}

fn covers(states: &[(RangeBlock, RangeState)], block: RangeBlock) -> bool {
    states.iter().map(|(part, _)| part.count()).sum::<u64>() == block.count()
}
