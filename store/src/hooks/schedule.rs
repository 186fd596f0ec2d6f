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

/// Events that are delivered together.
struct Entry {
    /// Their numbers and addresses.
    events: Vec<(u64, Prefix)>,
    backoff: Backoff,
    /// It is being sent, or its result is being committed.
    is_taken: bool,
    /// It has failed for a reason other than a busy receiver.
    has_failed: bool,
}

/// A delivery is identified by the number of its first event.
#[derive(Default)]
pub(super) struct Schedule {
    entries: BTreeMap<u64, Entry>,
    by_prefix: BTreeSet<(Prefix, u64)>,
    /// Eligible deliveries that have not been tried.
    untried: BTreeSet<u64>,
    retries: BTreeSet<(LocalTime, u64)>,
    retries_resume_at: LocalTime,
    /// The retries that have been taken.
    retrying: BTreeSet<u64>,
    retrying_max: usize,
}

impl Schedule {
    pub(super) fn new(retrying_max: usize) -> Self {
        Self {
            retrying_max,
            ..Self::default()
        }
    }

    /// Events must be added in order. `together` is a delivery that the event should join, which must not have been
    /// taken yet. Returns the event's delivery.
    pub(super) fn add(&mut self, number: u64, prefix: Prefix, together: Option<u64>) -> u64 {
        // Joining must not put the event ahead of an earlier one for its address.
        let newest = self
            .by_prefix
            .range((prefix, 0)..=(prefix, u64::MAX))
            .next_back();
        let id = together
            .filter(|id| newest.is_none_or(|(_, newest)| newest < id))
            .unwrap_or(number);

        let new = || Entry {
            events: Vec::new(),
            backoff: Backoff::default(),
            is_taken: false,
            has_failed: false,
        };
        self.entries
            .entry(id)
            .or_insert_with(new)
            .events
            .push((number, prefix));
        self.by_prefix.insert((prefix, id));

        if self.oldest_of(prefix) != Some(id) {
            self.untried.remove(&id);
        } else if id == number {
            self.untried.insert(id);
        }
        id
    }

    fn oldest_of(&self, prefix: Prefix) -> Option<u64> {
        self.by_prefix
            .range((prefix, 0)..=(prefix, u64::MAX))
            .next()
            .map(|(_, id)| *id)
    }

    pub(super) fn events(&self, id: u64) -> &[(u64, Prefix)] {
        self.entries.get(&id).map_or(&[], |entry| &entry.events)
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
        let is_due = self
            .retries
            .first()
            .is_some_and(|(at, _)| self.retries_resume_at.max(*at) <= now);
        let has_room = self.retrying.len() < self.retrying_max;
        let number = if is_due && has_room && (!is_probe || self.untried.is_empty()) {
            let (_, id) = self.retries.pop_first()?;
            self.retrying.insert(id);
            id
        } else {
            self.untried.pop_first()?
        };

        self.entries.get_mut(&number)?.is_taken = true;
        Some(number)
    }

    pub(super) fn has_failed(&self, id: u64) -> bool {
        self.entries.get(&id).is_some_and(|entry| entry.has_failed)
    }

    pub(super) fn retry_later(&mut self, id: u64, is_busy: bool, now: LocalTime) {
        let Some(entry) = self.entries.get_mut(&id) else {
            return;
        };

        if entry.backoff.is_failing() {
            self.retries_resume_at = now + RETRY_PAUSE;
        }
        self.retrying.remove(&id);
        entry.is_taken = false;
        entry.has_failed |= !is_busy;
        entry.backoff.record_failure(now);
        self.retries.insert((entry.backoff.retry_at, id));
    }

    /// Ignores a number that identifies no delivery.
    pub(super) fn remove(&mut self, id: u64) {
        let Some(Entry {
            events, backoff, ..
        }) = self.entries.remove(&id)
        else {
            return;
        };

        self.untried.remove(&id);
        self.retrying.remove(&id);
        self.retries.remove(&(backoff.retry_at, id));
        for (_, prefix) in events {
            self.by_prefix.remove(&(prefix, id));

            // The next delivery for this address becomes eligible once it is the oldest for all of
            // its addresses.
            if let Some(next) = self.oldest_of(prefix)
                && next > id
                && self
                    .events(next)
                    .iter()
                    .all(|(_, prefix)| self.oldest_of(*prefix) == Some(next))
            {
                self.untried.insert(next);
            }
        }
    }

    /// Forgets the events that a full queue has dropped. Those being sent still block their addresses.
    pub(super) fn remove_before(&mut self, oldest: u64) {
        let is_dropped = |entry: &Entry| {
            !entry.is_taken && entry.events.iter().all(|(number, _)| *number < oldest)
        };
        let dropped = self
            .entries
            .range(..oldest)
            .filter(|(_, entry)| is_dropped(entry));
        for id in Vec::from_iter(dropped.map(|(id, _)| *id)) {
            self.remove(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(addresses: &[u128]) -> Schedule {
        let mut schedule = Schedule::new(2);
        for (number, at) in (1..).zip(addresses) {
            schedule.add(number, Prefix::address(*at), None);
        }
        schedule
    }

    fn take_all(schedule: &mut Schedule, secs: u64) -> Vec<u64> {
        std::iter::from_fn(|| schedule.take(LocalTime::ZERO + Duration::from_secs(secs), false))
            .collect()
    }

    #[test]
    fn a_failing_event_delays_only_its_address() {
        let mut schedule = schedule(&[7, 7, 8, 8]);
        assert_eq!(take_all(&mut schedule, 0), [1, 3]);
        schedule.retry_later(1, false, LocalTime::ZERO);
        schedule.remove(3);
        assert_eq!(take_all(&mut schedule, 0), [4]);
        schedule.add(5, Prefix::address(9), None);
        assert_eq!(
            schedule.take(LocalTime::ZERO + Duration::from_secs(1), true),
            Some(5)
        );
        assert_eq!(take_all(&mut schedule, 1), [1]);
        schedule.remove(1);
        assert_eq!(take_all(&mut schedule, 1), [2]);
    }

    #[test]
    fn retries_leave_room_for_new_events() {
        let mut schedule = schedule(&[1, 2, 3]);
        for id in take_all(&mut schedule, 0) {
            schedule.retry_later(id, false, LocalTime::ZERO);
        }
        schedule.add(4, Prefix::address(4), None);
        assert_eq!(take_all(&mut schedule, 1), [1, 2, 4]);

        schedule.remove(1);
        assert_eq!(take_all(&mut schedule, 1), [3]);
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

    #[test]
    fn events_that_belong_together_wait_for_all_their_addresses_and_never_for_each_other() {
        let mut schedule = schedule(&[8, 7]);
        assert_eq!(schedule.add(3, Prefix::address(8), Some(2)), 2);
        // Event 4 for address 9 lies between, so event 5 cannot join.
        schedule.add(4, Prefix::address(9), None);
        assert_eq!(schedule.add(5, Prefix::address(9), Some(2)), 5);
        assert_eq!(take_all(&mut schedule, 0), [1, 4]);
        schedule.remove(1);
        schedule.remove_before(3);
        assert_eq!(
            (take_all(&mut schedule, 0), schedule.events(2).len()),
            (vec![2], 2)
        );
    }

    #[test]
    fn a_busy_receiver_is_not_held_against_an_event() {
        let mut schedule = schedule(&[7]);
        for (secs, is_busy) in [(0, true), (60, true), (120, false)] {
            assert_eq!(
                (take_all(&mut schedule, secs), schedule.has_failed(1)),
                (vec![1], false)
            );
            schedule.retry_later(1, is_busy, LocalTime::ZERO + Duration::from_secs(secs));
        }
        assert!(schedule.has_failed(1));
    }
}
