//! Chooses which of a hook's events to send next.
//!
//! Only the oldest event of each address is eligible, so a failing event delays no other address. It is removed only
//! once its result is committed, so a new leader never repeats it after a later one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Prefix;

use crate::outbox::Backoff;

/// The pause in retries after one has failed. It limits the load from events that are never accepted.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

struct Entry {
    prefix: Prefix,
    backoff: Backoff,
    /// The event is being sent, or its result is being committed.
    is_taken: bool,
}

/// Events are identified by their numbers in the queue.
#[derive(Default)]
pub(super) struct Schedule {
    entries: BTreeMap<u64, Entry>,
    by_prefix: BTreeSet<(Prefix, u64)>,
    /// Eligible events that have not been tried.
    untried: BTreeSet<u64>,
    retries: BTreeSet<(LocalTime, u64)>,
    retries_resume_at: LocalTime,
}

impl Schedule {
    /// Events must be added in order.
    pub(super) fn add(&mut self, number: u64, prefix: Prefix) {
        if self.oldest_of(prefix).is_none() {
            self.untried.insert(number);
        }
        self.by_prefix.insert((prefix, number));
        self.entries.insert(number, Entry { prefix, backoff: Backoff::default(), is_taken: false });
    }

    fn oldest_of(&self, prefix: Prefix) -> Option<u64> {
        self.by_prefix.range((prefix, 0)..=(prefix, u64::MAX)).next().map(|(_, number)| *number)
    }

    pub(super) fn untried(&self) -> usize {
        self.untried.len()
    }

    pub(super) fn has_failures(&self) -> bool {
        !self.retries.is_empty()
    }

    /// Takes the next event. A probe of an unavailable receiver prefers an untried one, since the failed event may
    /// itself be the cause.
    pub(super) fn take(&mut self, now: LocalTime, is_probe: bool) -> Option<u64> {
        let is_due = self.retries.first().is_some_and(|(at, _)| self.retries_resume_at.max(*at) <= now);
        let number = if is_due && (!is_probe || self.untried.is_empty()) {
            self.retries.pop_first()?.1
        } else {
            self.untried.pop_first()?
        };
        self.entries.get_mut(&number)?.is_taken = true;
        Some(number)
    }

    pub(super) fn has_failed(&self, number: u64) -> bool {
        self.entries.get(&number).is_some_and(|entry| entry.backoff.is_failing())
    }

    pub(super) fn retry_later(&mut self, number: u64, now: LocalTime) {
        let Some(entry) = self.entries.get_mut(&number) else { return };
        if entry.backoff.is_failing() {
            self.retries_resume_at = now + RETRY_PAUSE;
        }
        entry.is_taken = false;
        entry.backoff.record_failure(now);
        self.retries.insert((entry.backoff.retry_at, number));
    }

    pub(super) fn remove(&mut self, number: u64) {
        let Some(Entry { prefix, backoff, .. }) = self.entries.remove(&number) else { return };
        self.by_prefix.remove(&(prefix, number));
        self.untried.remove(&number);
        self.retries.remove(&(backoff.retry_at, number));
        self.untried.extend(self.oldest_of(prefix).filter(|next| *next > number));
    }

    /// Forgets the events that a full queue has dropped. Those being sent still block their addresses.
    pub(super) fn remove_before(&mut self, oldest: u64) {
        let dropped = self.entries.range(..oldest).filter(|(_, entry)| !entry.is_taken);
        for number in Vec::from_iter(dropped.map(|(number, _)| *number)) {
            self.remove(number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(addresses: &[u128]) -> Schedule {
        let mut schedule = Schedule::default();
        (1..).zip(addresses).for_each(|(number, at)| schedule.add(number, Prefix::address(*at)));
        schedule
    }

    fn take_all(schedule: &mut Schedule, secs: u64) -> Vec<u64> {
        std::iter::from_fn(|| schedule.take(LocalTime::ZERO + Duration::from_secs(secs), false)).collect()
    }

    #[test]
    fn a_failing_event_delays_only_its_address() {
        let mut schedule = schedule(&[7, 7, 8, 8]);
        assert_eq!(take_all(&mut schedule, 0), [1, 3]);
        schedule.retry_later(1, LocalTime::ZERO);
        schedule.remove(3);
        assert_eq!(take_all(&mut schedule, 0), [4]);
        schedule.add(5, Prefix::address(9));
        assert_eq!(schedule.take(LocalTime::ZERO + Duration::from_secs(1), true), Some(5));
        assert_eq!(take_all(&mut schedule, 1), [1]);
        schedule.remove(1);
        assert_eq!(take_all(&mut schedule, 1), [2]);
    }

    #[test]
    fn overflow_does_not_let_an_event_overtake_one_in_flight() {
        let mut schedule = schedule(&[7, 7, 8, 7, 8]);
        assert_eq!(schedule.take(LocalTime::ZERO, false), Some(1));
        schedule.remove_before(4);
        assert_eq!(take_all(&mut schedule, 0), [5]);
        schedule.remove(1);
        assert_eq!(take_all(&mut schedule, 0), [4]);
    }
}
