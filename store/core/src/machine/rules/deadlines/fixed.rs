//! R10: when fixed leases have run out, whether or not they were reported.

use crate::machine::tables::{Cluster, ReservationTable, Session};
use leasehold_model::host::FixedBounds;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::lifetimes::{expires_at, full_expiry};
use leasehold_proto::time::ClusterTime;

/// When the client of a fixed lease is guaranteed to have stopped using it.
pub(crate) fn fixed_lease_expiry(cluster: &Cluster, lease: &Lease) -> ClusterTime {
    match lease.state {
        LeaseState::Released => ClusterTime::ZERO,
        _ => expires_at(lease.valid_until, lease.valid, &cluster.timing()),
    }
}

/// When the other DUIDs and IAIDs that had a fixed lease before its current binding have stopped
/// using it. A fixed lease keeps the end of their promises in `acked_until`.
pub(crate) fn earlier_bindings_expiry(cluster: &Cluster, lease: &Lease) -> ClusterTime {
    if lease.state == LeaseState::Released || lease.acked_until == ClusterTime::ZERO {
        return ClusterTime::ZERO;
    }
    expires_at(lease.acked_until, lease.valid, &cluster.timing())
}

/// When a session's promises within `bounds` have run out. Extensions after `stopped_at` do not count, because
/// the session learns that it must stop assigning the reservation before it learns of such an extension.
pub(crate) fn fixed_expiry(
    cluster: &Cluster,
    session: &Session,
    bounds: FixedBounds,
    stopped_at: ClusterTime,
) -> ClusterTime {
    let extended_at = session.extended_at.min(stopped_at);
    let deadline =
        (extended_at + bounds.autonomy).min(session.autonomy_ended().unwrap_or(ClusterTime::NEVER));

    full_expiry(
        extended_at,
        deadline,
        ClusterTime::ZERO,
        bounds.valid.as_duration(),
        &cluster.timing(),
    )
}

/// When every fixed lease that a session may have assigned has run out.
pub(crate) fn max_fixed_expiry(
    cluster: &Cluster,
    reservations: &ReservationTable,
    session: &Session,
) -> ClusterTime {
    reservations
        .bounds_max()
        .map_or(ClusterTime::ZERO, |bounds| {
            fixed_expiry(cluster, session, bounds, ClusterTime::NEVER)
        })
}

/// When all fixed leases will have run out if every session loses contact with the store now.
pub(crate) fn max_fixed_expiry_from_now(
    cluster: &Cluster,
    reservations: &ReservationTable,
) -> ClusterTime {
    reservations
        .bounds_max()
        .map_or(ClusterTime::ZERO, |FixedBounds { autonomy, valid }| {
            full_expiry(
                cluster.time,
                cluster.time + autonomy,
                ClusterTime::ZERO,
                valid.as_duration(),
                &cluster.timing(),
            )
        })
}
