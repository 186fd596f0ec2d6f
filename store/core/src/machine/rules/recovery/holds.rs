//! Gives each pool its own wait after a restore (docs/design/safety.md#after-a-restore).
//!
//! `old_promises` calculates the overall wait from the same evidence. A hold only ever grows, until it is opened.

use super::old_promises::{self, with_margin};
use crate::machine::outcome::OverrideRefusal;
use crate::machine::rules::time_shift::TimeShift;
use crate::machine::tables::{
    Cluster, DataLoss, Hold, LeaseTable, PoolTable, PromiseLimits, ReservationTable,
};
use leasehold_model::host::FixedBounds;
use leasehold_model::network::auto::configured_name;
use leasehold_model::pool::Pool;
use leasehold_model::session::{Handover, HandoverHeader, Span};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{IaKind, Prefix};
use leasehold_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Where the pools that are being covered come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The lost cluster had them.
    Known,
    /// An operator has applied them since the restore, and the lost cluster may have had them too.
    Possible,
    /// An operator has applied them since the restore, and the lost cluster's network is known. Existing holds are
    /// therefore long enough, and only addresses without one get a hold.
    New,
}

fn span_of(prefix: Prefix) -> Span {
    (prefix.bits(), prefix.last_bits())
}

/// When promises end that last this long from the restore.
fn after(cluster: &Cluster, duration: Duration) -> ClusterTime {
    cluster.lost_cluster.succession.restored_at + with_margin(cluster, duration)
}

fn fixed_promise(bounds: FixedBounds) -> Duration {
    bounds.autonomy.saturating_add(bounds.valid.as_duration())
}

fn cover_pool(
    cluster: &mut Cluster,
    reservations: &ReservationTable,
    pool: &Pool,
    limits: PromiseLimits,
    origin: Origin,
) {
    let span = (pool.geometry.first_bits(), pool.geometry.last_bits());
    let fixed = reservations
        .intersecting(span.0, span.1)
        .map(|record| fixed_promise(record.shared.bounds));
    let longest = fixed.fold(pool.longest_promise(limits.autonomy, limits.mclt), Ord::max);

    let hold = Hold {
        until: after(cluster, longest),
        is_known: origin == Origin::Known,
        has_prefixes: pool.kind == IaKind::Pd,
        is_opened: false,
    };
    match origin {
        Origin::New => cluster.holds.fill(span, hold),
        Origin::Known | Origin::Possible => cluster.holds.cover(span, hold),
    }
}

/// In a sabotage test, makes new pools ignore what their addresses were used for before.
fn forget_former_uses_if_sabotaged(cluster: &mut Cluster, origin: Origin) {
    if is_off(Mechanism::FormerUses) && origin != Origin::Known {
        cluster.holds = Default::default();
        cluster.holds.inherit(cluster.time, ClusterTime::ZERO);
    }
}

/// Holds the addresses of each pool until every promise that the lost cluster could have made there has ended.
///
/// `origin` describes the network that is being covered. A newly applied network does not contain the retired pools,
/// which were covered at the restore or when they were applied.
pub(crate) fn cover_pools(
    cluster: &mut Cluster,
    pools: &PoolTable,
    reservations: &ReservationTable,
    origin: Origin,
) {
    forget_former_uses_if_sabotaged(cluster, origin);

    for state in pools
        .values()
        .filter(|state| state.retired.is_none() || origin == Origin::Known)
    {
        cover_pool(
            cluster,
            reservations,
            &state.pool,
            state.worst_case_limits(),
            origin,
        );
    }
}

/// Covers a lease that a disconnected frontend may keep renewing until `until` (R4).
fn cover_lease(cluster: &mut Cluster, prefix: Prefix, until: ClusterTime) {
    let remaining = until.saturating_since(cluster.lost_cluster.succession.restored_at);
    let until = if until < ClusterTime::NEVER {
        after(cluster, remaining)
    } else {
        ClusterTime::ZERO
    };

    let hold = Hold {
        until,
        is_known: true,
        has_prefixes: !prefix.is_address(),
        is_opened: false,
    };
    cluster.holds.raise(span_of(prefix), hold);
}

/// Covers what the restored rows show.
pub(crate) fn cover_rows(
    cluster: &mut Cluster,
    pools: &PoolTable,
    leases: &LeaseTable,
    reservations: &ReservationTable,
) {
    cover_pools(cluster, pools, reservations, Origin::Known);

    for lease in leases.range(..) {
        let mclt = pools
            .get(&lease.pool)
            .map(|state| state.worst_case_limits().mclt)
            .unwrap_or_default();
        cover_lease(
            cluster,
            lease.prefix,
            lease.without_extra().acked_until + mclt,
        );
    }
}

/// Covers the pools of a frontend that reported the loss. A report has no settings for individual pools, so they all
/// get the overall wait, unless the rows have the same network.
pub(crate) fn cover_report(cluster: &mut Cluster, record: &DataLoss) {
    let version = cluster
        .network
        .as_ref()
        .map_or(0, |network| network.version);
    if record.is_rollback && record.session.network_version <= version {
        return;
    }

    for &(first, last) in &record.session.spans {
        // No pool has more than 2^64 addresses.
        let has_prefixes = last.saturating_sub(first) > u128::from(u64::MAX);
        let until = cluster.lost_cluster.succession.accepts_until;
        cluster.holds.cover(
            (first, last),
            Hold {
                until,
                is_known: true,
                has_prefixes,
                is_opened: false,
            },
        );
    }
}

/// Covers a frontend's network, and the promises that it cannot attribute to an address.
pub(crate) fn cover_header(
    cluster: &mut Cluster,
    reservations: &ReservationTable,
    header: &HandoverHeader,
    shift: TimeShift,
) {
    for pool in &header.network.pools {
        cover_pool(
            cluster,
            reservations,
            pool,
            PromiseLimits::of(pool),
            Origin::Known,
        );
    }

    let mut unseen = header.lead;
    if !header.is_whole {
        let restored_at = cluster.lost_cluster.succession.restored_at;
        unseen = unseen.max(
            shift
                .apply(header.promises_until)
                .saturating_since(restored_at),
        );
    }
    let until = after(cluster, unseen);
    cluster.holds.raise_floor(until);
}

/// Covers the leases and reservations in one part of a handover.
pub(crate) fn cover_part(
    cluster: &mut Cluster,
    pools: &PoolTable,
    part: &Handover,
    shift: TimeShift,
) {
    let network = cluster.network.clone();
    for lease in &part.leases {
        let states = network
            .iter()
            .flat_map(|n| n.pools_at(lease.prefix))
            .filter_map(|p| pools.get(&p.id));
        let mclt = states
            .map(|state| state.worst_case_limits().mclt)
            .max()
            .unwrap_or_default();
        cover_lease(
            cluster,
            lease.prefix,
            shift.apply(lease.valid_until.max(lease.ack_until + mclt)),
        );
    }

    for reservation in &part.reservations {
        let until = after(cluster, fixed_promise(reservation.bounds));
        old_promises::extend(cluster, until);
        cluster.holds.raise(
            span_of(reservation.prefix),
            Hold {
                until,
                is_known: true,
                ..Hold::default()
            },
        );
    }
}

/// Covers addresses that a handover shows to be in use, in case they belong to a pool of which nothing else is known.
pub(crate) fn cover_former_pool(cluster: &mut Cluster, span: Span) {
    let until = cluster.lost_cluster.succession.accepts_until;
    cluster.holds.fill(
        span,
        Hold {
            until,
            is_known: true,
            has_prefixes: true,
            is_opened: false,
        },
    );
}

/// Operator override: ends the wait of all these pools, or of none.
pub(crate) fn open(
    cluster: &mut Cluster,
    pools: &PoolTable,
    request: &v1::OpenPools,
) -> Result<(), OverrideRefusal> {
    let mut spans: BTreeMap<&str, Vec<Span>> = BTreeMap::new();
    for state in pools.values().filter(|state| state.retired.is_none()) {
        spans
            .entry(configured_name(&state.pool.name))
            .or_default()
            .push(state.offered_span());
    }

    let unused: BTreeSet<&String> = request.unused.iter().collect();
    let mut opened = Vec::new();
    for name in request.names.iter().chain(&request.unused) {
        let shards = spans
            .get(configured_name(name))
            .ok_or_else(|| OverrideRefusal::UnknownPool(name.clone()))?;
        for span in shards
            .iter()
            .filter(|span| cluster.old_promises_may_hold_in(**span))
        {
            if unused.contains(name) && cluster.holds.at(*span).any(|(_, hold)| hold.is_known) {
                return Err(OverrideRefusal::PoolWasUsed(name.clone()));
            }
            opened.push(*span);
        }
    }

    for span in opened {
        cluster.holds.cover(
            span,
            Hold {
                is_opened: true,
                ..Hold::default()
            },
        );
    }
    Ok(())
}
