//! Clamps the times in a session's updates to what a correct frontend can send.
//!
//! Otherwise a faulty frontend could block an address forever, or delay the full expiry of every crashed session with
//! one excessive `acked_until`.
//!
//! The limits follow from R3 and R4. A frontend makes promises before its deadline or the lease's `acked_until`, for
//! at most one MCLT beyond that, and requests acknowledgement of at most T1 plus the longest lifetime. Clamping must
//! never shorten a real promise, or the lease would be freed too early. With unlimited autonomy, a promise can be
//! made at any time.

use super::promise::is_same_assignment;
use crate::machine::tables::{Cluster, PoolState, SessionTable};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Epoch;

/// How many lifetimes a promise may be ahead of cluster time.
///
/// Cluster time pauses without a leader, while a frontend past its deadline keeps extending leases until
/// `acked_until`, so reported times can run ahead. Without a bound, each such time could justify acknowledging a
/// later one. Normally two lifetimes are acknowledged, and an outage that uses up all eight is over before the next
/// one.
const LIFETIMES_AHEAD: u32 = 8;

/// Whether only a faulty frontend's update needs this clamping. A correct one's last contact time runs ahead while there
/// is no leader, and its late update may repeat the lifetime and expiry of an imported lease that has since ended.
pub(super) fn shows_fault(
    update: &LeaseUpdate,
    clamped: &LeaseUpdate,
    record: Option<&Lease>,
) -> bool {
    if matches!(update.kind, UpdateKind::Release | UpdateKind::Decline) {
        return false;
    }

    let is_late = record.is_some_and(|record| update.client_last_contact < record.state_since);
    // A Decline erases the import's end from the record, but not from a session that has yet to hear of it.
    let is_declined = record.is_some_and(|record| record.state == LeaseState::Abandoned);
    let may_repeat_import = (is_late || is_declined) && update.valid != clamped.valid;
    update.ack_until != clamped.ack_until
        || update.valid_until != clamped.valid_until && !may_repeat_import
}

/// Returns the clamped update, or `None` if it is within the limits.
pub(super) fn clamp_times(
    cluster: &Cluster,
    sessions: &SessionTable,
    epoch: Epoch,
    update: &LeaseUpdate,
    pool: &PoolState,
    record: Option<&Lease>,
) -> Option<LeaseUpdate> {
    let session = sessions.get(&epoch)?;
    let assignment = record.filter(|record| is_same_assignment(cluster, record, update));
    let acked_until = assignment.map_or(ClusterTime::ZERO, |r| r.acked_until);

    // The latest time at which the session can have made the promise.
    let deadline =
        session.extended_at + pool.autonomy_max + cluster.timing().margin(pool.autonomy_max);
    let longest = assignment.map_or(pool.valid_max, |r| r.valid.max(pool.valid_max));
    let furthest = cluster.time + longest.as_duration().saturating_mul(LIFETIMES_AHEAD);
    let latest = cluster.time.max(deadline).max(acked_until.min(furthest));

    // An imported lease may last longer than any promise, and frontends repeat its end.
    let recorded = assignment.map_or(ClusterTime::ZERO, |r| r.valid_until);
    let valid_until = update.valid_until.min(recorded.max(latest + pool.mclt_max));
    let valid = update.valid.min(longest);
    let preferred = update.preferred.min(valid);

    // T1 is part of the preferred lifetime, so the valid lifetime is an upper bound for it.
    let ack_until = update
        .ack_until
        .min(latest.after_lifetime(longest).after_lifetime(longest));
    let client_last_contact = update.client_last_contact.min(latest);

    let within_limits = valid_until == update.valid_until
        && valid == update.valid
        && preferred == update.preferred
        && ack_until == update.ack_until
        && client_last_contact == update.client_last_contact;
    if within_limits {
        return None;
    }

    Some(LeaseUpdate {
        valid_until,
        valid,
        preferred,
        ack_until,
        client_last_contact,
        ..update.clone()
    })
}
