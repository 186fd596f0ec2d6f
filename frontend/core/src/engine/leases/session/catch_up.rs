//! Catching up after a period in which the partner may have answered for this frontend
//! (docs/design/failover.md#which-partner-answers).
//!
//! The store's stream is ordered, so the response to a new batch arrives after every lease committed earlier. Safety
//! does not depend on this; it only avoids assigning clients a second lease.

use super::{CATCH_UP_TIMEOUT, CatchUp, Session};
use crate::engine::leases::api::Notification;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{FrontendId, UpdateSeq};
use std::time::Duration;

/// A heartbeat this late means that the process stalled. The partner takes over soon after.
const STALL_THRESHOLD: Duration = Duration::from_millis(500);

/// A connection outlasts a longer wait for a batch's outcome only if the stream is slow.
const LAG_MAX: Duration = Duration::from_secs(5);

impl Session {
    /// Whether an outcome is overdue. Changes that the partner has already applied may be delayed just as much.
    pub(crate) fn is_lagging(&self, now: LocalTime) -> bool {
        self.batches
            .in_flight
            .front()
            .is_some_and(|oldest| oldest.first_sent + LAG_MAX < now)
    }

    /// Starts catching up if connected to the store.
    pub(super) fn catch_up(&mut self, now: LocalTime) {
        if self.is_connected() {
            self.catching_up = Some(CatchUp {
                batch: self.next_sequence(),
                until: now + CATCH_UP_TIMEOUT,
                stalled_since: self.stalled_since(now),
                was_down: false,
            });
        }
    }

    /// Starts catching up because this frontend is taking back clients that its partner has served.
    pub(crate) fn start_failback(&mut self, now: LocalTime, was_down: bool) {
        self.catch_up(now);
        if let Some(wait) = &mut self.catching_up {
            wait.was_down = was_down;
        }
    }

    /// Whether the partner may still consider this frontend down, and answer for it immediately.
    pub(crate) fn was_recently_down(&self, now: LocalTime) -> bool {
        self.catching_up
            .is_some_and(|wait| wait.was_down && now < wait.until)
    }

    /// Starts catching up if the process stalled long enough for its partner to take over.
    pub(crate) fn detect_stall(&mut self, now: LocalTime) {
        let due = self.connection.heartbeat_at();
        if due != LocalTime::ZERO && now.saturating_since(due) >= STALL_THRESHOLD {
            self.catch_up(now);
            if let Some(wait) = &mut self.catching_up {
                wait.stalled_since = Some(due);
            }
        }
    }

    /// When the process stalled, if it is still catching up from a stall.
    fn stalled_since(&self, now: LocalTime) -> Option<LocalTime> {
        self.catching_up
            .filter(|wait| now < wait.until)?
            .stalled_since
    }

    pub(crate) fn is_catching_up(&self, now: LocalTime) -> bool {
        self.catching_up.is_some_and(|wait| now < wait.until)
    }

    /// Whether the awaited batch has yet to be built.
    pub(super) fn needs_batch_to_catch_up(&self) -> bool {
        let next = Some(self.next_sequence());
        self.catching_up.map(|wait| wait.batch) == next || self.replay_barrier == next
    }

    /// Whether this frontend is connected and has applied the events that it missed. Until then, leases and pools may
    /// exist that it does not know.
    pub(crate) fn is_replay_complete(&self) -> bool {
        self.is_connected() && self.replay_barrier.is_none()
    }

    pub(in crate::engine::leases) fn check_caught_up(
        &mut self,
        answered: UpdateSeq,
        notifications: &mut Vec<Notification>,
    ) {
        if self
            .catching_up
            .take_if(|wait| answered >= wait.batch)
            .is_some()
        {
            notifications.push(Notification::CaughtUp);
        }

        if self
            .replay_barrier
            .take_if(|batch| answered >= *batch)
            .is_some()
        {
            notifications.push(Notification::ReplayComplete);
        }
    }

    /// When communication with a partner was interrupted, because either side disconnected or terminated, or this
    /// process stalled. `None` if it is not interrupted.
    #[inline]
    pub(crate) fn interrupted_since(
        &self,
        now: LocalTime,
        partner: Option<&FrontendId>,
    ) -> Option<LocalTime> {
        let stalled = self.stalled_since(now);
        self.partners.interrupted_since(partner, stalled)
    }
}
