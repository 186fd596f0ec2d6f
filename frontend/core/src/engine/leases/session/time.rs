//! A session's upper bound on cluster time, and its autonomy deadline (R4).
//!
//! Both derive from t0, the local time just before an answered batch was *first* sent. Resending does not change t0.
//!
//! - The store stamps the batch's log entry with cluster time S. Cluster time was thus at most S at t0, and is now at
//!   most S + (now - t0)(1 + drift) (docs/design/safety.md#cluster-time). The tightest bound is kept. Without a
//!   bound, nothing may be promised.
//! - If the store extended the session, autonomy counts from t0. After the deadline, a lease can be promised only
//!   until `acked_until`, without MCLT.

use crate::engine::leases::effects::ReplyEffects;
use leasehold_model::pool::Pool;
use leasehold_proto::lifetimes::Timing;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use std::time::Duration;

/// A longer pause ends the bound and the deadline until the store responds. It may be a return to a snapshot.
pub const PAUSE_MAX: Duration = Duration::from_secs(120);

/// A response that took longer tells too little about the leader's wall clock.
const WALL_CLOCK_DELAY_MAX: Duration = Duration::from_secs(1);

/// When an update was made, by the leader's wall clock. 0 if unknown.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::engine::leases) struct UpdateTime {
    pub(in crate::engine::leases) unix_ms: u64,
}

impl UpdateTime {
    /// See [`leasehold_proto::lease::LeaseUpdate::unix_secs`].
    pub(in crate::engine::leases) fn unix_secs(self) -> u32 {
        u32::try_from(self.unix_ms / 1000).unwrap_or(0)
    }
}

/// The session's time bounds, and the deadlines that the Replies being computed depend on.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine::leases) struct SessionTime {
    /// The store timestamp and first-send time that give the tightest bound on cluster time.
    proof: Option<(ClusterTime, LocalTime)>,
    /// The leader's wall clock showed at most this Unix time, in milliseconds, at this local time.
    wall_clock: Option<(u64, LocalTime)>,
    /// The bound is not used before this time, unless the store responds.
    suspended_until: LocalTime,
    extended_from: Option<LocalTime>,
    batch_started: Option<LocalTime>,
    earliest_deadline_used: LocalTime,
}

impl Default for SessionTime {
    fn default() -> Self {
        Self {
            proof: None,
            wall_clock: None,
            suspended_until: LocalTime::ZERO,
            extended_from: None,
            batch_started: None,
            earliest_deadline_used: LocalTime::NEVER,
        }
    }
}

impl SessionTime {
    /// The current upper bound on cluster time, if one is known.
    pub(super) fn now_at_most(&self, now: LocalTime, timing: &Timing) -> Option<ClusterTime> {
        let (stamp, sent) = self.proof?;
        (now >= self.suspended_until).then(|| bound(stamp, sent, now, timing))
    }

    /// Adopts a response's timestamp if it gives a tighter bound.
    pub(super) fn tighten_bound(
        &mut self,
        stamp: ClusterTime,
        first_sent: LocalTime,
        now: LocalTime,
        timing: &Timing,
    ) {
        let tighter = self
            .now_at_most(now, timing)
            .is_none_or(|known| bound(stamp, first_sent, now, timing) < known);
        if tighter {
            self.proof = Some((stamp, first_sent));
            self.suspended_until = LocalTime::ZERO;
        }
    }

    /// The time on the leader's wall clock. Unlike cluster time, it continues through an outage of the store. No promise
    /// may depend on it.
    pub(super) fn unix_ms(&self, now: LocalTime) -> Option<u64> {
        let (unix_ms, at) = self.wall_clock?;
        let elapsed_ms = u64::try_from(now.saturating_since(at).as_millis()).ok()?;
        unix_ms.checked_add(elapsed_ms)
    }

    /// Takes the wall-clock time from the response to a batch.
    pub(super) fn set_wall_clock(&mut self, unix_ms: u64, first_sent: LocalTime, now: LocalTime) {
        let is_prompt = now.saturating_since(first_sent) <= WALL_CLOCK_DELAY_MAX;
        if unix_ms != 0 && (is_prompt || self.wall_clock.is_none()) {
            self.wall_clock = Some((unix_ms, first_sent));
        }
    }

    /// Records that the store extended the session in response to a batch first sent at `first_sent`.
    pub(super) fn record_extension(&mut self, first_sent: LocalTime) {
        self.extended_from = Some(
            self.extended_from
                .map_or(first_sent, |known| known.max(first_sent)),
        );
    }

    /// Accounts for time that the local clock may have missed. Replies already computed are not sent.
    pub(super) fn add_pause(
        &mut self,
        pause: Duration,
        suspended_until: LocalTime,
        timing: &Timing,
    ) {
        self.batch_started = None;
        self.suspended_until = self.suspended_until.max(suspended_until);
        self.wall_clock = None;

        if pause > PAUSE_MAX {
            self.proof = None;
            self.extended_from = None;
            return;
        }

        if let Some((stamp, _)) = &mut self.proof {
            *stamp = bound(*stamp, LocalTime::ZERO, LocalTime::ZERO + pause, timing);
        }

        // Local time has no values before the machine's boot.
        self.extended_from = match self.extended_from {
            Some(from) if from >= LocalTime::ZERO + pause => Some(from - pause),
            _ => None,
        };
    }

    /// The first-send time of the last batch that extended the session.
    pub(in crate::engine::leases) fn extended_from(&self) -> Option<LocalTime> {
        self.extended_from
    }

    /// Ends autonomy until the store extends the session again.
    pub(super) fn end_autonomy(&mut self) {
        self.extended_from = None;
    }

    /// When autonomy ends for leases of a pool. `None` if the session was never extended.
    pub(in crate::engine::leases) fn deadline(&self, pool: &Pool) -> Option<LocalTime> {
        let from = self.extended_from?;
        Some(if has_unlimited_autonomy(pool) {
            LocalTime::NEVER
        } else {
            from + pool.autonomy
        })
    }

    /// Whether the session is before its autonomy deadline for a pool.
    pub(super) fn is_before_deadline(&self, now: LocalTime, pool: &Pool) -> bool {
        self.deadline(pool).is_some_and(|deadline| now < deadline)
    }

    /// How far a lease may run past `acked_until` if it is promised now: the pool's MCLT before the deadline, zero
    /// after it.
    pub(in crate::engine::leases) fn lead_time(&self, now: LocalTime, pool: &Pool) -> Lifetime {
        if self.is_before_deadline(now, pool) {
            pool.mclt
        } else {
            Lifetime::ZERO
        }
    }

    /// Records that a Reply in the current batch depends on this pool's autonomy.
    pub(super) fn use_autonomy(&mut self, pool: &Pool, effects: &mut ReplyEffects) {
        if let Some(deadline) = self.deadline(pool) {
            self.earliest_deadline_used = self.earliest_deadline_used.min(deadline);
            effects.add_deadline(deadline);
        }
    }

    /// Adds an earlier Reply to the current batch if it may still be sent. The batch inherits its time limits.
    pub(super) fn join(
        &mut self,
        now: LocalTime,
        computed: LocalTime,
        deadline: LocalTime,
        timing: &Timing,
    ) -> bool {
        let Some(started) = self.batch_started else {
            return false;
        };
        if now.saturating_since(computed) > send_margin(timing) || now >= deadline {
            return false;
        }

        self.batch_started = Some(started.min(computed));
        self.earliest_deadline_used = self.earliest_deadline_used.min(deadline);
        true
    }

    /// Starts a batch of Replies.
    pub(super) fn start_batch(&mut self, now: LocalTime) {
        self.batch_started = Some(now);
        self.earliest_deadline_used = LocalTime::NEVER;
    }

    /// The exclusive deadline for passing the batch to the kernel.
    pub(super) fn send_before(&self, timing: &Timing) -> LocalTime {
        let Some(started) = self.batch_started else {
            return LocalTime::ZERO;
        };
        (started + send_delay_max(timing) + Duration::from_nanos(1))
            .min(self.earliest_deadline_used)
    }
}

fn has_unlimited_autonomy(pool: &Pool) -> bool {
    pool.autonomy == Duration::MAX || is_off(Mechanism::AutonomyDeadline)
}

/// R4: how long after its batch was started a Reply may be sent. The store's safety margin covers no more.
fn send_delay_max(timing: &Timing) -> Duration {
    if is_off(Mechanism::SendDeadline) {
        Duration::MAX
    } else {
        send_margin(timing)
    }
}

/// The upper bound on cluster time at `now`, given that it was at most `stamp` at `sent`.
fn bound(stamp: ClusterTime, sent: LocalTime, now: LocalTime, timing: &Timing) -> ClusterTime {
    let elapsed = now.saturating_since(sent);
    // Cluster time counts whole milliseconds. Rounding down would break the upper bound.
    let up = Duration::from_millis(u64::from(!elapsed.subsec_nanos().is_multiple_of(1_000_000)));
    stamp
        + elapsed
            .saturating_add(timing.drift(elapsed))
            .saturating_add(up)
}

/// The part of the safety margin allotted to sending.
fn send_margin(timing: &Timing) -> Duration {
    Duration::from_millis(u64::from(timing.send_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_time_is_bounded_by_the_tightest_proof() {
        let timing = Timing::default();
        let at = LocalTime::from_millis;
        let mut time = SessionTime::default();
        assert_eq!(time.now_at_most(at(0), &timing), None);

        time.tighten_bound(ClusterTime::from_millis(5000), at(1000), at(3000), &timing);
        assert_eq!(
            time.now_at_most(at(3000), &timing),
            Some(ClusterTime::from_millis(7002))
        );

        // A slow response gives a looser bound.
        time.tighten_bound(ClusterTime::from_millis(9000), at(1000), at(3000), &timing);
        assert_eq!(
            time.now_at_most(at(3000), &timing),
            Some(ClusterTime::from_millis(7002))
        );

        time.tighten_bound(ClusterTime::from_millis(6900), at(3000), at(3000), &timing);
        assert_eq!(
            time.now_at_most(at(3000), &timing),
            Some(ClusterTime::from_millis(6900))
        );

        // Fractions of a millisecond round up.
        let later = LocalTime::from_nanos(3_000_000_001);
        assert_eq!(
            time.now_at_most(later, &timing),
            Some(ClusterTime::from_millis(6901))
        );
    }
}
