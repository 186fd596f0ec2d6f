//! The effective safety margin settings: `flight`, `send` and `rho_ppm` (R2, R4).
//!
//! An increase applies immediately. A decrease applies once every Reply sent under the larger value has run out
//! (docs/design/safety.md#lowering-timing-settings).

use crate::machine::rules::deadlines::fixed::max_fixed_expiry_from_now;
use crate::machine::tables::{
    Cluster, LeaseTable, Margins, PendingDecrease, PoolTable, ReservationTable, SessionTable,
};
use leasehold_proto::lease::Lease;
use leasehold_proto::lifetimes::{expires_at, full_expiry};
use leasehold_proto::time::ClusterTime;

/// Applies a pending decrease once its wait is over. Needs no timer, because applying it late is safe. Returns
/// whether it did, in which case the timers must be rebuilt.
pub(crate) fn lower_margins(
    cluster: &mut Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    leases: &LeaseTable,
    reservations: &ReservationTable,
) -> bool {
    let Some(configured) = cluster.network.as_ref().map(|network| network.timing) else {
        return false;
    };
    if configured == cluster.timing() || !cluster.format.can_lower_margins() || cluster.restoring {
        return false;
    }

    let mut decrease = cluster.margins.decrease.unwrap_or_else(|| PendingDecrease {
        unacked: Some(cluster.applied),
        until: unreported_promises_expiry(cluster, sessions, pools, leases, reservations)
            .max(reported_promises_expiry(cluster, leases, reservations)),
    });

    // Once every session has acknowledged the change, all promises made under the old values are
    // recorded.
    if decrease
        .unacked
        .is_some_and(|index| sessions.all_acked(index))
    {
        decrease = PendingDecrease {
            unacked: None,
            until: decrease
                .until
                .min(reported_promises_expiry(cluster, leases, reservations)),
        };
    }

    if cluster.time < decrease.until.max(cluster.old_promises_until) {
        cluster.margins.decrease = Some(decrease);
        false
    } else {
        cluster.margins = Margins {
            largest: Some(configured),
            decrease: None,
        };
        true
    }
}

/// When all sessions fully expire if they receive nothing further, and hence no extensions or acknowledgements.
fn unreported_promises_expiry(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    leases: &LeaseTable,
    reservations: &ReservationTable,
) -> ClusterTime {
    let extended_at = sessions
        .values()
        .map(|s| s.extended_at)
        .min()
        .unwrap_or(cluster.time);
    let acked_until = leases.acked_until_max();
    let expiries = pools.values().map(|pool| {
        let limits = pool.worst_case_limits();
        full_expiry(
            extended_at,
            cluster.time + limits.autonomy,
            acked_until,
            limits.mclt,
            &cluster.timing(),
        )
    });

    expiries
        .max()
        .unwrap_or(cluster.time)
        .max(max_fixed_expiry_from_now(cluster, reservations))
}

/// When the last recorded lease expires. Infinite leases need no margin and are ignored.
fn reported_promises_expiry(
    cluster: &Cluster,
    leases: &LeaseTable,
    reservations: &ReservationTable,
) -> ClusterTime {
    let fixed = reservations
        .above(None)
        .filter_map(|reservation| reservation.lease.as_ref());
    let expiry = |lease: &Lease| expires_at(lease.valid_until, lease.valid, &cluster.timing());
    let ends = leases
        .range(..)
        .map(|lease| expiry(&lease.without_extra()))
        .chain(fixed.map(|lease| expiry(lease)));

    ends.filter(|end| *end < ClusterTime::NEVER)
        .max()
        .unwrap_or(cluster.time)
}
