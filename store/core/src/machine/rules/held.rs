//! Tracks held leases, i.e. those that clients may be using. DNS records, leasequery, routes and hooks use them.
//!
//! An expired lease counts as held until it is freed, because an unreachable frontend may have extended it (R2,
//! DN-15). Likewise, a fixed lease counts until every session has reported after its expiry.

use crate::machine::outcome::{Applied, HeldChange};
use crate::machine::tables::{
    Cluster, LeaseChange, LeaseTable, ReservationTable, SessionTable, SharedLease,
};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Prefix;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Selects the held lease of an address. A fixed lease is newer than the pool's record and takes precedence.
fn held<'l>(
    fixed: Option<&'l Arc<Lease>>,
    pool_lease: Option<&'l Arc<Lease>>,
    reported_until: ClusterTime,
) -> Option<&'l Arc<Lease>> {
    let fixed = fixed
        .filter(|lease| lease.state == LeaseState::Active && reported_until < lease.valid_until);
    fixed.or(pool_lease.filter(|lease| is_held(lease.state)))
}

fn is_held(pool_lease: LeaseState) -> bool {
    matches!(pool_lease, LeaseState::Active | LeaseState::Expired)
}

/// Whether a change of the held lease matters to DNS records, leasequery, routes or hooks.
fn has_changed(old: Option<&Arc<Lease>>, new: Option<&Arc<Lease>>) -> bool {
    match (old, new) {
        (Some(old), Some(new)) => {
            old.valid_until != new.valid_until
                || old.binding != new.binding
                || old.extra != new.extra
        }
        (None, None) => false,
        _ => true,
    }
}

fn push_if_changed(old: Option<&Arc<Lease>>, new: Option<&Arc<Lease>>, out: &mut Applied) {
    if has_changed(old, new) {
        out.held.push(HeldChange {
            old: old.cloned(),
            new: new.cloned(),
        });
    }
}

/// The time up to which every session that may have made promises has reported.
pub(crate) fn all_reported_until(cluster: &Cluster, sessions: &SessionTable) -> ClusterTime {
    sessions
        .values()
        .filter(|session| !session.closed)
        .map(|s| s.extended_at)
        .fold(cluster.time, Ord::min)
}

pub(crate) fn held_at(
    cluster: &Cluster,
    sessions: &SessionTable,
    leases: &LeaseTable,
    reservations: &ReservationTable,
    prefix: Prefix,
) -> Option<Arc<Lease>> {
    held(
        reservations.fixed_lease(prefix),
        leases.get(&prefix).as_ref(),
        all_reported_until(cluster, sessions),
    )
    .cloned()
}

/// All leases that clients may be using, in unspecified order.
pub(crate) fn all(
    cluster: &Cluster,
    sessions: &SessionTable,
    leases: &LeaseTable,
    reservations: &ReservationTable,
) -> Vec<SharedLease> {
    let reported_until = all_reported_until(cluster, sessions);

    let fixed = reservations
        .above(None)
        .filter_map(|reserved| held(reserved.lease.as_ref(), None, reported_until));
    let pool_leases = leases.share(.., |lease| {
        is_held(lease.state)
            && held(reservations.fixed_lease(lease.prefix), None, reported_until).is_none()
    });

    fixed
        .cloned()
        .map(SharedLease::from)
        .chain(pool_leases)
        .collect()
}

/// Collects the entry's changes to held leases, and the leases to reindex. `reported_before` is
/// [`all_reported_until`] as of the previous entry.
pub(crate) fn collect_held_changes(
    cluster: &Cluster,
    sessions: &SessionTable,
    leases: &LeaseTable,
    reservations: &mut ReservationTable,
    pool_leases: &[LeaseChange],
    reported_before: ClusterTime,
    out: &mut Applied,
) {
    let reported_until = all_reported_until(cluster, sessions);
    let changed = reservations.take_previous();
    let expired = reservations
        .expiring_between(reported_before, reported_until)
        .map(|at| (at, reservations.fixed_lease(at).cloned()));

    // The first item for each address is its lease before the entry.
    let mut fixed_before = BTreeMap::new();
    for (prefix, lease) in changed.into_iter().chain(expired) {
        fixed_before.entry(prefix).or_insert(lease);
    }

    for (prefix, before) in &fixed_before {
        out.reindex_lease(*prefix, before.as_ref(), reservations.fixed_lease(*prefix));
    }
    for LeaseChange { prefix, old, new } in pool_leases {
        out.reindex_lease(*prefix, old.as_ref(), new.as_ref());
    }

    // Addresses whose pool lease has changed, and possibly their fixed lease too.
    for LeaseChange { prefix, old, new } in pool_leases {
        let fixed = reservations.fixed_lease(*prefix);
        let before = fixed_before.remove(prefix);
        let before = before.as_ref().map_or(fixed, Option::as_ref);

        let old = held(before, old.as_ref(), reported_before);
        let new = held(fixed, new.as_ref(), reported_until);
        push_if_changed(old, new, out);
    }

    // Addresses at which only the fixed lease has changed.
    for (prefix, before) in &fixed_before {
        let fixed = reservations.fixed_lease(*prefix);
        let pool_lease = leases.get(prefix);

        let old = held(before.as_ref(), pool_lease.as_ref(), reported_before);
        let new = held(fixed, pool_lease.as_ref(), reported_until);
        push_if_changed(old, new, out);
    }

    // The second loop may have broken the address order that `Applied::held` promises.
    if !fixed_before.is_empty() {
        out.held.sort_by_key(|change| {
            change
                .new
                .as_ref()
                .or(change.old.as_ref())
                .map(|lease| lease.prefix)
        });
    }
}
