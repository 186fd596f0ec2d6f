//! Returns ranges to the store when the partner has run out, they are idle, or this frontend is draining.
//!
//! A range can be returned once nothing in it is dirty or in flight (FO-606) and all its leases are known. It may
//! contain leases: ownership matters only for new ones, and the partner sees all leases before it sees the grant.
//! Once a return is in a batch, nothing is assigned from the range until that batch is answered, regardless of the
//! store's records.

use super::pool::{PoolRanges, ReturnRequest};
use super::{RANGES_PER_BATCH, Ranges};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Epoch, PoolId, RangeId};
use std::collections::BTreeSet;
use std::time::Duration;

/// An unmet return request expires after this time. The store repeats it if necessary.
const REQUEST_TTL: Duration = Duration::from_secs(30);
/// Interval between checks for ranges to return.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum idle ranges returned per pool in one step.
const IDLE_STEP: usize = 64;
/// Pools searched for idle ranges in one check.
const POOLS_PER_CHECK: usize = 256;

/// A range without pending updates.
struct Spare {
    range_index: u64,
    free: u64,
    is_empty: bool,
    /// A client may be about to request a lease in it.
    has_offer: bool,
}

impl PoolRanges {
    /// Usable ranges without pending updates, emptiest first. Those with offers come last.
    fn spares(&self, now: LocalTime, id: PoolId, busy: &BTreeSet<RangeId>) -> Vec<Spare> {
        let mut spares: Vec<Spare> = self
            .usable()
            .filter(|(range_index, _)| {
                !busy.contains(&RangeId {
                    pool: id,
                    index: *range_index,
                })
            })
            .map(|(range_index, range)| Spare {
                range_index,
                free: range.free(),
                is_empty: range.is_empty(),
                has_offer: range.has_offer(now),
            })
            .filter(|spare| spare.free > 0)
            .collect();

        spares
            .sort_by_key(|s| std::cmp::Reverse((!s.has_offer, s.is_empty, s.free, s.range_index)));
        spares
    }

    /// Chooses ranges with half of the free slots for the partner. If only one range has free slots, it is returned
    /// whole, so that a pool of one address goes to whichever partner has a client (FO-211).
    fn for_partner(&self, now: LocalTime, request: ReturnRequest, spares: &[Spare]) -> Vec<u64> {
        let is_last = self
            .usable()
            .filter(|(_, range)| range.free() > 0)
            .nth(1)
            .is_none();
        if is_last {
            return match spares.first() {
                Some(last) if !self.demand.keeps_last(now) => vec![last.range_index],
                _ => Vec::new(),
            };
        }

        let keep = self.free() / 2;
        let mut left = self.free();
        let mut returned = Vec::new();
        for spare in spares {
            if returned.len() < request.ranges as usize && left.saturating_sub(spare.free) >= keep {
                left -= spare.free;
                returned.push(spare.range_index);
            }
        }
        returned
    }
}

impl Ranges {
    /// Records the store's request to return ranges for the partner.
    pub(in crate::engine::leases) fn request_return(
        &mut self,
        now: LocalTime,
        id: PoolId,
        ranges: u32,
    ) {
        if let Some(pool) = self.pool_mut(id) {
            pool.return_request = (ranges > 0).then_some(ReturnRequest {
                ranges,
                until: now + REQUEST_TTL,
            });
            self.asked_to_return.insert(id);
            self.next_return_check = LocalTime::ZERO;
        }
    }

    /// The pools that were asked to return ranges, and those of the next few that have idle ones.
    pub(in crate::engine::leases) fn pools_with_returns(
        &mut self,
        now: LocalTime,
    ) -> BTreeSet<PoolId> {
        self.asked_to_return.retain(|id| {
            let request = self.pools.get(id).and_then(|pool| pool.return_request);
            request.is_some_and(|request| now < request.until)
        });

        // Each check continues where the last one stopped, so that its cost does not grow with the
        // number of pools.
        let mut later = self.pools.range(self.idle_cursor..).map(|(id, _)| *id);
        let visited: Vec<PoolId> = later.by_ref().take(POOLS_PER_CHECK).collect();
        self.idle_cursor = later.next().unwrap_or(PoolId(0));

        let mut found = self.asked_to_return.clone();
        for id in visited {
            self.refresh_supply(id);
            if let Some(pool) = self.pool(id)
                && pool.demand.idle(now, pool.stock()) > 0
            {
                found.insert(id);
            }
        }
        found
    }

    /// Chooses ranges for the partner, and idle ranges.
    pub(in crate::engine::leases) fn choose_returns(
        &mut self,
        now: LocalTime,
        pools: BTreeSet<PoolId>,
        busy: &BTreeSet<RangeId>,
    ) -> Vec<RangeId> {
        let mut chosen = Vec::new();
        for id in pools {
            if chosen.len() >= RANGES_PER_BATCH {
                break;
            }
            self.refresh_supply(id);
            let Some(pool) = self.pools.get_mut(&id) else {
                continue;
            };

            let request = pool.return_request.filter(|request| now < request.until);
            let idle = pool.demand.idle(now, pool.stock());
            let spares = pool.spares(now, id, busy);
            let indexes = match request {
                Some(request) => pool.for_partner(now, request, &spares),
                None => idle_ranges(&spares, idle),
            };

            match request {
                Some(_) if indexes.is_empty() => {}
                Some(_) => {
                    pool.return_request = None;
                    pool.demand.pause();
                }
                None => {
                    let has_offers = spares.iter().any(|spare| spare.has_offer);
                    pool.demand
                        .schedule_idle_check(now, !indexes.is_empty(), has_offers);
                }
            }

            chosen.extend(indexes.into_iter().map(|range_index| RangeId {
                pool: id,
                index: range_index,
            }));
        }
        chosen
    }

    /// A batch's worth of the session's ranges without pending updates. Updates cannot be attributed to a range whose
    /// pool is not configured or that lies past the end of its pool, so such a range qualifies only if nothing at all
    /// is pending.
    pub(in crate::engine::leases) fn synced_ranges(
        &self,
        me: Epoch,
        busy: &BTreeSet<RangeId>,
        all_synced: bool,
    ) -> Vec<RangeId> {
        let is_configured = |range: &RangeId| {
            self.pool(range.pool)
                .is_some_and(|p| p.geometry.slots_of(range.index).is_some())
        };
        let is_synced =
            |range: &RangeId| !busy.contains(range) && (all_synced || is_configured(range));
        self.owned_by(me)
            .filter(is_synced)
            .take(RANGES_PER_BATCH)
            .collect()
    }

    /// Returns whether to look for ranges to return now, and if so schedules the next check.
    pub(in crate::engine::leases) fn take_return_check(&mut self, now: LocalTime) -> bool {
        if now < self.next_return_check {
            return false;
        }
        self.next_return_check = now + CHECK_INTERVAL;
        true
    }

    /// Makes returns and requests due immediately.
    pub(in crate::engine::leases) fn on_draining_changed(&mut self) {
        self.next_return_check = LocalTime::ZERO;
        for pool in self.pools.values_mut() {
            pool.demand.resume();
        }
        self.check_all();
    }
}

/// Idle ranges that are entirely free and have no open offer. Together they have at most `above` slots, so that the
/// free slots stay above the high-water mark.
fn idle_ranges(spares: &[Spare], mut above: u64) -> Vec<u64> {
    let mut indexes = Vec::new();
    for spare in spares
        .iter()
        .filter(|spare| spare.is_empty && !spare.has_offer)
    {
        if indexes.len() < IDLE_STEP && spare.free <= above {
            above -= spare.free;
            indexes.push(spare.range_index);
        }
    }
    indexes
}
