//! Ranges that are asked for by number, because clients name free addresses in them.
//!
//! These ranges have no owner. Another service may have given the addresses, or the clients had them long ago. Anybody
//! can name addresses, and each range that is granted here is lost to the partner. So there is a budget: each requested
//! range lowers it, and each new lease raises it.
//!
//! Does not know what the store answers: a range that did not come is not asked for again for a while.

use leasehold_proto::time::LocalTime;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The budget of a pool.
const BUDGET: u32 = 64;
/// A new lease raises the budget by this much.
const BACK_BY_LEASE: u32 = 2;
/// Without new leases, the budget rises by one in this time.
const BACK_EVERY: Duration = Duration::from_secs(60);
/// A range that was asked for is not asked for again before this time is over.
const AGAIN_AFTER: Duration = Duration::from_secs(5);
/// In a pool with more ranges than this, none is asked for by number: the store would have to scan all earlier ranges.
const RANGES_MAX: u64 = 4096;

/// The named ranges of one pool.
#[derive(Debug)]
pub(super) struct NamedRanges {
    to_ask: BTreeSet<u64>,
    asked: BTreeMap<u64, LocalTime>,
    /// A batch with requests is not answered yet.
    is_waiting: bool,
    left: u32,
    raised_at: LocalTime,
}

impl Default for NamedRanges {
    fn default() -> Self {
        Self {
            to_ask: BTreeSet::new(),
            asked: BTreeMap::new(),
            is_waiting: false,
            left: BUDGET,
            raised_at: LocalTime::ZERO,
        }
    }
}

impl NamedRanges {
    /// Notes that a client names an address in range `slice` of `ranges`. Returns whether the range may be granted.
    pub(super) fn name(&mut self, now: LocalTime, slice: u64, ranges: u64) -> bool {
        self.asked.retain(|_, at| *at + AGAIN_AFTER > now);
        if self.to_ask.contains(&slice) {
            return true;
        }
        if self.asked.contains_key(&slice) {
            return self.is_waiting;
        }
        if now >= self.raised_at + BACK_EVERY {
            (self.left, self.raised_at) = ((self.left + 1).min(BUDGET), now);
        }
        if self.left == 0 || ranges > RANGES_MAX {
            return false;
        }
        self.left -= 1;
        self.to_ask.insert(slice);
        true
    }

    /// A lease was given from the pool.
    pub(super) fn leased(&mut self) {
        self.left = (self.left + BACK_BY_LEASE).min(BUDGET);
    }

    /// Whether ranges are to be asked for now.
    pub(super) fn is_due(&self) -> bool {
        !self.is_waiting && !self.to_ask.is_empty()
    }

    /// Takes the ranges to ask for in the batch that is being made.
    pub(super) fn take_due(&mut self, now: LocalTime) -> BTreeSet<u64> {
        if !self.is_due() {
            return BTreeSet::new();
        }
        self.is_waiting = true;
        let due = std::mem::take(&mut self.to_ask);
        self.asked.extend(due.iter().map(|slice| (*slice, now)));
        due
    }

    /// The batch was answered, or its answer will not come.
    pub(super) fn answered(&mut self) {
        self.is_waiting = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_that_did_not_come_is_not_asked_for_at_once() {
        let (mut named, at) = (NamedRanges::default(), LocalTime::from_millis);
        assert!(named.name(at(0), 7, 256) && named.name(at(1), 7, 256));
        assert_eq!(named.take_due(at(1)), BTreeSet::from([7]));
        assert!(named.name(at(2), 7, 256), "it is on its way");
        assert!(named.name(at(2), 8, 256) && named.take_due(at(2)).is_empty(), "one batch at a time");
        named.answered();
        assert!(!named.name(at(3), 7, 256));
        assert_eq!(named.take_due(at(3)), BTreeSet::from([8]));
        assert!(named.name(at(6000), 7, 256) && !named.name(at(6000), 9, 1 << 20));
    }

    #[test]
    fn nobody_can_have_a_whole_pool_granted() {
        let (mut named, at) = (NamedRanges::default(), LocalTime::from_millis(100_000));
        let asked = (0..4096).filter(|slice| named.name(at, *slice, 4096)).count();
        assert!(asked <= BUDGET as usize + 1, "{asked}");
        named.leased();
        assert!(named.name(at, 5000, 4096) && named.name(at, 5001, 4096) && !named.name(at, 5002, 4096));
    }
}
