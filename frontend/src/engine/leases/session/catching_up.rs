//! Catching up with the partner, after a time in which it may have answered for this frontend
//! (docs/design/failover.md#which-partner-answers).
//!
//! The store's stream is ordered. So when the answer to a new batch arrives, every lease that was committed before has
//! been read. No rule depends on this: it only spares clients a second lease.

use crate::engine::leases::{Leases, News};
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::UpdateSeq;
use std::time::Duration;

/// The longest wait for the store. Why 300 ms: a new connection and a commit on slow disks fit in, and no client sends
/// again so soon.
pub(in crate::engine) const CATCH_UP_WITHIN: Duration = Duration::from_millis(300);
/// If a heartbeat is this late, the process did not run. The partner takes over soon after.
const STOOD_STILL_AFTER: Duration = Duration::from_millis(500);

/// The batch whose answer is awaited, and for how long.
#[derive(Debug, Clone, Copy)]
pub(super) struct CatchingUp {
    batch: UpdateSeq,
    until: LocalTime,
    /// Since when the process has read nothing of its partner, if it stood still.
    stood_still_since: Option<LocalTime>,
    /// The store has just called this frontend live again, which the partner may not have read yet.
    was_lost: bool,
}

impl Leases {
    /// Begins to catch up, if the store is in reach.
    pub(super) fn catch_up(&mut self, now: LocalTime) {
        if self.connection.is_welcomed() {
            let (batch, until) = (self.session.next_sequence(), now + CATCH_UP_WITHIN);
            let stood_still_since = self.stood_still_since(now);
            self.session.catching_up = Some(CatchingUp { batch, until, stood_still_since, was_lost: false });
        }
    }

    /// Begins to catch up because the store gives this frontend clients that its partner has served.
    pub(in crate::engine) fn take_clients_back(&mut self, now: LocalTime, was_lost: bool) {
        self.catch_up(now);
        if let Some(wait) = &mut self.session.catching_up {
            wait.was_lost = was_lost;
        }
    }

    /// Whether the partner may still take this frontend for lost, and answer for it at once.
    pub(in crate::engine) fn was_just_lost(&self, now: LocalTime) -> bool {
        self.session.catching_up.is_some_and(|wait| wait.was_lost && now < wait.until)
    }

    /// Begins to catch up if this process has not run for so long that its partner may have taken over.
    pub(in crate::engine) fn woke(&mut self, now: LocalTime) {
        let due = self.connection.heartbeat_at();
        if due != LocalTime::ZERO && now.saturating_since(due) >= STOOD_STILL_AFTER {
            self.catch_up(now);
            if let Some(wait) = &mut self.session.catching_up {
                wait.stood_still_since = Some(due);
            }
        }
    }

    /// Since when the process stood still, as long as it has not read what the store said of its partner meanwhile.
    pub(in crate::engine::leases) fn stood_still_since(&self, now: LocalTime) -> Option<LocalTime> {
        self.session.catching_up.filter(|wait| now < wait.until)?.stood_still_since
    }

    pub(in crate::engine) fn is_catching_up(&self, now: LocalTime) -> bool {
        self.session.catching_up.is_some_and(|wait| now < wait.until)
    }

    /// Whether the awaited batch has yet to be made.
    pub(super) fn needs_batch_to_catch_up(&self) -> bool {
        let next = Some(self.session.next_sequence());
        self.session.catching_up.map(|wait| wait.batch) == next || self.session.missed_before == next
    }

    /// Whether this frontend is connected, and has read what happened while it was not. Before that, a lease or a pool that
    /// it does not know may exist all the same.
    pub(in crate::engine) fn has_read_what_it_missed(&self) -> bool {
        self.is_connected() && self.session.missed_before.is_none()
    }

    pub(super) fn note_caught_up(&mut self, answered: UpdateSeq, news: &mut Vec<News>) {
        if self.session.catching_up.take_if(|wait| answered >= wait.batch).is_some() {
            news.push(News::CaughtUp);
        }
        if self.session.missed_before.take_if(|batch| answered >= *batch).is_some() {
            news.push(News::ReadWhatWasMissed);
        }
    }
}
