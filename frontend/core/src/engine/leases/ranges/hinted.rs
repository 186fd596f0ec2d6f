//! Requests for specific unowned ranges, because clients hinted at free addresses in them.
//!
//! The addresses may come from another server or from leases that ended long ago. Any client can send hints, and each
//! range granted here is unavailable to the partner, so requests draw on a budget that new leases refill. Whatever
//! the result, a range is not requested again for a while.

use leasehold_proto::time::LocalTime;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum request budget per pool.
const BUDGET: u32 = 64;
const REFILL_PER_LEASE: u32 = 2;
/// Time in which the budget grows by one without new leases.
const REFILL_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum time between requests for the same range.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Specific ranges are not requested in pools with more ranges than this, because the store would have to scan all
/// earlier ones.
const RANGES_MAX: u64 = 4096;

/// The hinted ranges of one pool.
#[derive(Debug)]
pub(super) struct HintedRanges {
    queued: BTreeSet<u64>,
    requested: BTreeMap<u64, LocalTime>,
    /// A batch with requests is in flight.
    is_waiting: bool,
    budget: u32,
    refilled_at: LocalTime,
}

impl Default for HintedRanges {
    fn default() -> Self {
        Self {
            queued: BTreeSet::new(),
            requested: BTreeMap::new(),
            is_waiting: false,
            budget: BUDGET,
            refilled_at: LocalTime::ZERO,
        }
    }
}

impl HintedRanges {
    /// Queues a request for one of a pool's `ranges` ranges. Returns whether it may be granted.
    pub(super) fn request(&mut self, now: LocalTime, range_index: u64, ranges: u64) -> bool {
        self.requested.retain(|_, at| *at + RETRY_AFTER > now);
        if self.queued.contains(&range_index) {
            return true;
        }
        if self.requested.contains_key(&range_index) {
            return self.is_waiting;
        }

        if now >= self.refilled_at + REFILL_INTERVAL {
            self.budget = (self.budget + 1).min(BUDGET);
            self.refilled_at = now;
        }
        if self.budget == 0 || ranges > RANGES_MAX {
            return false;
        }

        self.budget -= 1;
        self.queued.insert(range_index);
        true
    }

    /// Refills the budget after a lease is assigned.
    pub(super) fn on_lease(&mut self) {
        self.budget = (self.budget + REFILL_PER_LEASE).min(BUDGET);
    }

    /// Whether requests are ready to send.
    pub(super) fn is_due(&self) -> bool {
        !self.is_waiting && !self.queued.is_empty()
    }

    /// Takes the ranges to request in the next batch.
    pub(super) fn take_due(&mut self, now: LocalTime) -> BTreeSet<u64> {
        if !self.is_due() {
            return BTreeSet::new();
        }

        self.is_waiting = true;
        let due = std::mem::take(&mut self.queued);
        self.requested
            .extend(due.iter().map(|range_index| (*range_index, now)));
        due
    }

    /// Called when the batch is answered or its response is lost.
    pub(super) fn on_response(&mut self) {
        self.is_waiting = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ungranted_range_is_not_retried_immediately() {
        let mut hinted = HintedRanges::default();
        let at = LocalTime::from_millis;

        assert!(hinted.request(at(0), 7, 256) && hinted.request(at(1), 7, 256));
        assert_eq!(hinted.take_due(at(1)), BTreeSet::from([7]));
        assert!(hinted.request(at(2), 7, 256), "the request is in flight");
        assert!(
            hinted.request(at(2), 8, 256) && hinted.take_due(at(2)).is_empty(),
            "one batch at a time"
        );

        hinted.on_response();
        assert!(!hinted.request(at(3), 7, 256));
        assert_eq!(hinted.take_due(at(3)), BTreeSet::from([8]));
        assert!(hinted.request(at(6000), 7, 256) && !hinted.request(at(6000), 9, 1 << 20));
    }

    #[test]
    fn hints_cannot_claim_whole_pool() {
        let mut hinted = HintedRanges::default();
        let at = LocalTime::from_millis(100_000);

        let requested = (0..4096)
            .filter(|range_index| hinted.request(at, *range_index, 4096))
            .count();
        assert!(requested <= BUDGET as usize + 1, "{requested}");

        hinted.on_lease();
        assert!(
            hinted.request(at, 5000, 4096)
                && hinted.request(at, 5001, 4096)
                && !hinted.request(at, 5002, 4096)
        );
    }
}
