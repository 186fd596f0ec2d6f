//! Limits the times in a session's updates to those that a correct frontend can send.
//!
//! A lease that never ends keeps its address from everybody. One `acked_until` that is too late delays the moment at
//! which any crashed session is dead for certain. So a broken frontend must not be able to set such times.
//!
//! The limits follow from R3 and R4. A frontend makes promises before its deadline, or before a lease's `acked_until`.
//! It promises at most MCLT beyond that. It asks for an acknowledgement of at most T1 and the longest lifetime more.
//! The limits never shorten a true promise: the store would then free a lease too early. In a pool with unlimited
//! autonomy, the moment of a promise has no limit.

use crate::machine::Machine;
use crate::machine::network::PoolState;
use leasehold_proto::lease::{Lease, LeaseUpdate, UpdateKind};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::Epoch;

/// The most lifetimes by which the times of a promise may lie ahead of cluster time.
///
/// Cluster time stands still while there is no leader, and a frontend past its deadline still extends leases until
/// `acked_until`. So the times that it tells afterwards may lie ahead of cluster time. Without a bound, each such time
/// could be a reason to acknowledge an even later one. Why 8: in ordinary times two lifetimes are acknowledged, and an
/// outage that uses up all eight is over before the next one.
const LIFETIMES_AHEAD: u32 = 8;

/// Whether two updates make the same promise. The time at which the client was last heard is not compared: the
/// frontend's estimate of cluster time runs ahead while no store node leads. So a correction of that time does not mean
/// that the frontend is broken. Nor does one of the lifetime: a late update may repeat that of an imported lease whose
/// record is gone.
pub(super) fn promises_alike(a: &LeaseUpdate, b: &LeaseUpdate) -> bool {
    let promise = |u: &LeaseUpdate| (u.valid_until, u.ack_until);
    matches!(a.kind, UpdateKind::Release | UpdateKind::Decline) || promise(a) == promise(b)
}

impl Machine {
    /// The update with its times cut down to the limits. None if all its times are within them.
    pub(super) fn times_bounded(
        &self,
        epoch: Epoch,
        update: &LeaseUpdate,
        pool: &PoolState,
        record: Option<&Lease>,
    ) -> Option<LeaseUpdate> {
        let session = self.sessions.get(&epoch)?;
        let holding = record.filter(|record| self.is_same_holding(record, update));
        let acked_until = holding.map_or(ClusterTime::ZERO, |r| r.acked_until);
        let deadline = session.extended_at + pool.autonomy_max + self.timing().guard(pool.autonomy_max);
        let longest = holding.map_or(pool.valid_max, |r| r.valid.max(pool.valid_max));
        let furthest = self.time + longest.span().saturating_mul(LIFETIMES_AHEAD);
        let latest = self.time.max(deadline).max(acked_until.min(furthest));
        // An imported lease may last longer than any promise, and frontends repeat its end.
        let on_record = holding.map_or(ClusterTime::ZERO, |r| r.valid_until);
        let valid_until = update.valid_until.min(on_record.max(latest + pool.mclt_max));
        let valid = update.valid.min(longest);
        let preferred = update.preferred.min(valid);
        // T1 is part of the preferred lifetime, so the valid lifetime is an upper bound for it.
        let ack_until = update.ack_until.min(latest.after_lifetime(longest).after_lifetime(longest));
        let client_last_contact = update.client_last_contact.min(latest);
        let is_sound = (valid_until, valid, preferred, ack_until, client_last_contact)
            == (
                update.valid_until,
                update.valid,
                update.preferred,
                update.ack_until,
                update.client_last_contact,
            );
        let bounded = || {
            let update = update.clone();
            LeaseUpdate { valid_until, valid, preferred, ack_until, client_last_contact, ..update }
        };
        (!is_sound).then(bounded)
    }
}
