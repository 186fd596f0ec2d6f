//! The session lifecycle. This module alone decides what each state permits.
//!
//! | State | Assign | Extend | Request ranges, adopt, serve | Return ranges | Reconfigure |
//! | --- | --- | --- | --- | --- | --- |
//! | Current | yes | yes | yes | yes | yes |
//! | Current, draining | no | yes | no | yes | yes |
//! | Lapsed | yes | if the store is unreachable | no | no | yes |
//! | Superseded | no | yes | no | no | no |
//! | Superseded, reclaiming its name | no | if the store is unreachable | no | no | no |
//! | Stopping, or reverted | no | no | no | no | no |
//!
//! R1 to R3 and autonomy (R4) apply in addition. A lapsed session, for example, has no autonomy left.

use super::{Lifecycle, Session, Stop, Successor};
use crate::engine::leases::api::Notification;
use crate::engine::leases::dirty::DirtyQueue;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::LogIndex;
use std::time::Duration;

/// Time allowed for opening a new session once the old one has reported everything. After that, the store counts as
/// unreachable.
const REOPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// A frontend without a relationship that the store has not rejected within this time is an `[auto]` candidate.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a superseded process waits after its successor ends before reclaiming its name. Another successor may be
/// about to start.
const RECLAIM_DELAY: Duration = Duration::from_secs(10);

impl Session {
    /// Whether a newer session of this frontend exists (R6).
    pub(in crate::engine::leases) fn is_superseded(&self) -> bool {
        matches!(self.lifecycle, Lifecycle::Superseded { .. })
    }

    /// Whether a clean shutdown has started.
    pub(in crate::engine::leases) fn is_stopping(&self) -> bool {
        self.stop != Stop::NotStarted
    }

    /// Whether this process's machine was reverted, so that the session only reports its promises before it is replaced.
    pub(in crate::engine::leases) fn is_reverted(&self) -> bool {
        self.is_reverted
    }

    /// A draining frontend returns its ranges and assigns no new leases. Its clients move to the partner once the
    /// store has arranged that.
    pub(in crate::engine::leases) fn is_draining(&self) -> bool {
        self.is_draining
    }

    /// Returns whether the value changed.
    pub(in crate::engine::leases) fn set_draining(&mut self, is_draining: bool) -> bool {
        std::mem::replace(&mut self.is_draining, is_draining) != is_draining
    }

    /// Whether the session may assign new leases.
    pub(crate) fn may_assign(&self) -> bool {
        !self.is_superseded() && !self.is_stopping() && !self.is_draining && !self.is_reverted
    }

    /// Whether the session is in full service: it reports itself as serving, requests ranges and claims unrecorded
    /// leases (R7).
    pub(in crate::engine::leases) fn is_in_service(&self) -> bool {
        self.may_return_ranges() && !self.is_draining
    }

    /// Whether the store accepts returns of individual ranges from this session.
    pub(in crate::engine::leases) fn may_return_ranges(&self) -> bool {
        self.lifecycle == Lifecycle::Current && !self.is_stopping() && !self.is_reverted
    }

    /// A superseded session must not send Reconfigures, because its successor sends them too.
    pub(in crate::engine::leases) fn may_reconfigure(&self) -> bool {
        !self.is_superseded() && !self.is_stopping() && !self.is_reverted
    }

    /// Whether the closing batch has been built, after which nothing more can be reported.
    pub(in crate::engine::leases) fn has_closed(&self) -> bool {
        matches!(self.stop, Stop::Closing | Stop::Closed)
    }

    /// Whether this process is about to open a new session. All promises must be reported first, so making more would
    /// delay it for as long as clients keep arriving.
    fn is_being_replaced(&self) -> bool {
        match self.lifecycle {
            Lifecycle::Current => false,
            Lifecycle::Lapsed => true,
            Lifecycle::Superseded {
                was_lapsed,
                successor,
                ..
            } => was_lapsed || successor == Successor::Replaced,
        }
    }

    /// R2: whether the store waits for this session before reassigning a lease created at log index `created`. It
    /// does if the lease predates the session's supersession.
    ///
    /// A load or fetch may be ahead of the stream, which could still reveal a supersession. A lease created after
    /// the stream's position is therefore treated as too new.
    pub(in crate::engine::leases) fn blocks_reuse(&self, created: LogIndex) -> bool {
        created <= self.superseded_at().unwrap_or(self.events.read)
    }

    /// The creation index of a lease that this session assigned and the store accepted at `accepted`. The store uses
    /// the same formula, including for leases assigned before this session learned that it was superseded.
    pub(in crate::engine::leases) fn creation_index(&self, accepted: LogIndex) -> LogIndex {
        self.superseded_at().map_or(accepted, |at| at.min(accepted))
    }

    fn superseded_at(&self) -> Option<LogIndex> {
        match self.lifecycle {
            Lifecycle::Superseded { at, .. } => Some(at),
            Lifecycle::Current | Lifecycle::Lapsed => None,
        }
    }

    /// Handles a batch response that did not extend the session.
    pub(super) fn on_not_extended(&mut self, now: LocalTime, has_relationship: bool) {
        // The store rejects a frontend that is missing from the network configuration. If it is added back, it should
        // resume this session; otherwise the store would wait for this one as after a crash.
        let may_resume = !has_relationship
            && now < *self.unassigned_since.get_or_insert(now) + REJECTION_TIMEOUT;
        if !may_resume && self.lifecycle == Lifecycle::Current && !self.is_stopping() {
            self.lifecycle = Lifecycle::Lapsed;
        }
    }

    /// Queues Hello on a new connection, and resets the successor's state, which the store must report again.
    pub(in crate::engine::leases) fn on_connect(&mut self) {
        self.connection.open();
        self.reopen_deadline = None;
        if let Lifecycle::Superseded { successor, .. } = &mut self.lifecycle {
            *successor = Successor::Running;
        }
    }

    /// Whether the session may extend leases and send remaining lifetimes. A session that is being replaced may do so
    /// only while the store is unreachable, and within its autonomy.
    pub(in crate::engine::leases) fn may_extend(&self, now: LocalTime) -> bool {
        if self.is_stopping() || self.is_reverted {
            return false;
        }
        !self.is_being_replaced() || !self.is_store_reachable(now)
    }

    /// Whether this frontend is connected, or is still within the time allowed for opening a new session.
    fn is_store_reachable(&self, now: LocalTime) -> bool {
        self.is_connected() || self.reopen_deadline.is_some_and(|until| now < until)
    }

    /// Whether this process should send Reconfigures: all leases are loaded, and no newer session of this frontend is
    /// sending them.
    pub(crate) fn sends_reconfigures(&self) -> bool {
        self.is_loaded() && self.may_reconfigure()
    }

    /// R6: stops assigning leases, and stops extending those created after log index `at`.
    pub(in crate::engine::leases) fn mark_superseded(
        &mut self,
        at: LogIndex,
        notifications: &mut Vec<Notification>,
    ) {
        if !self.is_superseded() {
            let was_lapsed = self.lifecycle == Lifecycle::Lapsed;
            self.lifecycle = Lifecycle::Superseded {
                at,
                was_lapsed,
                successor: Successor::Running,
            };
            notifications.push(Notification::Superseded);
        }
    }

    /// Applies the store's report of whether the successor session has ended.
    pub(in crate::engine::leases) fn update_successor(&mut self, now: LocalTime, has_ended: bool) {
        let has_ended = has_ended && !self.is_stopping() && !self.is_draining;
        let is_reopening = self.reopen_deadline.is_some();
        let Lifecycle::Superseded { successor, .. } = &mut self.lifecycle else {
            return;
        };

        *successor = match *successor {
            Successor::Replaced if has_ended || is_reopening => Successor::Replaced,
            _ if !has_ended => Successor::Running,
            Successor::Ended(since) if now.saturating_since(since) >= RECLAIM_DELAY => {
                Successor::Replaced
            }
            Successor::Ended(since) => Successor::Ended(since),
            Successor::Running | Successor::Replaced => Successor::Ended(now),
        };
    }

    /// Signals that a new session is needed, if this one has lapsed or its successor has ended, and all updates are
    /// answered.
    pub(in crate::engine::leases) fn check_session_over(
        &mut self,
        now: LocalTime,
        is_synced: bool,
        notifications: &mut Vec<Notification>,
    ) {
        let is_over = match self.lifecycle {
            Lifecycle::Current => false,
            Lifecycle::Lapsed => true,
            Lifecycle::Superseded { successor, .. } => successor == Successor::Replaced,
        };
        if (is_over || self.is_reverted) && self.reopen_deadline.is_none() && is_synced {
            self.reopen_deadline = Some(now + REOPEN_TIMEOUT);
            notifications.push(Notification::SessionOver);
        }
    }

    pub(in crate::engine::leases) fn start_shutdown(&mut self) {
        if !self.is_stopping() {
            self.stop = Stop::Flushing;
        }
    }

    /// Whether the store has acknowledged the closing batch, or there is no session to close.
    pub(in crate::engine::leases) fn is_stopped(&self, dirty: &DirtyQueue) -> bool {
        let has_session = !self.epoch.is_none();
        match self.stop {
            Stop::NotStarted => false,
            Stop::Flushing | Stop::Closing => !has_session && dirty.is_empty(),
            Stop::Closed => true,
        }
    }

    /// Whether the next connection should open a new session.
    pub(in crate::engine::leases) fn is_reopening(&self) -> bool {
        self.reopen_deadline.is_some()
    }

    /// Records that the store has applied the closing batch.
    pub(in crate::engine::leases) fn on_closed(&mut self) {
        self.stop = Stop::Closed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_proto::types::FrontendId;

    /// The columns of the module's table, except Extend.
    fn permissions(lifecycle: Lifecycle, is_draining: bool, stop: Stop) -> [bool; 4] {
        let session = Session {
            lifecycle,
            is_draining,
            stop,
            ..Session::new(FrontendId::new("fe-a").unwrap())
        };
        [
            session.may_assign(),
            session.is_in_service(),
            session.may_return_ranges(),
            session.may_reconfigure(),
        ]
    }

    #[test]
    fn permissions_follow_lifecycle_state() {
        let superseded = |successor| Lifecycle::Superseded {
            at: LogIndex(7),
            was_lapsed: false,
            successor,
        };
        assert_eq!(
            permissions(Lifecycle::Current, false, Stop::NotStarted),
            [true; 4]
        );
        assert_eq!(
            permissions(Lifecycle::Current, true, Stop::NotStarted),
            [false, false, true, true]
        );
        assert_eq!(
            permissions(Lifecycle::Lapsed, false, Stop::NotStarted),
            [true, false, false, true]
        );
        for successor in [
            Successor::Running,
            Successor::Ended(LocalTime::ZERO),
            Successor::Replaced,
        ] {
            assert_eq!(
                permissions(superseded(successor), false, Stop::NotStarted),
                [false; 4]
            );
        }
        for stop in [Stop::Flushing, Stop::Closing, Stop::Closed] {
            assert_eq!(permissions(Lifecycle::Current, false, stop), [false; 4]);
        }
    }
}
