//! The states of a session, and what it may do in each. No other module decides that.
//!
//! | the session | gives new leases | extends leases | asks for ranges, adopts, serves | returns ranges | Reconfigure |
//! | --- | --- | --- | --- | --- | --- |
//! | is the present one | yes | yes | yes | yes | yes |
//! | the same, while it is drained | no | yes | no | yes | yes |
//! | is over | yes | if the store is out of reach | no | no | yes |
//! | is superseded | no | yes | no | no | no |
//! | the same, and takes its name back | no | if the store is out of reach | no | no | no |
//! | is being stopped | no | no | no | no | no |
//!
//! "yes" means that its life allows it. Autonomy (R4) and R1 to R3 must allow it as well: a session that is over, for
//! example, is past its autonomy.

use super::Session;
use crate::engine::leases::{Leases, News};
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::LogIndex;
use std::time::Duration;

/// After a session has told everything, a new one is expected within this time. After that the store counts as out of
/// reach.
const REOPEN_WITHIN: Duration = Duration::from_secs(2);
/// If the store still answers a frontend without a relationship after this time, it is a candidate of `[auto]`.
const SENT_AWAY_WITHIN: Duration = Duration::from_secs(3);
/// A superseded process takes its name back when its successor has ended this long ago. Why wait: another successor
/// may start at once.
const RETURN_AFTER: Duration = Duration::from_secs(10);

/// How far a session has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Life {
    /// It is the frontend's present session.
    #[default]
    Current,
    /// It is past its deadline, and the store does not extend it.
    Over,
    /// A newer session of this frontend exists since this log index (R6).
    Superseded { at: LogIndex, was_over: bool, successor: Successor },
}

/// What has become of the session that superseded this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Successor {
    /// It lives, as far as is known.
    Lives,
    /// It has ended. This was first heard at that time.
    Ended(LocalTime),
    /// It ended so long ago that this process takes the name back.
    Replaced,
}

/// How far the clean stop has come. It is the process that stops, so this outlives the session.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stop {
    #[default]
    NotBegun,
    /// The store is being told everything.
    Begun,
    /// The closing batch was made. Nothing follows it.
    Closing,
    /// The store has taken the closing batch.
    Closed,
}

impl Stop {
    /// The same stop when the session has been replaced: the new one must be closed too.
    pub(super) fn in_next_session(self) -> Self {
        if self == Self::Closing { Self::Begun } else { self }
    }
}

impl Session {
    /// Whether a newer session of this frontend exists (R6).
    pub(in crate::engine::leases) fn is_superseded(&self) -> bool {
        matches!(self.life, Life::Superseded { .. })
    }

    /// Whether a clean stop has begun.
    pub(in crate::engine::leases) fn is_stopping(&self) -> bool {
        self.stop != Stop::NotBegun
    }

    /// Whether this frontend is drained: it gives its ranges back and gives no new leases. Its clients go to the
    /// partner as soon as the store has arranged that.
    pub(in crate::engine::leases) fn is_draining(&self) -> bool {
        self.is_draining
    }

    /// Begins or ends draining. Returns whether that changes anything.
    pub(in crate::engine::leases) fn set_draining(&mut self, is_draining: bool) -> bool {
        std::mem::replace(&mut self.is_draining, is_draining) != is_draining
    }

    /// Whether the session may give new leases.
    pub(in crate::engine::leases) fn may_give(&self) -> bool {
        !self.is_superseded() && !self.is_stopping() && !self.is_draining
    }

    /// Whether the session serves its clients in full. If so, it says so in its heartbeats, asks the store for ranges,
    /// and claims leases without a record (R7).
    pub(in crate::engine::leases) fn is_in_service(&self) -> bool {
        self.may_return_ranges() && !self.is_draining
    }

    /// Whether the store takes single ranges back from the session.
    pub(in crate::engine::leases) fn may_return_ranges(&self) -> bool {
        self.life == Life::Current && !self.is_stopping()
    }

    /// Whether the session sends Reconfigures. A newer session of this frontend would send them, too.
    pub(in crate::engine::leases) fn may_ask_clients(&self) -> bool {
        !self.is_superseded() && !self.is_stopping()
    }

    /// Whether the closing batch was made. Then the store can be told nothing more.
    pub(in crate::engine::leases) fn has_closed(&self) -> bool {
        matches!(self.stop, Stop::Closing | Stop::Closed)
    }

    /// Whether another session of this process is about to follow this one. Before that, the store is told all that
    /// this one promised. Further promises would delay this for as long as clients come.
    fn makes_way(&self) -> bool {
        match self.life {
            Life::Current => false,
            Life::Over => true,
            Life::Superseded { was_over, successor, .. } => was_over || successor == Successor::Replaced,
        }
    }

    /// R2: whether the store waits for this session before it gives a lease to anybody else. It does for leases that
    /// were created before this session was superseded. `born`: the log index at which the lease was created.
    ///
    /// A load or a look-up may be ahead of the stream, and the stream may still say that this session was superseded.
    /// So a lease that was created after the stream's position counts as created later.
    pub(in crate::engine::leases) fn is_waited_for(&self, born: LogIndex) -> bool {
        born <= self.superseded_at().unwrap_or(self.events.read)
    }

    /// The log index at which a lease that this session gave counts as created. `taken`: the index at which the store
    /// took it. The store sets it in the same way, also for leases that were given before this session knew that it was
    /// superseded.
    pub(super) fn born_at(&self, taken: LogIndex) -> LogIndex {
        self.superseded_at().map_or(taken, |at| at.min(taken))
    }

    fn superseded_at(&self) -> Option<LogIndex> {
        match self.life {
            Life::Superseded { at, .. } => Some(at),
            Life::Current | Life::Over => None,
        }
    }

    /// The store has answered a batch and did not extend the session.
    pub(super) fn was_not_extended(&mut self, now: LocalTime, is_named: bool) {
        // The store rejects a frontend that the network leaves out. If it is named again, it resumes this session. If
        // it began a new one, the store would wait for this one as after a crash.
        let may_resume = !is_named && now < *self.left_out_since.get_or_insert(now) + SENT_AWAY_WITHIN;
        if !may_resume && self.life == Life::Current && !self.is_stopping() {
            self.life = Life::Over;
        }
    }

    /// A connection begins. Whatever was known of the successor has to be heard again.
    pub(super) fn goes_on(&mut self) {
        self.reopens = None;
        if let Life::Superseded { successor, .. } = &mut self.life {
            *successor = Successor::Lives;
        }
    }
}

impl Leases {
    /// Whether this frontend may give new leases, as far as its session's life tells.
    #[must_use]
    pub fn may_give(&self) -> bool {
        self.session.may_give()
    }

    /// Whether the session may extend leases, and tell clients how long their leases still last. If it is to be
    /// followed by another one, it may do so only while the store is out of reach, as long as its autonomy allows.
    pub(in crate::engine::leases) fn may_extend(&self, now: LocalTime) -> bool {
        let session = &self.session;
        let is_in_reach =
            || self.connection.is_welcomed() || session.reopens.is_some_and(|until| now < until);
        !(session.is_stopping() || session.makes_way() && is_in_reach())
    }

    /// Whether the configuration names this frontend in any relationship. True while there is no configuration.
    #[must_use]
    pub fn is_named(&self) -> bool {
        self.network()
            .is_none_or(|network| network.relationships.iter().any(|r| r.has_partner(self.frontend())))
    }

    /// R6: from now on this session gives no new leases, and extends none that was created after log index `at`.
    pub(in crate::engine::leases) fn superseded(&mut self, at: LogIndex, news: &mut Vec<News>) {
        if !self.session.is_superseded() {
            let was_over = self.session.life == Life::Over;
            self.session.life = Life::Superseded { at, was_over, successor: Successor::Lives };
            news.push(News::Superseded);
        }
    }

    /// Takes the store's word on whether the session that superseded this one has ended.
    pub(in crate::engine::leases) fn note_successor(&mut self, now: LocalTime, has_ended: bool) {
        let has_ended = has_ended && !self.session.is_stopping() && !self.session.is_draining;
        let is_reopening = self.session.reopens.is_some();
        let Life::Superseded { successor, .. } = &mut self.session.life else { return };
        *successor = match *successor {
            Successor::Replaced if has_ended || is_reopening => Successor::Replaced,
            _ if !has_ended => Successor::Lives,
            Successor::Ended(since) if now.saturating_since(since) >= RETURN_AFTER => Successor::Replaced,
            Successor::Ended(since) => Successor::Ended(since),
            Successor::Lives | Successor::Replaced => Successor::Ended(now),
        };
    }

    /// If the session is past its deadline, or its successor has ended, reports that a new session must follow, once
    /// every update is told and answered.
    pub(in crate::engine::leases) fn note_session_over(&mut self, now: LocalTime, news: &mut Vec<News>) {
        let is_over = match self.session.life {
            Life::Current => false,
            Life::Over => true,
            Life::Superseded { successor, .. } => successor == Successor::Replaced,
        };
        if is_over && self.session.reopens.is_none() && self.has_told_all() {
            self.session.reopens = Some(now + REOPEN_WITHIN);
            news.push(News::SessionOver);
        }
    }

    /// Begins a clean stop. Nothing new is promised from now on. All updates are told, and then a closing batch gives
    /// all ranges back. After that the store does not wait for this session.
    pub fn begin_stop(&mut self, _now: LocalTime) {
        if !self.session.is_stopping() {
            self.session.stop = Stop::Begun;
        }
        self.adoptions.forget_queued();
    }

    /// Whether the clean stop is complete: the store has acknowledged the closing batch, or there is no session to
    /// close.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        let has_session = !self.session.epoch.is_none();
        match self.session.stop {
            Stop::NotBegun => false,
            Stop::Begun | Stop::Closing => !has_session && self.dirty.is_empty(),
            Stop::Closed => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The columns of the table above, except for extending: giving, service, ranges back, sending Reconfigures.
    fn may(life: Life, is_draining: bool, stop: Stop) -> [bool; 4] {
        let session = Session { life, is_draining, stop, ..Session::default() };
        [session.may_give(), session.is_in_service(), session.may_return_ranges(), session.may_ask_clients()]
    }

    #[test]
    fn what_a_session_may_do_follows_from_its_life() {
        let superseded = |successor| Life::Superseded { at: LogIndex(7), was_over: false, successor };
        assert_eq!(may(Life::Current, false, Stop::NotBegun), [true; 4]);
        assert_eq!(may(Life::Current, true, Stop::NotBegun), [false, false, true, true]);
        assert_eq!(may(Life::Over, false, Stop::NotBegun), [true, false, false, true]);
        for successor in [Successor::Lives, Successor::Ended(LocalTime::ZERO), Successor::Replaced] {
            assert_eq!(may(superseded(successor), false, Stop::NotBegun), [false; 4]);
        }
        for stop in [Stop::Begun, Stop::Closing, Stop::Closed] {
            assert_eq!(may(Life::Current, false, stop), [false; 4]);
        }
    }
}
