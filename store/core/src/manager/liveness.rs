//! Heartbeat-based failure detection for frontends. It may be wrong; it affects only which partner answers, never
//! address ownership (docs/design/failover.md#failure-detection).
//!
//! Every transition sets `changed`, which stays set until the frontends are notified.

use leasehold_proto::time::LocalTime;
use leasehold_proto::types::FrontendId;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Debug)]
pub(super) struct Liveness {
    timeout: Duration,
    states: BTreeMap<FrontendId, FrontendState>,
    changed: bool,
    /// Arrival time of the last heartbeat from any frontend. `None` after all deadlines have been extended.
    last_heartbeat: Option<LocalTime>,
}

#[derive(Debug, Clone, Copy)]
struct FrontendState {
    live: bool,
    /// A live frontend is marked down if no heartbeat arrives by this time.
    until: LocalTime,
}

impl Liveness {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            states: BTreeMap::new(),
            changed: false,
            last_heartbeat: None,
        }
    }

    /// Presumes these frontends live until they have had time to reconnect to a new leader.
    pub(super) fn presume_live(
        &mut self,
        frontends: impl Iterator<Item = FrontendId>,
        now: LocalTime,
    ) {
        let until = now + self.timeout * 2;
        self.states = frontends
            .map(|f| (f, FrontendState { live: true, until }))
            .collect();
        self.changed = true;
    }

    /// Resets all state on loss of leadership.
    pub(super) fn clear(&mut self) {
        self.states.clear();
        self.changed = false;
        self.last_heartbeat = None;
    }

    /// Records a heartbeat from any frontend, which shows that this node is not isolated.
    pub(super) fn record_heartbeat(&mut self, now: LocalTime) {
        self.last_heartbeat = Some(now);
    }

    /// Adds a frontend as down, unless it is already tracked.
    pub(super) fn track(&mut self, frontend: &FrontendId) {
        if !self.states.contains_key(frontend) {
            self.states.insert(
                frontend.clone(),
                FrontendState {
                    live: false,
                    until: LocalTime::ZERO,
                },
            );
        }
    }

    pub(super) fn mark_live(&mut self, frontend: &FrontendId, now: LocalTime) {
        let until = now + self.timeout;
        match self.states.get_mut(frontend) {
            Some(state) => {
                self.changed |= !state.live;
                *state = FrontendState { live: true, until };
            }
            None => {
                self.states
                    .insert(frontend.clone(), FrontendState { live: true, until });
                self.changed = true;
            }
        }
    }

    pub(super) fn mark_down(&mut self, frontend: &FrontendId) {
        if let Some(state) = self.states.get_mut(frontend) {
            self.changed |= state.live;
            state.live = false;
        }
    }

    /// Brings a frontend's heartbeat deadline forward to `until`, if that is earlier.
    pub(super) fn shorten_deadline(&mut self, frontend: &FrontendId, until: LocalTime) {
        if let Some(state) = self.states.get_mut(frontend) {
            state.until = state.until.min(until);
        }
    }

    pub(super) fn set_deadline(&mut self, frontend: &FrontendId, until: LocalTime) {
        if let Some(state) = self.states.get_mut(frontend) {
            state.until = until;
        }
    }

    /// Marks frontends down whose heartbeat deadline has passed.
    pub(super) fn tick(&mut self, now: LocalTime) {
        self.extend_if_isolated(now);
        for state in self.states.values_mut() {
            if state.live && state.until <= now {
                state.live = false;
                self.changed = true;
            }
        }
    }

    /// If several frontends go silent together, this node may be the one that is partitioned. Its liveness reports
    /// would arrive when the partition heals, and each frontend would take over from a healthy partner. So the
    /// deadlines are extended once, by which time the frontends will have left this node.
    fn extend_if_isolated(&mut self, now: LocalTime) {
        let all_silent = self
            .last_heartbeat
            .is_some_and(|at| now >= at + self.timeout / 2);
        if !all_silent
            || self.next_deadline().is_none_or(|deadline| now < deadline)
            || self.states.values().filter(|state| state.live).count() < 2
        {
            return;
        }

        self.last_heartbeat = None;
        for state in self.states.values_mut() {
            state.until = state.until.max(now + self.timeout);
        }
    }

    /// Forces a broadcast, so that sessions learn about new partners.
    pub(super) fn mark_changed(&mut self) {
        self.changed = true;
    }

    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    pub(super) fn is_live(&self, frontend: &FrontendId) -> bool {
        self.states.get(frontend).is_some_and(|s| s.live)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (FrontendId, bool)> {
        self.states.iter().map(|(f, s)| (f.clone(), s.live))
    }

    pub(super) fn next_deadline(&self) -> Option<LocalTime> {
        self.states
            .values()
            .filter(|s| s.live)
            .map(|s| s.until)
            .min()
    }
}
