//! Decides how many ranges a session is granted (R1), and handles exhaustion. `selection` picks the ranges.
//!
//! If no range is available, the store asks the partner to return what it can spare, and reports the pool as
//! exhausted after [`RETURN_TIMEOUT`], or immediately if no partner with ranges can be asked. Neither partner
//! therefore keeps spare ranges while the other sends NoAddrsAvail.
//!
//! A partner that returned nothing is not asked again for [`RETURN_BACKOFF`]. Returned ranges go to the session that
//! needed them, and nothing is decided twice in one apply, so ranges cannot bounce between the partners.

use super::closed::{closed_by, closed_in};
use super::on_hold::{grant_during_wait, held_until};
use super::ownership::{emit_range, grant_range, release_reported, reported_ranges};
use super::random::has_random_ranges;
use super::selection::{GRANT_MAX, RangeAllocator, RangeSearch, has_grantable_ranges};
use crate::machine::outcome::{Applied, Audience};
use crate::machine::rules::deadlines::sessions::may_extend;
use crate::machine::tables::{
    Cluster, PoolState, PoolTable, RangeState, RangeTable, RangeUse, SessionTable,
};
use leasehold_model::session::{RangeRecord, RangeRequest, StoreEvent};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId, PoolId, RangeId};
use std::time::Duration;

/// Maximum ranges and records scanned per batch.
const SCAN_MAX: usize = 4096;

/// Minimum interval between return requests for a pool after an unsuccessful one. Also how long returned ranges are
/// kept for the session that needed them.
const RETURN_BACKOFF: Duration = Duration::from_secs(5);

/// How long the partner has to return ranges before the pool is reported as exhausted.
const RETURN_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) fn grant_requested(
    allocator: &mut RangeAllocator<'_>,
    epoch: Epoch,
    requests: &[RangeRequest],
    out: &mut Applied,
) {
    // R6: a session that cannot be extended gets no more ranges.
    if requests.is_empty() || !may_be_extended(allocator, epoch) {
        return;
    }

    // R6: the limit on reserves counts closed ranges, so they wait until a crashed session's are all closed.
    let is_closing = allocator.sessions.iter().any(|(other, session)| {
        session.is_terminated() && !session.closed && allocator.ranges.of_owner(*other).open > 0
    });

    let mut budget = SCAN_MAX;
    for request in requests {
        if request.is_spare && is_closing {
            continue;
        }
        release_if_needed(allocator, request.pool, out);
        grant(allocator, epoch, *request, &mut budget, out);
    }
}

fn may_be_extended(allocator: &RangeAllocator<'_>, epoch: Epoch) -> bool {
    allocator.sessions.get(&epoch).is_some_and(|session| {
        may_extend(
            allocator.cluster,
            allocator.sessions,
            allocator.pools,
            session,
        )
    })
}

/// Frees a pool's ranges that were left to later entries, if it would otherwise seem exhausted.
fn release_if_needed(allocator: &mut RangeAllocator<'_>, pool: PoolId, out: &mut Applied) {
    if allocator
        .pools
        .get(&pool)
        .is_none_or(|state| has_grantable_ranges(allocator.ranges, state))
    {
        return;
    }

    for (epoch, session) in allocator.sessions.iter() {
        let owned = allocator
            .ranges
            .blocks_of(*epoch, Some(RangeId { pool, index: 0 }));
        let reported = Vec::from_iter(reported_ranges(session, owned));
        release_reported(allocator.pools, allocator.ranges, session, &reported, out);
    }
}

fn grant(
    allocator: &mut RangeAllocator<'_>,
    epoch: Epoch,
    request: RangeRequest,
    budget: &mut usize,
    out: &mut Applied,
) {
    let Some(session) = allocator.sessions.get(&epoch) else {
        out.record_violation("the session that requests ranges is missing");
        return;
    };
    let frontend = session.frontend.clone();
    let Some(pool) = allocator.pools.get(&request.pool) else {
        return;
    };

    let refused = pool.retired.is_some()
        || allocator.cluster.draining.contains(&frontend)
        || allocator.cluster.data_loss.holds_pool(&pool.pool);
    if refused || !is_partner(allocator.sessions, pool, &frontend) || request.ranges == 0 {
        return;
    }

    let is_spare = is_for_reserve(allocator.cluster, request);

    // R11: during the wait after a restore, ranges that look free may contain unknown leases.
    if held_until(allocator.cluster, pool).is_some() {
        // The few proven ranges are shared according to demand, so there is no reserve.
        let is_scarce = has_only_proven_ranges(allocator.cluster, pool);
        if is_scarce && (is_spare || is_kept_for_another(allocator, pool, epoch)) {
            return;
        }
        if !grant_during_wait(allocator, epoch, &frontend, request, budget, out) && is_scarce {
            request_return(allocator, epoch, &frontend, request, out);
        }
        return;
    }

    if is_kept_for_another(allocator, pool, epoch) {
        // The pool has no range now, so there is nothing to keep for the other session.
        if !is_spare && !has_grantable_ranges(allocator.ranges, pool) {
            request_return(allocator, epoch, &frontend, request, out);
        }
        return;
    }

    // R6: a crash loop must not close the whole pool through its reserves. The store must check
    // this too, because frontends do not see closed ranges of former pools.
    if is_spare {
        let closed = closed_in(allocator.cluster, allocator.pools, allocator.ranges, pool)
            .fold(0, |all, (_, count)| count.saturating_add(all));
        if limits_grants(allocator.cluster, pool, closed) {
            return;
        }
    }

    let remaining_share = remaining_share(allocator, request.pool, epoch, &frontend);
    if let Some(requested) = requested_range(allocator.cluster, request) {
        if remaining_share > 0
            && !has_random_ranges(allocator.cluster, pool)
            && let Some(is_untouched) = allocator.pick_specific(requested, budget)
        {
            grant_range(allocator, requested, epoch, &frontend, is_untouched, out);
        }
        return;
    }

    let limit = u64::from(request.ranges.min(GRANT_MAX)).min(remaining_share);
    let mut granted = 0;
    while granted < limit {
        match allocator.pick_range(request.pool, budget) {
            RangeSearch::Found {
                index,
                is_untouched,
            } => {
                let range = RangeId {
                    pool: request.pool,
                    index,
                };
                grant_range(allocator, range, epoch, &frontend, is_untouched, out);
                granted += 1;

                if is_untouched
                    && let Some(more) = allocator.pick_following(range, limit - granted, budget)
                {
                    grant_range(allocator, more, epoch, &frontend, true, out);
                    granted += more.count();
                }
            }
            RangeSearch::NotFound if granted == 0 && !is_spare => {
                return request_return(allocator, epoch, &frontend, request, out);
            }
            RangeSearch::NotFound | RangeSearch::OutOfBudget => break,
        }
    }

    if granted > 0 {
        finish_return_request(allocator, request.pool, epoch);
    }
}

/// Whether a session wants the ranges only as a reserve.
fn is_for_reserve(cluster: &Cluster, request: RangeRequest) -> bool {
    request.is_spare && cluster.format.has_range_choices()
}

/// The specific range that a session wants, if any.
fn requested_range(cluster: &Cluster, request: RangeRequest) -> Option<RangeId> {
    let index = request.index?;
    cluster.format.has_range_choices().then_some(RangeId {
        pool: request.pool,
        index,
    })
}

/// Whether a waiting pool can grant only the ranges that a handover has proved free.
fn has_only_proven_ranges(cluster: &Cluster, pool: &PoolState) -> bool {
    cluster.format.uses_survivors() && pool.ahead_next == 0
}

/// Ends the return request that was made for a session, which has now been granted ranges.
fn finish_return_request(allocator: &mut RangeAllocator<'_>, id: PoolId, epoch: Epoch) {
    let Some(pool) = allocator.pools.get(&id) else {
        return;
    };
    if pool.return_requested_for != epoch {
        return;
    }

    // The partner returned ranges and may have more, so reset the backoff.
    let requested_at = if allocator.cluster.format.returns_follow_demand() {
        ClusterTime::ZERO
    } else {
        pool.return_requested_at
    };
    allocator.pools.clear_return_request(id, requested_at);
}

/// Grants a fresh range for new clients to the owner of one that no longer allows adoption (R7). The owner stops
/// assigning from the old range, so to avoid exhaustion, replacements are drawn at random or come from the lower
/// half of a large pool.
pub(crate) fn replace_range(allocator: &mut RangeAllocator<'_>, range: RangeId, out: &mut Applied) {
    let (Some(state), Some(pool)) = (
        allocator.ranges.get(&range).copied(),
        allocator.pools.get(&range.pool),
    ) else {
        return;
    };
    let RangeState {
        used: RangeUse::Granted(owner),
        replaced: false,
        ..
    } = state
    else {
        return;
    };
    let Some(session) = allocator.sessions.get(&owner) else {
        return;
    };

    let frontend = session.frontend.clone();
    let half = pool.last_offered_index() / 2;
    let has_plenty =
        pool.pool.is_large() && pool.retired.is_none() && pool.next_fresh_index <= half;
    if !has_plenty || held_until(allocator.cluster, pool).is_some() {
        return;
    }

    let is_serving = is_partner(allocator.sessions, pool, &frontend)
        && !allocator.cluster.draining.contains(&frontend)
        && may_be_extended(allocator, owner);
    if !is_serving {
        return;
    }

    let mut budget = SCAN_MAX;
    let search = if has_random_ranges(allocator.cluster, pool) {
        allocator.pick_random(pool, &mut budget)
    } else {
        allocator.pick_fresh(range.pool, half, &mut budget)
    };
    let RangeSearch::Found {
        index,
        is_untouched,
    } = search
    else {
        return;
    };
    let replacement = RangeId {
        pool: range.pool,
        index,
    };
    grant_range(allocator, replacement, owner, &frontend, is_untouched, out);

    allocator.ranges.set(
        range,
        RangeState {
            replaced: true,
            ..state
        },
    );
    let record = RangeRecord {
        ranges: range.into(),
        owner,
        frontend: Some(frontend),
        closed: false,
        fresh: false,
        replaced: true,
    };
    emit_range(allocator.pools, record, out);
}

/// Whether a frontend is a partner in a pool's relationship, and has not been removed from it.
fn is_partner(sessions: &SessionTable, pool: &PoolState, frontend: &FrontendId) -> bool {
    sessions
        .relationships
        .get(&pool.pool.relationship)
        .is_some_and(|m| m.frontends.get(frontend) == Some(&None))
}

/// R6: whether this many closed ranges limit further grants. A few do not, such as the working set
/// that a power cut closes.
fn limits_grants(cluster: &Cluster, pool: &PoolState, closed: u64) -> bool {
    if cluster.format.has_journals() {
        pool.pool.geometry.is_largely_closed(closed)
    } else {
        closed > 0
    }
}

/// R6: how many more ranges a crash-looping frontend may be granted.
///
/// While its earlier sessions have closed many ranges, half of the pool is kept for its partner. If a single crash
/// closed more than that, it still gets a quarter of the remainder so that it can serve new clients. Reaching the
/// limit is not reported as exhaustion, because the partner serves those clients. A frontend without a partner
/// has no limit.
fn remaining_share(
    allocator: &RangeAllocator<'_>,
    pool: PoolId,
    epoch: Epoch,
    frontend: &FrontendId,
) -> u64 {
    let Some(state) = allocator.pools.get(&pool) else {
        return 0;
    };

    let closed = closed_by(
        allocator.cluster,
        allocator.sessions,
        allocator.pools,
        allocator.ranges,
        state,
        frontend,
    );
    if !limits_grants(allocator.cluster, state, closed.total)
        || partner_of(allocator.cluster, state, frontend).is_none()
    {
        return u64::MAX;
    }

    let limit = share_limit(allocator.cluster, state, closed.largest_crash);
    let left = limit.saturating_sub(closed.total);
    let open = count_open_ranges(allocator.pools, allocator.ranges, pool, epoch, left);
    left.saturating_sub(open)
}

/// How many ranges a crash-looping frontend may have, open and closed ones together.
fn share_limit(cluster: &Cluster, pool: &PoolState, largest_crash: u64) -> u64 {
    let half = pool.last_offered_index().div_ceil(2);
    if !cluster.format.has_range_choices() {
        return half;
    }

    let all = pool.last_offered_index().saturating_add(1);
    let rest = all.saturating_sub(largest_crash);
    half.max(largest_crash.saturating_add(rest / 4))
}

/// Counts a session's open ranges, stopping at `up_to`.
fn count_open_ranges(
    pools: &PoolTable,
    ranges: &RangeTable,
    pool: PoolId,
    epoch: Epoch,
    up_to: u64,
) -> u64 {
    let last = pools.get(&pool).map_or(0, PoolState::last_offered_index);
    let is_open = |range: &RangeId| {
        ranges
            .get(range)
            .is_some_and(|state| matches!(state.used, RangeUse::Granted(_)))
    };
    let open = ranges
        .owned_from(epoch, Some(RangeId { pool, index: 0 }))
        .take_while(|range| range.index <= last)
        .filter(is_open)
        .take(usize::try_from(up_to).unwrap_or(usize::MAX));
    u64::try_from(open.count()).unwrap_or(u64::MAX)
}

fn partner_of<'a>(
    cluster: &'a Cluster,
    pool: &PoolState,
    frontend: &FrontendId,
) -> Option<&'a FrontendId> {
    cluster
        .network
        .as_ref()?
        .relationship(pool.pool.relationship)?
        .partner_of(frontend)
}

/// Whether returned ranges are being kept for another session that requested them first. Stops a session from
/// regaining what it just returned.
fn is_kept_for_another(allocator: &RangeAllocator<'_>, pool: &PoolState, epoch: Epoch) -> bool {
    let elapsed = allocator
        .cluster
        .time
        .saturating_since(pool.return_requested_at);
    pool.return_requested_for != epoch
        && elapsed < RETURN_BACKOFF
        && may_be_extended(allocator, pool.return_requested_for)
}

/// Called when no range is left. Asks the partner to return ranges, or reports the pool as exhausted.
fn request_return(
    allocator: &mut RangeAllocator<'_>,
    epoch: Epoch,
    frontend: &FrontendId,
    request: RangeRequest,
    out: &mut Applied,
) {
    let Some((partner, partner_ranges)) = partner_with_ranges(allocator, request.pool, frontend)
    else {
        return report_exhausted(allocator, epoch, request.pool, out);
    };
    let Some(pool) = allocator.pools.get(&request.pool) else {
        return;
    };

    let elapsed = allocator
        .cluster
        .time
        .saturating_since(pool.return_requested_at);
    let was_requested = pool.return_requested_at != ClusterTime::ZERO;
    if was_requested && (RETURN_TIMEOUT..RETURN_BACKOFF).contains(&elapsed) {
        // The partner has had time to answer the last request, and is not asked again yet.
        return report_exhausted(allocator, epoch, request.pool, out);
    }

    // A pending request is not repeated. But a session that was asked to return ranges and requests
    // some instead has none to spare, while its partner may.
    let is_pending = was_requested && elapsed < RETURN_TIMEOUT;
    let follows_demand = allocator.cluster.format.returns_follow_demand();
    let is_target = follows_demand && ![epoch, Epoch::NONE].contains(&pool.return_requested_for);
    if is_pending && !is_target {
        return;
    }
    let requested_at = if is_pending {
        pool.return_requested_at
    } else {
        allocator.cluster.time
    };

    // The partner knows how many it can spare. Its reserve may be all that is free.
    let ranges = if follows_demand {
        request.ranges.max(1)
    } else {
        let own = count_open_ranges(
            allocator.pools,
            allocator.ranges,
            request.pool,
            epoch,
            partner_ranges,
        );
        let even = u32::try_from((partner_ranges - own).div_ceil(2).max(1)).unwrap_or(u32::MAX);
        request.ranges.min(even)
    };

    out.emit(
        Audience::Session(partner),
        StoreEvent::ReturnRanges {
            pool: request.pool,
            ranges,
        },
    );
    allocator
        .pools
        .record_return_request(request.pool, epoch, requested_at);
}

fn report_exhausted(allocator: &RangeAllocator<'_>, epoch: Epoch, pool: PoolId, out: &mut Applied) {
    // A pool on hold is not full, and may open at any moment.
    let state = allocator.pools.get(&pool);
    if state.is_some_and(|state| held_until(allocator.cluster, state).is_some()) {
        return;
    }

    out.emit(
        Audience::Session(epoch),
        StoreEvent::PoolExhausted {
            pool,
            exhausted: true,
        },
    );
}

/// The partner's session and its number of open ranges (capped), or `None` if it cannot be asked or has none.
fn partner_with_ranges(
    allocator: &RangeAllocator<'_>,
    id: PoolId,
    frontend: &FrontendId,
) -> Option<(Epoch, u64)> {
    let partner = partner_of(allocator.cluster, allocator.pools.get(&id)?, frontend)?;
    let epoch = allocator.sessions.current(partner)?;
    if !may_be_extended(allocator, epoch) {
        return None;
    }

    let ranges = count_open_ranges(
        allocator.pools,
        allocator.ranges,
        id,
        epoch,
        2 * u64::from(GRANT_MAX),
    );
    (ranges > 0).then_some((epoch, ranges))
}
