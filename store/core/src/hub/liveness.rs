//! Whether the leader hears a frontend. The judgement may be wrong: it decides who answers, never who may have an
//! address (docs/design/failover.md#failure-detection).
//!
//! Owns: one judgement for each frontend, and the moment until which it holds. Does not know: connections and sessions.
//! Invariant: only this module changes a judgement. Each change sets `flipped`, until the frontends are told of it.

use leasehold_proto::time::LocalTime;
use leasehold_proto::words::FrontendId;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Debug)]
pub(super) struct Liveness {
    lost_after: Duration,
    judged: BTreeMap<FrontendId, LifeJudgement>,
    flipped: bool,
    /// When the last heartbeat of any frontend came. `None` once all have been given more time.
    last_heartbeat: Option<LocalTime>,
}

#[derive(Debug, Clone, Copy)]
struct LifeJudgement {
    live: bool,
    /// While the frontend is live: it is called lost if nothing is heard from it until this moment.
    until: LocalTime,
}

impl Liveness {
    pub(super) fn new(lost_after: Duration) -> Self {
        Self { lost_after, judged: BTreeMap::new(), flipped: false, last_heartbeat: None }
    }

    /// A new leader has heard nobody yet. It presumes that all these frontends are live until they have had time to
    /// reconnect.
    pub(super) fn presume(&mut self, frontends: impl Iterator<Item = FrontendId>, now: LocalTime) {
        let until = now + self.lost_after * 2;
        self.judged = frontends.map(|f| (f, LifeJudgement { live: true, until })).collect();
        self.flipped = true;
    }

    /// Forgets everything: this node does not lead.
    pub(super) fn clear(&mut self) {
        self.judged.clear();
        self.flipped = false;
        self.last_heartbeat = None;
    }

    /// A heartbeat came, so this node is not cut off from all frontends.
    pub(super) fn note_heartbeat(&mut self, now: LocalTime) {
        self.last_heartbeat = Some(now);
    }

    /// Adds a frontend that has not been heard yet, and so is not live.
    pub(super) fn know(&mut self, frontend: &FrontendId) {
        if !self.judged.contains_key(frontend) {
            self.judged.insert(frontend.clone(), LifeJudgement { live: false, until: LocalTime::ZERO });
        }
    }

    pub(super) fn heard(&mut self, frontend: &FrontendId, now: LocalTime) {
        let until = now + self.lost_after;
        match self.judged.get_mut(frontend) {
            Some(judgement) => {
                self.flipped |= !judgement.live;
                *judgement = LifeJudgement { live: true, until };
            }
            None => {
                self.judged.insert(frontend.clone(), LifeJudgement { live: true, until });
                self.flipped = true;
            }
        }
    }

    pub(super) fn lost(&mut self, frontend: &FrontendId) {
        if let Some(judgement) = self.judged.get_mut(frontend) {
            self.flipped |= judgement.live;
            judgement.live = false;
        }
    }

    /// A live frontend is called lost if nothing is heard from it until this moment.
    pub(super) fn expect(&mut self, frontend: &FrontendId, until: LocalTime) {
        if let Some(judgement) = self.judged.get_mut(frontend) {
            judgement.until = judgement.until.min(until);
        }
    }

    /// A live frontend may be silent until this moment.
    pub(super) fn excuse(&mut self, frontend: &FrontendId, until: LocalTime) {
        if let Some(judgement) = self.judged.get_mut(frontend) {
            judgement.until = until;
        }
    }

    /// Calls every frontend lost that was silent for too long.
    pub(super) fn turn(&mut self, now: LocalTime) {
        self.excuse_common_silence(now);
        for judgement in self.judged.values_mut() {
            if judgement.live && judgement.until <= now {
                judgement.live = false;
                self.flipped = true;
            }
        }
    }

    /// If several frontends fall silent together, this node itself may be cut off. Its word would reach them when the
    /// cut ends, and each would answer for a partner that served all along. So they get their time once more: by then
    /// they have left this node.
    fn excuse_common_silence(&mut self, now: LocalTime) {
        let hears_nobody = self.last_heartbeat.is_some_and(|at| now >= at + self.lost_after / 2);
        if !hears_nobody
            || self.next_deadline().is_none_or(|deadline| now < deadline)
            || self.judged.values().filter(|judgement| judgement.live).count() < 2
        {
            return;
        }
        self.last_heartbeat = None;
        for judgement in self.judged.values_mut() {
            judgement.until = judgement.until.max(now + self.lost_after);
        }
    }

    /// Partners have changed, so each session must be told about those that it does not know yet.
    pub(super) fn tell_again(&mut self) {
        self.flipped = true;
    }

    pub(super) fn take_flipped(&mut self) -> bool {
        std::mem::take(&mut self.flipped)
    }

    pub(super) fn is_live(&self, frontend: &FrontendId) -> bool {
        self.judged.get(frontend).is_some_and(|j| j.live)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (FrontendId, bool)> {
        self.judged.iter().map(|(f, j)| (f.clone(), j.live))
    }

    pub(super) fn next_deadline(&self) -> Option<LocalTime> {
        self.judged.values().filter(|j| j.live).map(|j| j.until).min()
    }
}
