//! Range ownership changes: granting (R1), freeing and closing (R6). Each is sent to the relationship's sessions.

use super::granted_before::was_granted_before;
use super::selection::RangeAllocator;
use crate::machine::outcome::{Applied, Audience};
use crate::machine::tables::{PoolTable, RangeState, RangeTable, RangeUse, Session};
use leasehold_model::session::{RangeRecord, StoreEvent};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::{Epoch, FrontendId, PoolId, RangeId};

pub(crate) fn emit_range(pools: &PoolTable, record: RangeRecord, out: &mut Applied) {
    let Some(pool) = pools.get(&record.range.pool) else {
        out.record_violation("a changed range has no pool");
        return;
    };
    out.emit(
        Audience::Relationship(pool.pool.relationship),
        StoreEvent::Range(record),
    );
}

/// R1: grants a range to `owner`, which must be its frontend's current session.
pub(super) fn grant_range(
    allocator: &mut RangeAllocator<'_>,
    range: RangeId,
    owner: Epoch,
    frontend: &FrontendId,
    fresh: bool,
    out: &mut Applied,
) {
    let unclean = is_unclean(allocator.pools, allocator.ranges, range);
    allocator.ranges.set(
        range,
        RangeState {
            used: RangeUse::Granted(owner),
            unclean,
            replaced: false,
            reopened: false,
        },
    );

    let record = RangeRecord {
        range,
        owner,
        frontend: Some(frontend.clone()),
        closed: false,
        fresh,
        replaced: false,
    };
    emit_range(allocator.pools, record, out);
}

/// R7: whether a client may have held an address without a record in a range that is about to be
/// granted. If so, adoption must be forbidden there.
fn is_unclean(pools: &PoolTable, ranges: &RangeTable, range: RangeId) -> bool {
    // An earlier generation of the pool, or this one before a truncation, may have made unrecorded
    // promises there.
    if was_granted_before(pools, ranges, range) {
        return true;
    }

    match ranges.get(&range) {
        Some(state) => state.unclean || (state.used == RangeUse::Skipped && !state.reopened),
        None => pools
            .get(&range.pool)
            .is_some_and(|pool| range.index < pool.unclean_below),
    }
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
            free_range(pools, ranges, *range, Reported::All, out);
        }
    }
}

/// Frees up to `limit` of a session's ranges in which it has reported every lease, and returns how many. These are all
/// its ranges after a clean stop, and those outside its working set after a power cut (R12).
pub(crate) fn release_ranges_of(
    pools: &PoolTable,
    ranges: &mut RangeTable,
    epoch: Epoch,
    session: &Session,
    pool: Option<PoolId>,
    limit: usize,
    out: &mut Applied,
) -> usize {
    let in_use = match &session.working_set {
        _ if has_reported_everything(session) => None,
        Some(set) => Some(set),
        None => return 0,
    };

    let owned = ranges.owned_from(epoch, pool.map(|pool| RangeId { pool, index: 0 }));
    let unused: Vec<RangeId> = owned
        .filter(|range| in_use.is_none_or(|set| !set.contains(range)))
        .take(limit)
        .collect();

    for range in &unused {
        free_range(pools, ranges, *range, Reported::All, out);
        if in_use.is_some() {
            ranges.mark_reopened(*range);
        }
    }
    unused.len()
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

/// Removes a range's owner.
pub(crate) fn free_range(
    pools: &PoolTable,
    ranges: &mut RangeTable,
    range: RangeId,
    reported: Reported,
    out: &mut Applied,
) {
    let (Some(state), Some(pool)) = (ranges.get(&range).copied(), pools.get(&range.pool)) else {
        out.record_violation("the range to free, or its pool, is missing");
        return;
    };

    let is_withdrawn = pool.retired.is_some() || pool.reaches_past_offer(range.index);
    // Skipped ranges are granted last.
    let used = if is_withdrawn || state.replaced {
        RangeUse::Skipped
    } else {
        RangeUse::Free
    };
    ranges.set(
        range,
        RangeState {
            used,
            unclean: state.unclean || reported == Reported::PerhapsNotAll,
            replaced: false,
            reopened: false,
        },
    );

    let record = RangeRecord {
        range,
        owner: Epoch::NONE,
        frontend: None,
        closed: false,
        fresh: false,
        replaced: false,
    };
    emit_range(pools, record, out);
}

/// Closes a range, or gives a closed one back to the same owner. `session` is that of `owner`, which owns the range.
///
/// R6: a range is closed when its owner is superseded or declared down, because it may hold leases that were never
/// reported. Nobody assigns new leases there until they have all run out, but clients may renew theirs. The owner gets
/// it back if it turns out to be still running.
pub(crate) fn set_closed(
    pools: &PoolTable,
    ranges: &mut RangeTable,
    owner: Epoch,
    session: &Session,
    range: RangeId,
    closed: bool,
    out: &mut Applied,
) {
    let Some(state) = ranges.get(&range).copied() else {
        out.record_violation("the range to close or reopen is missing");
        return;
    };

    let used = if closed {
        RangeUse::Closed(owner)
    } else {
        RangeUse::Granted(owner)
    };
    ranges.set(range, RangeState { used, ..state });

    let record = RangeRecord {
        range,
        owner,
        frontend: Some(session.frontend.clone()),
        closed,
        // Only a range's first grant is fresh, which tells the frontend that it holds no leases.
        fresh: false,
        replaced: state.replaced,
    };
    emit_range(pools, record, out);
}
