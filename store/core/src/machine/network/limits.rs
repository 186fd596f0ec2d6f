//! The MCLT and autonomy limits that sessions may still be using (R4).
//!
//! A disconnected session uses the last configuration it saw, so after a change the larger values apply to every
//! session that has not acknowledged it. The current values apply to the others, which have reported all their
//! earlier promises.

use super::pool::PoolState;
use crate::machine::Machine;
use leasehold_proto::pool::Pool;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::{LogIndex, PoolId};
use leasehold_proto::v1;
use std::time::Duration;

/// A pool's limits on what a disconnected session can promise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::machine) struct PromiseLimits {
    pub(in crate::machine) mclt: Duration,
    pub(in crate::machine) autonomy: Duration,
}

impl PromiseLimits {
    pub(super) fn of(pool: &Pool) -> Self {
        Self { mclt: pool.mclt.as_duration(), autonomy: pool.autonomy }
    }

    /// The row encoding: MCLT in seconds, autonomy in milliseconds.
    pub(super) fn to_wire(self) -> (u32, u64) {
        let mclt = u32::try_from(self.mclt.as_secs()).unwrap_or(u32::MAX);
        (mclt, u64::try_from(self.autonomy.as_millis()).unwrap_or(u64::MAX))
    }

    pub(super) fn from_wire(mclt_secs: u32, autonomy_ms: u64) -> Self {
        let is_unlimited = autonomy_ms == u64::MAX;
        let autonomy = if is_unlimited { Duration::MAX } else { Duration::from_millis(autonomy_ms) };
        Self { mclt: Duration::from_secs(u64::from(mclt_secs)), autonomy }
    }

    fn largest(self, other: Self) -> Self {
        Self { mclt: self.mclt.max(other.mclt), autonomy: self.autonomy.max(other.autonomy) }
    }
}

/// The limits for sessions that have not acknowledged the last change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::machine) struct UnackedLimits {
    largest: PromiseLimits,
    /// The log index of the last change.
    since: LogIndex,
}

impl UnackedLimits {
    /// All sessions know the present configuration. `largest` is kept, because sessions of a lost cluster may still use
    /// it.
    pub(super) fn all_acked(largest: PromiseLimits) -> Self {
        Self { largest, since: LogIndex(0) }
    }

    pub(super) fn to_row(self) -> v1::UnreadSpans {
        let (mclt_secs, autonomy_ms) = self.largest.to_wire();
        v1::UnreadSpans { mclt_secs, autonomy_ms, since_index: self.since.0 }
    }

    pub(super) fn from_row(row: v1::UnreadSpans) -> Self {
        Self {
            largest: PromiseLimits::from_wire(row.mclt_secs, row.autonomy_ms),
            since: LogIndex(row.since_index),
        }
    }
}

impl PoolState {
    /// The pool's largest limits so far.
    pub(super) fn largest_ever(&self) -> PromiseLimits {
        PromiseLimits { mclt: self.mclt_max, autonomy: self.autonomy_max }
    }

    /// The largest limits that any session may still use.
    pub(in crate::machine) fn worst_case_limits(&self) -> PromiseLimits {
        self.unacked.map_or(self.largest_ever(), |unacked| unacked.largest)
    }

    /// The largest limits that a session may use after acknowledging `acked`.
    pub(in crate::machine) fn limits_for(&self, acked: LogIndex) -> PromiseLimits {
        match self.unacked {
            Some(unacked) if acked >= unacked.since || is_off(Mechanism::LongerLimits) => {
                PromiseLimits::of(&self.pool)
            }
            _ => self.worst_case_limits(),
        }
    }

    /// Whether advancing from log index `from` to `to` passes the last change of limits.
    pub(in crate::machine) fn crosses_limit_change(&self, from: LogIndex, to: LogIndex) -> bool {
        self.unacked.is_some_and(|unacked| from < unacked.since && unacked.since <= to)
    }

    /// Records that the limits change to `new` at log index `at`. `all_acked` means that every session has
    /// acknowledged the previous change.
    pub(super) fn change_limits(&mut self, new: PromiseLimits, at: LogIndex, all_acked: bool) {
        let current = PromiseLimits::of(&self.pool);
        let before = if all_acked { current } else { self.worst_case_limits().largest(current) };
        if self.unacked.is_none() || new != current {
            self.unacked = Some(UnackedLimits { largest: before.largest(new), since: at });
        }
    }

    /// Inherits the limits of a pool whose leases migrate here at log index `at`. Sessions that have not acknowledged
    /// that index still use them.
    pub(super) fn inherit_limits(&mut self, former: PromiseLimits, at: LogIndex) {
        let since = self.unacked.map_or(at, |unacked| unacked.since.max(at));
        self.unacked = Some(UnackedLimits { largest: self.worst_case_limits().largest(former), since });
    }
}

impl Machine {
    /// Whether every session has acknowledged the last change of a pool's limits.
    pub(super) fn all_acked_limits(&self, id: PoolId) -> bool {
        let Some(unacked) = self.pools.get(&id).and_then(|state| state.unacked) else { return false };
        self.sessions.all_acked(unacked.since)
    }

    /// Runs on upgrade to a format that tracks which limits each session has seen. Older formats apply a pool's
    /// largest values so far to all sessions.
    pub(in crate::machine) fn init_unacked_limits(&mut self) {
        let unknown: Vec<PoolId> =
            self.pools.iter().filter(|(_, state)| state.unacked.is_none()).map(|(id, _)| *id).collect();
        let at = self.applied;
        for id in unknown {
            if let Some(state) = self.pools.get_mut(id) {
                state.inherit_limits(state.largest_ever(), at);
            }
        }
    }
}
