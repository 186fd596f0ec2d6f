//! R3 and R4: how much time the session may promise, and until when its Replies may be sent.

use super::Session;
use crate::engine::leases::effects::{CommitWait, ReplyEffects};
use crate::engine::leases::own_network::OwnNetwork;
use leasehold_model::pool::Pool;
use leasehold_proto::lifetimes::{DesiredLifetimes, LifetimeHint, Promise, promise};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::types::{Epoch, PoolId};

impl Session {
    /// Whether this session is before its autonomy deadline for a pool (R4). Until then the store waits for it, so no
    /// lease that it knows as Active can have been freed.
    pub(in crate::engine::leases) fn is_autonomous(
        &self,
        network: &OwnNetwork,
        now: LocalTime,
        pool: PoolId,
    ) -> bool {
        // The store stops waiting when it applies the closing batch, whose acknowledgement may never arrive.
        !self.has_closed()
            && network
                .pool(pool)
                .is_some_and(|pool| self.time.lead_time(now, pool) > Lifetime::ZERO)
    }

    /// R3 with the MCLT that R4 allows now; `None` if no time may be promised.
    pub(in crate::engine::leases) fn bounded_promise(
        &self,
        now: LocalTime,
        pool: &Pool,
        acked_until: ClusterTime,
        lifetimes: LifetimeHint,
    ) -> Option<Promise> {
        let now_at_most = self.cluster_time_at_most(now)?;
        let mclt = self.time.lead_time(now, pool);
        let (preferred, valid) = pool.desired(lifetimes);
        let desired = DesiredLifetimes {
            preferred,
            valid,
            mclt,
            timers: pool.timers_for(lifetimes),
        };
        Some(promise(now_at_most, acked_until, desired)).filter(|p| p.valid > Lifetime::ZERO)
    }

    /// Records that a Reply depends on this pool's autonomy.
    pub(in crate::engine::leases) fn use_autonomy(
        &mut self,
        pool: &Pool,
        effects: &mut ReplyEffects,
    ) {
        self.time.use_autonomy(pool, effects);
    }

    pub(in crate::engine::leases) fn start_batch(&mut self, now: LocalTime) {
        self.time.start_batch(now);
    }

    /// R4: the deadline for sending the Replies computed since [`Session::start_batch`].
    pub(crate) fn send_before(&self) -> LocalTime {
        self.time.send_before(&self.timing)
    }

    /// Whether the store has answered all of a Reply's updates. Also true once their session has ended, which voids
    /// them.
    pub(crate) fn is_committed(&self, wait: &CommitWait) -> bool {
        wait.epoch != self.epoch() || wait.position < self.decided_before()
    }

    /// The commit position. Pending replies need rechecking only when it changes.
    pub(crate) fn committed(&self) -> (Epoch, u64) {
        (self.epoch(), self.decided_before())
    }

    /// R4's final check for a pending reply: it was computed by this session, at most `send` ago, and its deadline
    /// has not passed. On success it joins the current batch of Replies, which inherits its time limits.
    pub(crate) fn may_release(
        &mut self,
        now: LocalTime,
        computed: LocalTime,
        wait: &CommitWait,
    ) -> bool {
        wait.epoch == self.epoch() && self.time.join(now, computed, wait.deadline, &self.timing)
    }
}
