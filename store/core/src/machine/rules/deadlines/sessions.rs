//! R4: until when a session may be extended, and when it has fully expired.

use crate::machine::rules::membership::{is_extendable, pools_of};
use crate::machine::tables::{Cluster, LeaseTable, PoolState, PoolTable, Session, SessionTable};
use leasehold_proto::lifetimes;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId, RelationshipId};
use std::time::Duration;

/// Whether a frontend may have a session. Opening one (`Epoch::NONE`) requires it to be configured. A removed
/// frontend may keep its session while it may have promises to report.
///
/// A certificate alone is not enough, because a session receives leases and the Reconfigure secret. Limitation:
/// refusing a frontend does not close its session, so reservations may wait for it as after a crash.
pub(crate) fn admits(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    leases: &LeaseTable,
    frontend: &FrontendId,
    epoch: Epoch,
) -> bool {
    cluster.is_configured(frontend)
        || sessions
            .get(&epoch)
            .is_some_and(|session| has_unreported(cluster, sessions, pools, leases, session))
}

/// Whether a session may have unreported promises in a relationship that its frontend has left.
fn has_unreported(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    leases: &LeaseTable,
    session: &Session,
) -> bool {
    if session.closed {
        return false;
    }

    sessions.relationships.iter().any(|(id, members)| {
        let left_at = members.frontends.get(&session.frontend).copied().flatten();
        left_at.is_some_and(|left| session.acked_index < left)
            && !is_fully_expired_in(cluster, pools, leases, *id, session)
    })
}

/// Whether a session has fully expired for all leases of a relationship.
pub(crate) fn is_fully_expired_in(
    cluster: &Cluster,
    pools: &PoolTable,
    leases: &LeaseTable,
    relationship: RelationshipId,
    session: &Session,
) -> bool {
    let mut own_pools = pools
        .with_distinct_limits()
        .filter(|p| p.pool.relationship == relationship);
    own_pools.all(|p| is_fully_expired(cluster, session, p, leases.acked_until_max()))
}

/// R4: whether a session may be extended. It must be the current session of a configured frontend, not closed,
/// and must never have passed its deadline.
pub(crate) fn may_extend(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    session: &Session,
) -> bool {
    let is_past = session.is_terminated() || cluster.time >= deadline_of(sessions, pools, session);
    let allowed =
        !is_past || (is_off(Mechanism::NoExtensionPastDeadline) && session.superseded_by.is_none());
    allowed && !session.closed && !session.journal_accepted && is_extendable(cluster, session)
}

/// The time after which a session can no longer be extended, based on the shortest autonomy among its pools. A
/// session without pools cannot assign leases and has no deadline.
///
/// The shortest autonomy applies because sessions are extended as a whole. A later extension could revive the
/// session's right to ranges of that pool which the store has already reopened.
pub(crate) fn deadline_of(
    sessions: &SessionTable,
    pools: &PoolTable,
    session: &Session,
) -> ClusterTime {
    let autonomies = pools_of(sessions, pools, &session.frontend)
        .map(|p| p.limits_for(session.acked_index).autonomy);
    let autonomy = autonomies.min().unwrap_or(Duration::MAX);
    deadline(session, autonomy)
}

/// R4: when every promise that a session may have made for a lease has run out. `acked_until` is the lease's, or
/// zero for an unrecorded address.
pub(crate) fn full_expiry(
    cluster: &Cluster,
    session: &Session,
    pool: &PoolState,
    acked_until: ClusterTime,
) -> ClusterTime {
    if session.closed {
        return ClusterTime::ZERO;
    }

    let limits = pool.limits_for(session.acked_index);
    let deadline = deadline(session, limits.autonomy);

    // A session that receives no more events cannot rely on an acknowledgement that came later.
    let acked_until = session
        .knows_until
        .map_or(acked_until, |known| known.min(acked_until));

    lifetimes::full_expiry(
        session.extended_at,
        deadline,
        acked_until,
        limits.mclt,
        &cluster.timing(),
    )
}

/// R4: whether a session has fully expired for a lease or address. Regardless of the time, it must first have
/// been closed or terminated.
pub(crate) fn is_fully_expired(
    cluster: &Cluster,
    session: &Session,
    pool: &PoolState,
    acked_until: ClusterTime,
) -> bool {
    (session.closed || session.is_terminated())
        && cluster.time >= full_expiry(cluster, session, pool, acked_until)
}

/// R4: when a session's autonomy ends in pools with this autonomy.
fn deadline(session: &Session, autonomy: Duration) -> ClusterTime {
    let granted = if autonomy == Duration::MAX {
        ClusterTime::NEVER
    } else {
        session.extended_at + autonomy
    };
    session
        .autonomy_ended()
        .map_or(granted, |ended| granted.min(ended))
}
