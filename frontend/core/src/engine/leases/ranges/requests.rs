//! Collects the pools' range requests into batches.
//!
//! A site with thousands of pools needs a hundred thousand ranges at once. They are requested a bounded number at a
//! time, so that no log entry holds up the store, and a pool with a waiting client overtakes the others. A pool is
//! examined only when its demand may have changed.

use super::demand::Urgency;
use super::{POOLS_PER_STEP, RANGES_PER_BATCH, Ranges};
use leasehold_model::session::RangeRequest;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{PoolId, UpdateSeq};

impl Ranges {
    /// Whether any pool needs ranges now. `in_flight` is the number of ranges that unanswered batches request.
    pub(in crate::engine::leases) fn wants_ranges(
        &mut self,
        now: LocalTime,
        in_flight: usize,
    ) -> bool {
        self.check_demand(now);
        self.due
            .first()
            .is_some_and(|urgency| urgency <= lowest_admitted(in_flight))
    }

    /// Builds the range requests for a batch, the most urgent first.
    pub(in crate::engine::leases) fn requests(
        &mut self,
        now: LocalTime,
        batch: UpdateSeq,
        in_flight: usize,
    ) -> Vec<RangeRequest> {
        self.check_demand(now);

        let mut requests = Vec::new();
        let mut requested = 0;
        while requested < RANGES_PER_BATCH
            && let Some(id) = self.due.pop_up_to(lowest_admitted(in_flight))
        {
            let Some(pool) = self.pools.get_mut(&id) else {
                continue;
            };

            for range_index in pool.demand.hinted.get_mut().take_due(now) {
                requests.push(RangeRequest {
                    index: Some(range_index),
                    ..RangeRequest::new(id, 1)
                });
                requested += 1;
            }

            let stock = pool.stock();
            if let Some(ranges) = pool.demand.due(now, stock) {
                pool.demand.on_request(batch);
                requests.push(RangeRequest::new(id, ranges));
                requested += ranges as usize;
            } else if let Some(ranges) = pool.demand.due_for_reserve(now, stock) {
                pool.demand.reserve.on_request();
                requests.push(RangeRequest {
                    is_spare: true,
                    ..RangeRequest::new(id, ranges)
                });
                requested += ranges as usize;
            }
        }
        requests
    }

    /// The earliest retry time among pools that need ranges. Those that only wait for room are sent after a response.
    pub(in crate::engine::leases) fn next_retry(&self) -> Option<LocalTime> {
        // A check of all pools that has started continues at once.
        if self.check_from > Some(PoolId(0)) {
            return Some(LocalTime::ZERO);
        }
        self.retries.first()
    }

    /// Queues each pool whose demand may have changed, for now or for its retry time.
    fn check_demand(&mut self, now: LocalTime) {
        let to_check = self.to_check.get_mut();
        while let Some(id) = self.retries.pop_up_to(now) {
            to_check.insert(id);
        }

        if let Some(from) = self.check_from {
            let mut later = self.pools.range(from..).map(|(id, _)| *id);
            to_check.extend(later.by_ref().take(POOLS_PER_STEP));
            self.check_from = later.next();
        }

        while let Some(id) = self.to_check.get_mut().pop_first() {
            self.refresh_supply(id);
            let pool = self.pools.get(&id);
            let urgency = pool.and_then(|pool| pool.demand.urgency(now, pool.stock()));
            let retry_at = match pool {
                Some(pool) if urgency.is_none() => pool.demand.retry_at(now, pool.stock()),
                _ => None,
            };
            self.due.set(id, urgency);
            self.retries.set(id, retry_at);
        }
    }
}

/// Once a batch's worth of ranges is in flight, only waiting clients justify more.
fn lowest_admitted(in_flight: usize) -> Urgency {
    if in_flight < RANGES_PER_BATCH {
        Urgency::Reserve
    } else {
        Urgency::ClientWaiting
    }
}
