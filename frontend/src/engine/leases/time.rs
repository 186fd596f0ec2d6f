//! Time in one session: an upper bound of cluster time, and until when the session may promise on its own (R4).
//!
//! Both rest on *the moment before the first sending* of a batch that the store answered. A batch that is sent again
//! keeps its first moment.
//!
//! - The store stamps the batch's log entry with cluster time S. So cluster time was at most S at the local time t0 of
//!   the sending, and now it is at most S + (now - t0)(1 + rho) (docs/design/safety.md#cluster-time). The tightest bound is
//!   kept. Without any, nothing may be promised.
//! - If the store extended the session, the autonomy deadline counts from t0. Past it, a lease can be promised only
//!   until `acked_until`, without MCLT.
//!
//! In pools whose Replies wait for the commit (FO-903), a [`CommitWait`] links a Reply to its updates: by the position
//! of the last one in the queue, compared with the position up to which the store has answered. Whoever sends such a
//! Reply first calls [`Leases::may_release`].

use super::Leases;
use leasehold_proto::lifetimes::Timing;
use leasehold_proto::pool::Pool;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::words::{Epoch, PoolId};
use std::time::Duration;

/// How many kept slots are checked before a batch of packets. The packets of one batch cannot use more than that.
const KEPT_PER_BATCH: u32 = 512;

/// What the session knows of time, and the deadlines that the Replies being computed depend on.
#[derive(Debug, Clone, Copy)]
pub(super) struct SessionTime {
    /// The stamp and the first sending that give the tightest bound of cluster time.
    proof: Option<(ClusterTime, LocalTime)>,
    extended_from: Option<LocalTime>,
    batch_begun: Option<LocalTime>,
    earliest_deadline_used: LocalTime,
    reply_deadline_used: LocalTime,
}

impl Default for SessionTime {
    fn default() -> Self {
        Self {
            proof: None,
            extended_from: None,
            batch_begun: None,
            earliest_deadline_used: LocalTime::NEVER,
            reply_deadline_used: LocalTime::NEVER,
        }
    }
}

impl SessionTime {
    /// The upper bound of cluster time now; `None` without any proof.
    pub(super) fn now_at_most(&self, now: LocalTime, timing: &Timing) -> Option<ClusterTime> {
        self.proof.map(|(stamp, sent)| bound(stamp, sent, now, timing))
    }

    /// Takes the proof of a new answer, if it gives a tighter bound.
    pub(super) fn prove(
        &mut self,
        stamp: ClusterTime,
        first_sent: LocalTime,
        now: LocalTime,
        timing: &Timing,
    ) {
        let tighter =
            self.now_at_most(now, timing).is_none_or(|known| bound(stamp, first_sent, now, timing) < known);
        if tighter {
            self.proof = Some((stamp, first_sent));
        }
    }

    /// The store extended the session. `first_sent`: when the answered batch was first sent.
    pub(super) fn extended(&mut self, first_sent: LocalTime) {
        self.extended_from = Some(self.extended_from.map_or(first_sent, |known| known.max(first_sent)));
    }

    /// Forgets bound and deadline, for a new session or because the machine may have been paused. Replies that were
    /// computed before this are not sent.
    pub(super) fn forget(&mut self) {
        (self.proof, self.extended_from, self.batch_begun) = (None, None, None);
    }

    /// The time of first sending of the last batch with which the store extended the session.
    pub(super) fn extended_from(&self) -> Option<LocalTime> {
        self.extended_from
    }

    /// Ends autonomy until the store extends the session again.
    pub(super) fn end_autonomy(&mut self) {
        self.extended_from = None;
    }

    /// When autonomy ends for leases of a pool. `None` if the session was never extended.
    pub(super) fn deadline(&self, pool: &Pool) -> Option<LocalTime> {
        let from = self.extended_from?;
        let is_endless = pool.autonomy == Duration::MAX || is_off(Mechanism::AutonomyDeadline);
        Some(if is_endless { LocalTime::NEVER } else { from + pool.autonomy })
    }

    /// Whether the session is before its autonomy deadline for a pool.
    pub(super) fn is_before_deadline(&self, now: LocalTime, pool: &Pool) -> bool {
        self.deadline(pool).is_some_and(|deadline| now < deadline)
    }

    /// How far a lease may run past `acked_until` if it is promised now: the pool's MCLT before the deadline, zero
    /// after it.
    pub(super) fn lead(&self, now: LocalTime, pool: &Pool) -> Lifetime {
        if self.is_before_deadline(now, pool) { pool.mclt } else { Lifetime::ZERO }
    }

    /// Notes that a Reply of the present batch needs autonomy in this pool.
    pub(super) fn autonomy_used(&mut self, pool: &Pool) {
        if let Some(deadline) = self.deadline(pool) {
            self.earliest_deadline_used = self.earliest_deadline_used.min(deadline);
            self.reply_deadline_used = self.reply_deadline_used.min(deadline);
        }
    }

    /// Begins a new Reply.
    pub(super) fn reply_begin(&mut self) {
        self.reply_deadline_used = LocalTime::NEVER;
    }

    /// The earliest deadline on which the present Reply depends.
    pub(super) fn reply_deadline(&self) -> LocalTime {
        self.reply_deadline_used
    }

    /// Adds a Reply that was computed earlier to the present batch, if it may still be sent. The batch then also obeys
    /// the time limits of that Reply.
    pub(super) fn join(
        &mut self,
        now: LocalTime,
        computed: LocalTime,
        deadline: LocalTime,
        timing: &Timing,
    ) -> bool {
        let Some(begun) = self.batch_begun else { return false };
        if now.saturating_since(computed) > send_share(timing) || now >= deadline {
            return false;
        }
        self.batch_begun = Some(begun.min(computed));
        self.earliest_deadline_used = self.earliest_deadline_used.min(deadline);
        true
    }

    /// Begins a batch of Replies.
    pub(super) fn batch_begin(&mut self, now: LocalTime) {
        self.batch_begun = Some(now);
        self.earliest_deadline_used = LocalTime::NEVER;
    }

    /// The first moment at which the batch may not be given to the kernel any more.
    pub(super) fn send_before(&self, timing: &Timing) -> LocalTime {
        let Some(begun) = self.batch_begun else { return LocalTime::ZERO };
        let share = if is_off(Mechanism::SendShare) { Duration::MAX } else { send_share(timing) };
        (begun + share + Duration::from_nanos(1)).min(self.earliest_deadline_used)
    }
}

/// The updates and the time limits of one Reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommitWait {
    /// The session that made the promises.
    epoch: Epoch,
    /// Position of the Reply's last update in the queue of updates.
    position: u64,
    /// How long the Reply may wait for the commit.
    wait: Duration,
    /// The earliest autonomy deadline among the promised leases.
    deadline: LocalTime,
}

impl CommitWait {
    /// How long the Reply may wait for the commit: the longest `commit_wait` among the pools of its leases.
    #[must_use]
    pub fn wait(&self) -> Duration {
        self.wait
    }
}

impl Leases {
    /// The upper bound of cluster time; `None` if the store has proved none in this session.
    #[must_use]
    pub fn cluster_time_at_most(&self, now: LocalTime) -> Option<ClusterTime> {
        self.time.now_at_most(now, &self.timing())
    }

    /// Begins a batch of Replies, to be checked by [`Leases::send_before`].
    pub fn batch_begin(&mut self, now: LocalTime) {
        self.time.batch_begin(now);
        self.release_kept(now, KEPT_PER_BATCH);
    }

    /// R4: the Replies since [`Leases::batch_begin`] may be sent only before this moment.
    #[must_use]
    pub fn send_before(&self) -> LocalTime {
        self.time.send_before(&self.timing())
    }

    /// Begins a Reply: the leases that are given and extended from now on belong to it.
    pub fn reply_begin(&mut self) {
        self.commit_wait = None;
        self.awaited.take();
        self.passed_pool.take();
        self.time.reply_begin();
    }

    /// What the present Reply has to wait for; `None` if it need not wait. It began with [`Leases::reply_begin`].
    #[must_use]
    pub fn reply_commit_wait(&self) -> Option<CommitWait> {
        Some(CommitWait { deadline: self.time.reply_deadline(), ..self.commit_wait? })
    }

    /// Whether the store has answered all updates of a Reply. If their session is over, the updates are void, and
    /// there is nothing left to wait for.
    #[must_use]
    pub fn is_committed(&self, wait: &CommitWait) -> bool {
        wait.epoch != self.session.epoch() || wait.position < self.session.decided_before()
    }

    /// Changes with each answer that commits something. While it stays the same, held Replies need not be checked
    /// again.
    #[must_use]
    pub fn committed(&self) -> (Epoch, u64) {
        (self.session.epoch(), self.session.decided_before())
    }

    /// R4's last check for one held Reply. This session must have computed it, at most `send` ago, and its
    /// deadline must not have passed. If so, the Reply joins the present batch of Replies, and the batch also obeys
    /// its time limits.
    pub fn may_release(&mut self, now: LocalTime, computed: LocalTime, wait: &CommitWait) -> bool {
        let timing = self.timing();
        wait.epoch == self.session.epoch() && self.time.join(now, computed, wait.deadline, &timing)
    }

    /// Notes that the present Reply promises a lease of a pool that waits for the commit. `at`: the record, whose
    /// update is queued.
    pub(super) fn note_commit_wait(&mut self, pool: PoolId, at: u32) {
        let wait_ms = self.network.pool(pool).map_or(0, |pool| pool.commit_wait_ms);
        let position = self.records.get(at).map_or(0, |record| record.dirty_at());
        self.dirty.await_up_to(position);
        let wait = Duration::from_millis(u64::from(wait_ms));
        let before = self.commit_wait.map_or((0, Duration::ZERO), |wait| (wait.position, wait.wait));
        self.commit_wait = Some(CommitWait {
            epoch: self.session.epoch(),
            position: position.max(before.0),
            wait: wait.max(before.1),
            deadline: LocalTime::NEVER,
        });
    }
}

fn bound(stamp: ClusterTime, sent: LocalTime, now: LocalTime, timing: &Timing) -> ClusterTime {
    let elapsed = now.saturating_since(sent);
    // Cluster time counts whole milliseconds. Rounding down would break the upper bound.
    let up = Duration::from_millis(u64::from(!elapsed.subsec_nanos().is_multiple_of(1_000_000)));
    stamp + elapsed.saturating_add(timing.drift(elapsed)).saturating_add(up)
}

/// The part of the guard that is allowed for sending.
fn send_share(timing: &Timing) -> Duration {
    Duration::from_millis(u64::from(timing.send_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_time_is_bounded_by_the_tightest_proof() {
        let (timing, at) = (Timing::default(), LocalTime::from_millis);
        let mut time = SessionTime::default();
        assert_eq!(time.now_at_most(at(0), &timing), None);
        time.prove(ClusterTime::from_millis(5000), at(1000), at(3000), &timing);
        assert_eq!(time.now_at_most(at(3000), &timing), Some(ClusterTime::from_millis(7002)));
        // An answer that took long proves less.
        time.prove(ClusterTime::from_millis(9000), at(1000), at(3000), &timing);
        assert_eq!(time.now_at_most(at(3000), &timing), Some(ClusterTime::from_millis(7002)));
        time.prove(ClusterTime::from_millis(6900), at(3000), at(3000), &timing);
        assert_eq!(time.now_at_most(at(3000), &timing), Some(ClusterTime::from_millis(6900)));
        // Parts of a millisecond round up.
        let later = LocalTime::from_nanos(3_000_000_001);
        assert_eq!(time.now_at_most(later, &timing), Some(ClusterTime::from_millis(6901)));
    }
}
