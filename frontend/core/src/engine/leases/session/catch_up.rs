//! Catching up after a period in which the partner may have answered for this frontend
//! (docs/design/failover.md#which-partner-answers).
//!
//! The store's stream is ordered, so the response to a new batch arrives after every lease committed earlier. Safety
//! does not depend on this; it only avoids assigning clients a second lease.

use crate::engine::leases::{Leases, Notification};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::UpdateSeq;
use std::time::Duration;

/// Long enough for a reconnect and a commit on slow disks, but shorter than any client's retransmission time.
pub(in crate::engine) const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(300);
/// A heartbeat this late means that the process stalled. The partner takes over soon after.
const STALL_THRESHOLD: Duration = Duration::from_millis(500);

/// The batch whose response completes the catch-up, and the deadline for it.
#[derive(Debug, Clone, Copy)]
pub(super) struct CatchUp {
    batch: UpdateSeq,
    until: LocalTime,
    /// When the process stopped reading its partner's updates, if it stalled.
    stalled_since: Option<LocalTime>,
    /// The store has just marked this frontend live again, which the partner may not have seen yet.
    was_down: bool,
}

impl Leases {
    /// Starts catching up if connected to the store.
    pub(super) fn catch_up(&mut self, now: LocalTime) {
        if self.connection.is_welcomed() {
            let (batch, until) = (self.session.next_sequence(), now + CATCH_UP_TIMEOUT);
            let stalled_since = self.stalled_since(now);
            self.session.catching_up = Some(CatchUp { batch, until, stalled_since, was_down: false });
        }
    }

    /// Starts catching up because this frontend is taking back clients that its partner has served.
    pub(in crate::engine) fn start_failback(&mut self, now: LocalTime, was_down: bool) {
        self.catch_up(now);
        if let Some(wait) = &mut self.session.catching_up {
            wait.was_down = was_down;
        }
    }

    /// Whether the partner may still consider this frontend down, and answer for it immediately.
    pub(in crate::engine) fn was_recently_down(&self, now: LocalTime) -> bool {
        self.session.catching_up.is_some_and(|wait| wait.was_down && now < wait.until)
    }

    /// Starts catching up if the process stalled long enough for its partner to take over.
    pub(in crate::engine) fn detect_stall(&mut self, now: LocalTime) {
        let due = self.connection.heartbeat_at();
        if due != LocalTime::ZERO && now.saturating_since(due) >= STALL_THRESHOLD {
            self.catch_up(now);
            if let Some(wait) = &mut self.session.catching_up {
                wait.stalled_since = Some(due);
            }
        }
    }

    /// When the process stalled, if it is still catching up from a stall.
    pub(in crate::engine::leases) fn stalled_since(&self, now: LocalTime) -> Option<LocalTime> {
        self.session.catching_up.filter(|wait| now < wait.until)?.stalled_since
    }

    pub(in crate::engine) fn is_catching_up(&self, now: LocalTime) -> bool {
        self.session.catching_up.is_some_and(|wait| now < wait.until)
    }

    /// Whether the awaited batch has yet to be built.
    pub(super) fn needs_batch_to_catch_up(&self) -> bool {
        let next = Some(self.session.next_sequence());
        self.session.catching_up.map(|wait| wait.batch) == next || self.session.replay_barrier == next
    }

    /// Whether this frontend is connected and has applied the events that it missed. Until then, leases and pools may
    /// exist that it does not know.
    pub(in crate::engine) fn is_replay_complete(&self) -> bool {
        self.is_connected() && self.session.replay_barrier.is_none()
    }

    pub(super) fn check_caught_up(&mut self, answered: UpdateSeq, notifications: &mut Vec<Notification>) {
        if self.session.catching_up.take_if(|wait| answered >= wait.batch).is_some() {
            notifications.push(Notification::CaughtUp);
        }
        if self.session.replay_barrier.take_if(|batch| answered >= *batch).is_some() {
            notifications.push(Notification::ReplayComplete);
        }
    }
}
