//! How long a restored cluster waits for the promises of its predecessors (docs/design/safety.md#after-a-restore).
//!
//! The wait starts from what the rows show, and grows with each piece of evidence of longer promises. `holds`
//! shortens it for individual pools.

use crate::machine::rules::deadlines::fixed::max_fixed_expiry_from_now;
use crate::machine::rules::time_shift::TimeShift;
use crate::machine::tables::{
    Cluster, LeaseTable, PoolState, PoolTable, PromiseLimits, ReservationTable, RowKey,
};
use leasehold_model::session::{HandoverHeader, Unseen};
use leasehold_proto::time::ClusterTime;
use std::time::Duration;

pub(super) fn with_margin(cluster: &Cluster, duration: Duration) -> Duration {
    if duration == Duration::MAX {
        duration
    } else {
        duration.saturating_add(cluster.timing().margin(duration))
    }
}

/// How long the promises of a session that loses the store may last.
fn longest_promise(
    cluster: &Cluster,
    pools: &PoolTable,
    reservations: &ReservationTable,
) -> Duration {
    let of_pools = pools.values().map(|state| {
        let limits = state.worst_case_limits();
        with_margin(
            cluster,
            state.pool.longest_promise(limits.autonomy, limits.mclt),
        )
    });
    let of_reservations =
        max_fixed_expiry_from_now(cluster, reservations).saturating_since(cluster.time);
    of_pools.fold(of_reservations, Ord::max)
}

/// When every promise of an old session, reported or not, has run out, according to the restored rows.
pub(crate) fn expiry(
    cluster: &Cluster,
    pools: &PoolTable,
    leases: &LeaseTable,
    reservations: &ReservationTable,
) -> ClusterTime {
    // A disconnected frontend may keep renewing a lease until `acked_until`, which may stem from a longer
    // lifetime than is configured now (R4).
    let mclt = pools
        .values()
        .map(|state| state.worst_case_limits().mclt)
        .max()
        .unwrap_or_default();

    let acknowledged = leases
        .range(..)
        .map(|lease| lease.without_extra().acked_until)
        .filter(|a| *a < ClusterTime::NEVER);
    let acknowledged = acknowledged.max().map_or(ClusterTime::ZERO, |until| {
        let until = until + mclt;
        until
            + cluster
                .timing()
                .margin(until.saturating_since(cluster.time))
    });

    acknowledged.max(cluster.time + longest_promise(cluster, pools, reservations))
}

/// Covers a network that was just activated, because the lost cluster may have had it too.
pub(crate) fn cover_network(
    cluster: &mut Cluster,
    pools: &PoolTable,
    reservations: &ReservationTable,
) {
    extend(
        cluster,
        cluster.lost_cluster.succession.restored_at + longest_promise(cluster, pools, reservations),
    );
}

/// Covers the promises that a frontend knows of.
pub(crate) fn cover_handover(cluster: &mut Cluster, header: &HandoverHeader, shift: TimeShift) {
    let restored_at = cluster.lost_cluster.succession.restored_at;
    let known = shift
        .apply(header.promises_until)
        .saturating_since(restored_at)
        .max(header.lead);

    let of_pools = header
        .network
        .pools
        .iter()
        .map(|pool| pool.longest_promise(pool.autonomy, pool.mclt.as_duration()));
    extend(
        cluster,
        restored_at + with_margin(cluster, of_pools.fold(known, Ord::max)),
    );
}

/// Makes the overall wait last until at least `until`. After an override, only the time in which
/// handovers are accepted grows.
pub(super) fn extend(cluster: &mut Cluster, until: ClusterTime) {
    let end = &mut cluster.lost_cluster.succession.accepts_until;
    *end = until.max(*end);

    let is_overridden = cluster.old_promises_until == ClusterTime::ZERO;
    if !is_overridden && cluster.network.is_some() {
        cluster.old_promises_until = *end;
    }
    cluster.touch(RowKey::Handover);
}

/// Whether sessions may use other limits in a pool than the network shows. A successor cannot tell
/// which pool a lead belongs to, so limits that the network shows are left out of it.
fn has_unseen_limits(cluster: &Cluster, state: &PoolState) -> bool {
    !cluster.format.has_pool_waits()
        || state.is_unsettled()
        || state.worst_case_limits() != PromiseLimits::of(&state.pool)
}

/// When the promises that this cluster has lost will have ended at the latest. Zero if it knows of no loss.
fn lost_promises_end(
    cluster: &Cluster,
    pools: &PoolTable,
    reservations: &ReservationTable,
) -> ClusterTime {
    let records = cluster.data_loss.records().iter();
    let Some(reported) = records.map(|record| record.session.wait).max() else {
        return ClusterTime::ZERO;
    };

    // A restarted frontend no longer knows the lifetimes in its last network.
    cluster.time + reported.max(longest_promise(cluster, pools, reservations))
}

/// What a successor of this cluster would have to wait for, but could not learn from the frontends'
/// other state.
pub(crate) fn unseen(
    cluster: &Cluster,
    pools: &PoolTable,
    reservations: &ReservationTable,
) -> Unseen {
    let limits = pools
        .with_distinct_limits()
        .filter(|state| has_unseen_limits(cluster, state))
        .map(PoolState::worst_case_limits);
    let lost = lost_promises_end(cluster, pools, reservations);
    Unseen {
        old_promises_until: cluster.old_promises_until.max(lost),
        lead: limits
            .map(|limits| limits.autonomy.saturating_add(limits.mclt))
            .max()
            .unwrap_or_default(),
        former_pools: pools.former_span(),
    }
}
