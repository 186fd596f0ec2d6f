//! R2: when a pool lease ends, and when it may be freed.
//!
//! When a lease ends (expired, released or reset), its relationship's sessions are notified, and its version is that
//! log index. It becomes free once every session that could have extended it has either fully expired, or
//! acknowledged that index after all its own earlier updates.
//!
//! A session superseded before the assignment was created cannot have extended it. It learns that it was superseded
//! before it learns of the lease, and from then on extends no newer lease (R6).

use super::sessions::{full_expiry, is_fully_expired};
use crate::machine::rules::membership::{leases_belong_to_lines, left_at, may_know, may_report};
use crate::machine::tables::{Cluster, LeaseTable, PoolState, PoolTable, Session, SessionTable};
use leasehold_proto::lease::{Lease, LeaseExtra, LeaseState};
use leasehold_proto::lifetimes::expires_at;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{LogIndex, Prefix, RelationshipId, UpdateSeq};
use std::time::Duration;

/// When an active lease expires, or when the quarantine of a declined one ends.
pub(crate) fn end_time(
    cluster: &Cluster,
    pools: &PoolTable,
    leases: &LeaseTable,
    lease: &Lease,
) -> ClusterTime {
    match lease.state {
        // After a restore, old sessions may have promised more than the record shows (FO-907).
        LeaseState::Active => {
            let expires = expires_at(lease.valid_until, lease.valid, &cluster.timing());
            expires.max(cluster.held_for_old_promises(lease))
        }
        LeaseState::Abandoned => quarantine_end(cluster, pools, leases, lease),
        _ => ClusterTime::NEVER,
    }
}

/// When a declined address may be reused: after the quarantine and all its promises have ended (FO-509).
fn quarantine_end(
    cluster: &Cluster,
    pools: &PoolTable,
    leases: &LeaseTable,
    lease: &Lease,
) -> ClusterTime {
    let Some(pool) = pools.get(&lease.pool) else {
        return ClusterTime::NEVER;
    };

    // A Decline leaves no lifetime, and so needs no margin.
    let promises_expiry = if lease.valid == Lifetime::ZERO && cluster.format.declines_end_promises()
    {
        lease.valid_until
    } else {
        expires_at(lease.valid_until, lease.valid, &cluster.timing())
    };
    let requested = leases.quarantines.get(&lease.prefix).copied();
    requested
        .unwrap_or(lease.state_since + pool.pool.decline_quarantine)
        .max(promises_expiry)
}

/// When a lease expires or leaves quarantine. `NEVER` if it has already ended.
pub(crate) fn lease_deadline(
    cluster: &Cluster,
    pools: &PoolTable,
    leases: &LeaseTable,
    prefix: Prefix,
) -> ClusterTime {
    leases.get(&prefix).map_or(ClusterTime::NEVER, |lease| {
        end_time(cluster, pools, leases, &lease)
    })
}

/// The sessions that could have extended a relationship's leases. Excludes sessions with no applied batch, which
/// have no cluster time and cannot promise anything. Also excludes those that stopped cleanly or acknowledged
/// their frontend's removal, which have reported everything.
fn extenders<'a>(
    cluster: &'a Cluster,
    sessions: &'a SessionTable,
    relationship: RelationshipId,
) -> impl Iterator<Item = &'a Session> {
    sessions.values().filter(move |s| {
        !s.closed
            && s.applied_sequence > UpdateSeq(0)
            && may_report(cluster, sessions, relationship, s)
            && !is_off(Mechanism::Watermarks)
    })
}

/// R2: whether an ended lease may be reassigned. Every session that could have extended it must have acknowledged
/// the end or fully expired.
pub(crate) fn may_free(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    lease: &Lease,
    relationship: RelationshipId,
) -> bool {
    let Some(pool) = pools.get(&lease.pool) else {
        return true;
    };

    if cluster.time < cluster.held_for_old_promises(lease) {
        // Unknown sessions of the old cluster may have extended it.
        return false;
    }

    if cluster.time < held_for_line(cluster, lease) {
        return false;
    }

    // The queue waits for every active session. This check must match, or replicas would free the lease at
    // different log indexes.
    extenders(cluster, sessions, relationship)
        .filter(|s| !s.is_terminated() || may_know(cluster, sessions, relationship, s, lease))
        .filter(|s| could_have_extended(s, lease) && !is_overridden(s, lease))
        .all(|s| {
            s.acked_index >= lease.version || is_fully_expired(cluster, s, pool, lease.acked_until)
        })
}

/// Whether every session that could have extended a lease has acknowledged `index` or fully expired.
pub(crate) fn is_reported_up_to(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    lease: &Lease,
    index: LogIndex,
) -> bool {
    let Some(pool) = pools.get(&lease.pool) else {
        return false;
    };
    extenders(cluster, sessions, pool.pool.relationship)
        .filter(|s| could_have_extended(s, lease))
        .all(|s| s.acked_index >= index || is_fully_expired(cluster, s, pool, lease.acked_until))
}

/// Until when a released lease must stay with its line, because an earlier client on that line may still use it.
fn held_for_line(cluster: &Cluster, lease: &Lease) -> ClusterTime {
    let has_changed_hands = LeaseExtra::first_binding(lease.extra.as_ref()) != 0;
    if lease.state != LeaseState::Released || !has_changed_hands || is_off(Mechanism::HeldForLine) {
        return ClusterTime::ZERO;
    }
    expires_at(lease.valid_until, lease.valid, &cluster.timing())
}

/// When the last terminated session blocking an ended lease fully expires (possibly in the past), or `None` if
/// there is none. An old cluster's sessions count as one (FO-907).
pub(crate) fn blocked_until(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    lease: &Lease,
) -> Option<ClusterTime> {
    let pool = pools.get(&lease.pool)?;

    extenders(cluster, sessions, pool.pool.relationship)
        .filter(|s| {
            s.is_terminated() && s.acked_index < lease.version && could_have_extended(s, lease)
        })
        .filter(|s| {
            may_know(cluster, sessions, pool.pool.relationship, s, lease)
                && !is_overridden(s, lease)
        })
        .map(|s| full_expiry(cluster, s, pool, lease.acked_until))
        // A lease that ended after one of these waits was over is not blocked by it.
        .chain(Some(cluster.held_for_old_promises(lease)).filter(|held| lease.state_since < *held))
        .chain(Some(held_for_line(cluster, lease)).filter(|held| lease.state_since < *held))
        .max()
}

/// When a lease becomes free if it is not extended again and the active sessions acknowledge its end.
pub(crate) fn free_at_latest(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    leases: &LeaseTable,
    lease: &Lease,
) -> ClusterTime {
    let ends = if lease.state.awaits_freeing() {
        cluster.time
    } else {
        lease_deadline(cluster, pools, leases, lease.prefix)
    };

    let ended = Lease {
        version: cluster.applied,
        ..lease.clone()
    };
    blocked_until(cluster, sessions, pools, &ended).map_or(ends, |held| held.max(ends))
}

/// The timer deadline of an ended lease. `NEVER` if it only awaits acknowledgements.
pub(crate) fn free_deadline(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    leases: &LeaseTable,
    prefix: Prefix,
) -> ClusterTime {
    leases
        .get(&prefix)
        .filter(|l| l.state.awaits_freeing())
        .and_then(|l| blocked_until(cluster, sessions, pools, &l))
        .unwrap_or(ClusterTime::NEVER)
}

/// The log index acknowledged by all active sessions, or the maximum index if there are none.
pub(crate) fn active_watermark(
    cluster: &Cluster,
    sessions: &SessionTable,
    relationship: RelationshipId,
) -> LogIndex {
    let active = extenders(cluster, sessions, relationship).filter(|s| !s.is_terminated());
    active
        .map(|s| s.acked_index)
        .min()
        .unwrap_or(LogIndex(u64::MAX))
}

/// R12: whether a released lease may count as newly created, which spares it the wait for superseded
/// sessions and former partners.
///
/// The Release overrides their unreported extensions only if all their processes had terminated
/// before it arrived. `seen` is a log index that its recipient had read by then.
pub(crate) fn is_released_after_terminations(
    cluster: &Cluster,
    sessions: &SessionTable,
    pool: &PoolState,
    lease: &Lease,
    seen: LogIndex,
) -> bool {
    // A terminated process may have passed the lease to another router on the line, which has released nothing.
    if leases_belong_to_lines(cluster, lease.binding.link) {
        return false;
    }

    let relationship = pool.pool.relationship;
    let mut overrides_any = false;
    for session in extenders(cluster, sessions, relationship) {
        let is_exempt_from_newer = session.superseded_by.is_some()
            || left_at(cluster, sessions, relationship, session).is_some();
        if !is_exempt_from_newer
            || !could_have_extended(session, lease)
            || is_fully_expired(cluster, session, pool, lease.acked_until)
        {
            continue;
        }

        if !had_terminated(cluster, session, seen) {
            return false;
        }
        overrides_any = true;
    }
    overrides_any
}

/// Whether a session's process had terminated before a Release whose recipient had read up to `seen`.
/// The proof of that must also be at least one safety margin old.
fn had_terminated(cluster: &Cluster, session: &Session, seen: LogIndex) -> bool {
    let Some(terminated) = session.proven_terminated else {
        return false;
    };

    let was_seen = (LogIndex(1)..=seen).contains(&session.terminated_index)
        && terminated + cluster.timing().margin(Duration::ZERO) <= cluster.time;
    was_seen || is_off(Mechanism::ReleaseAfterTermination)
}

/// Whether an operator has freed the lease, overriding the wait for this terminated session.
fn is_overridden(session: &Session, lease: &Lease) -> bool {
    lease.state == LeaseState::PendingFree && session.is_terminated()
}

/// R6: a session superseded before an assignment was created cannot have extended it.
pub(crate) fn could_have_extended(session: &Session, lease: &Lease) -> bool {
    session.superseded_by.is_none() || lease.created <= session.superseded_index
}
