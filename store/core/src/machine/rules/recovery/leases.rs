//! Records leases that frontends hand over after a restore (`handover`).

use super::handover::{credited, is_certain, is_later_release};
use crate::machine::outcome::{Applied, Audience};
use crate::machine::rules::leases::conflicts::record_two_clients;
use crate::machine::rules::leases::promise::{
    LeasePool, fresh_lease, is_same_assignment, pool_of_update,
};
use crate::machine::rules::leases::update::without_foreign_key;
use crate::machine::rules::leases::writer::LeaseWriter;
use crate::machine::rules::ranges::selection::held_by_others;
use crate::machine::rules::time_shift::TimeShift;
use crate::machine::tables::{AsOf, Cluster};
use leasehold_model::pool::Pool;
use leasehold_model::session::{Handover, Span};
use leasehold_proto::lease::{Confirmation, Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::types::{BindingKey, Epoch, LogIndex, Prefix};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Bounds the work for one part. The other addresses stay blocked until the handover is complete.
const FREED_MAX: usize = 16_384;

/// Maximum records scanned to check whether another pool holds an address.
const SCAN_MAX: usize = 16;

/// Partners convert the same expiry to slightly different times. The safety margin covers the difference.
pub(super) const SHIFT_TOLERANCE: Duration = Duration::from_secs(1);

/// Records the leases of one part. Returns spans that cover those that may be in use but could not be recorded.
pub(crate) fn record_all(
    writer: &mut LeaseWriter<'_>,
    sender: Epoch,
    as_of: AsOf,
    shift: TimeShift,
    part: &Handover,
    out: &mut Applied,
) -> Vec<Span> {
    let cluster = writer.cluster;
    let is_news = as_of > cluster.lost_cluster.succession.rows;

    let mut unrecorded = BTreeMap::new();
    for old in &part.leases {
        let prefix = old.prefix;
        let valid_until = shift.apply(old.valid_until);
        let confirmation = match credited(as_of, part.confirmation) {
            hint if hint.awaits_renewal() && valid_until <= cluster.time => Confirmation::Outdated,
            credited => credited,
        };

        // An outdated lease only blocks its address, which is pointless once the wait is over.
        let is_outdated = confirmation >= Confirmation::Outdated;
        if is_outdated && !cluster.old_promises_may_hold_at(prefix) {
            continue;
        }
        let offering = cluster
            .network
            .iter()
            .flat_map(|network| network.pools_at(prefix))
            .find(|pool| pool.range_of(prefix).is_some());
        if is_outdated && offering.is_some_and(|pool| may_be_reassigned(writer, pool, prefix)) {
            continue;
        }

        let pools = writer.pools;
        let pool = offering.or_else(|| Some(&*pools.get(&writer.leases.get(&prefix)?.pool)?.pool));
        if let Some(pool) = pool
            && pool.kind == old.binding.kind
        {
            let update = converted_update(cluster, old, pool, shift);
            if let Some(rival) = rival_of(writer, &update)
                && part.confirmation.is_confirmed()
            {
                record_two_clients(writer, sender, &update, &rival, out);
            }

            let lease = handed_over_lease(writer, update, pool, confirmation);
            if record(writer, lease, is_news, out) {
                continue;
            }
        }

        // The lease was not recorded. There is one span for each range, or for a whole pool that
        // no longer exists.
        let group = (old.pool, offering.and_then(|pool| pool.range_of(prefix)));
        let span: &mut Span = unrecorded.entry(group).or_insert((u128::MAX, 0));
        *span = (span.0.min(prefix.bits()), span.1.max(prefix.last_bits()));
    }
    unrecorded.into_values().collect()
}

/// A handed-over lease with this cluster's link id and times.
fn converted_update(
    cluster: &Cluster,
    old: &LeaseUpdate,
    pool: &Pool,
    shift: TimeShift,
) -> LeaseUpdate {
    LeaseUpdate {
        binding: BindingKey {
            link: pool.link,
            ..old.binding.clone()
        },
        valid_until: shift.apply(old.valid_until),
        ack_until: shift.apply(old.ack_until),
        client_last_contact: shift.apply(old.client_last_contact).min(cluster.time),
        ..old.clone()
    }
}

/// The lease of another client that certainly has the same address (R8).
fn rival_of(writer: &LeaseWriter<'_>, update: &LeaseUpdate) -> Option<Arc<Lease>> {
    let cluster = writer.cluster;
    let known = writer.leases.get(&update.prefix)?;

    let is_same_line =
        cluster.format.keeps_subscribers_apart() && is_same_assignment(cluster, &known, update);
    let is_rival = known.binding != update.binding
        && !is_same_line
        && known.state == LeaseState::Active
        && is_certain(cluster, &known);
    is_rival.then_some(known)
}

/// The record of a handed-over lease. Its `created` of 0 makes it wait for the lost cluster (R11).
fn handed_over_lease(
    writer: &LeaseWriter<'_>,
    update: LeaseUpdate,
    pool: &Pool,
    confirmation: Confirmation,
) -> Lease {
    let state = match update.kind {
        UpdateKind::Promise => LeaseState::Active,
        UpdateKind::Decline => LeaseState::Abandoned,
        UpdateKind::Release | UpdateKind::Adopt => LeaseState::Released,
    };
    let home = LeasePool {
        pool: pool.id,
        relationship: pool.relationship,
    };

    let update = without_foreign_key(writer, &update, home).unwrap_or(update);
    Lease {
        state,
        confirmation,
        created: LogIndex(0),
        others_version: writer.cluster.applied,
        ..fresh_lease(writer, Epoch::NONE, &update, home)
    }
}

/// Whether a session of this cluster may have assigned an address without having reported it. A record of an ended
/// lease would make the store refuse that promise.
fn may_be_reassigned(writer: &LeaseWriter<'_>, pool: &Pool, prefix: Prefix) -> bool {
    let range = pool
        .range_of(prefix)
        .and_then(|range| writer.ranges.get(&range));
    let has_owner = range
        .and_then(|range| range.owner())
        .is_some_and(|owner| !owner.is_none());
    let is_vacant = writer
        .leases
        .get(&prefix)
        .is_none_or(|lease| lease.state == LeaseState::Free);

    writer.cluster.format.handover_respects_grants() && has_owner && is_vacant
}

/// Returns whether a record now blocks the lease's address. `is_news` means that it is newer than the restored rows.
fn record(
    writer: &mut LeaseWriter<'_>,
    mut lease: Lease,
    is_news: bool,
    out: &mut Applied,
) -> bool {
    let cluster = writer.cluster;
    let prefix = lease.prefix;
    if writer.reservations.blocks(prefix) {
        return !lease.confirmation.is_confirmed() && writer.reservations.get(&prefix).is_some();
    }

    if let Some(known) = &writer.leases.get(&prefix) {
        // An operator's quarantine since the restore is newer than any handover.
        let is_quarantined = known.state == LeaseState::Abandoned
            && known.state_since > cluster.lost_cluster.succession.restored_at
            && writer.leases.quarantines.contains_key(&prefix);
        if is_quarantined || !replaces(cluster, &lease, known, is_news) {
            if is_only_in_rows(known) {
                let seen = Lease {
                    others_version: cluster.applied,
                    ..Lease::clone(known)
                };
                writer.publish(seen, out);
            }
            return true;
        }

        if known.binding == lease.binding && known.state == lease.state {
            keep_known_times(cluster, &mut lease, known);
        } else if is_later_release(cluster, &lease, known) {
            // R3: the partner may already be extending the lease on the strength of this time.
            lease.acked_until = lease.acked_until.max(known.acked_until);
        }
    } else {
        // Any overlapping records have another prefix length.
        let is_blocked = writer
            .leases
            .overlapping(prefix)
            .any(|other| is_in_the_way(writer, &other, &lease));
        if is_blocked {
            return false;
        }
        free_overlapping(writer, prefix, out);
    }

    writer.registrar().end_registrations_in(&lease, out);
    writer.publish(lease, out);
    true
}

/// Whether the client of a restored lease has released it, which says nothing about who has the address now.
fn is_released_by_predecessor(cluster: &Cluster, known: &Lease, new: &Lease) -> bool {
    cluster.format.releases_prove_nothing()
        && known.state == LeaseState::Released
        && !known.confirmation.is_confirmed()
        && known.binding != new.binding
}

/// Keeps a handed-over lease from shortening the record of the same assignment.
fn keep_known_times(cluster: &Cluster, lease: &mut Lease, known: &Lease) {
    lease.state_since = known.state_since;
    lease.valid = lease.valid.max(known.valid);
    if known.confirmation.is_confirmed() {
        lease.valid_until = lease.valid_until.max(known.valid_until);
    }
    if known.confirmation.is_confirmed() || may_be_renewed(cluster, known) {
        lease.acked_until = lease.acked_until.max(known.acked_until);
    }
}

/// R3: whether another frontend may be confirming a lease, with a promise that relies on the
/// recorded `acked_until`.
fn may_be_renewed(cluster: &Cluster, known: &Lease) -> bool {
    cluster.format.handover_keeps_acks() && known.confirmation.awaits_renewal()
}

/// Whether an overlapping record must not be freed to make room for a handed-over lease.
fn is_in_the_way(writer: &LeaseWriter<'_>, other: &Lease, lease: &Lease) -> bool {
    let is_offered = writer
        .pools
        .get(&other.pool)
        .is_some_and(|pool| pool.offers(other.prefix));
    is_certain(writer.cluster, other)
        || (other.state != LeaseState::Free && !lease.confirmation.is_confirmed())
        || is_offered
}

/// Whether a handed-over lease is better evidence than the record of its address.
fn replaces(cluster: &Cluster, new: &Lease, known: &Lease, is_news: bool) -> bool {
    let is_same_client = new.binding == known.binding;
    let is_later = new.valid_until > known.valid_until + SHIFT_TOLERANCE;
    let is_declined = new.state == LeaseState::Abandoned;

    if known.state == LeaseState::Free {
        true
    } else if is_certain(cluster, known) && !is_released_by_predecessor(cluster, known, new) {
        let is_handed_over = known.epoch.is_none() && known.created == LogIndex(0);
        let adds = match known.state {
            LeaseState::Active => {
                is_same_client && (is_later || is_declined) || is_later_release(cluster, new, known)
            }
            // The client released it at one partner, and may since have got it back from the other.
            LeaseState::Released => {
                new.state == LeaseState::Active
                    && cluster.format.releases_prove_nothing()
                    && !is_later_release(cluster, known, new)
            }
            // A complete handover ended it, and a frontend that nobody knew of has appeared since.
            LeaseState::Reset => true,
            _ => false,
        };
        is_handed_over && new.confirmation.is_confirmed() && adds
    } else if new.confirmation.is_confirmed() {
        is_news
            || !is_same_client
            || !matches!(known.state, LeaseState::Abandoned | LeaseState::PendingFree)
    } else if known.confirmation == Confirmation::Restored
        && (!is_same_client || new.state != known.state)
    {
        is_news
    } else {
        (new.confirmation < known.confirmation && known.confirmation != Confirmation::Disputed)
            || (new.confirmation == known.confirmation && is_later)
    }
}

/// Whether no frontend has handed over anything at a restored lease's address. A handover sets `others_version`.
fn is_only_in_rows(lease: &Lease) -> bool {
    !lease.confirmation.is_confirmed() && lease.others_version == LogIndex(0)
}

/// Ends a restored lease that the lost cluster must have freed, given that all its leases at this address were handed
/// over `as_of` a later state. Returns whether it did.
pub(crate) fn end_if_freed(
    writer: &mut LeaseWriter<'_>,
    prefix: Prefix,
    as_of: AsOf,
    out: &mut Applied,
) -> bool {
    let rows = writer.cluster.lost_cluster.succession.rows;
    let is_freed =
        |lease: &Lease| is_only_in_rows(lease) && rows.is_of_lost_cluster() && rows < as_of;
    let Some(lease) = writer.leases.get(&prefix).filter(|lease| is_freed(lease)) else {
        return false;
    };

    // As this cluster's own lease, it waits only for this cluster's sessions (R2).
    let lease = Lease {
        confirmation: Confirmation::Confirmed,
        created: LogIndex(1),
        ..Lease::clone(&lease)
    };
    writer.end_as(LeaseState::Reset, lease, out);
    true
}

/// Applies [`end_if_freed`] to a bounded number of leases in a frontend's own ranges.
pub(crate) fn end_freed_in(
    writer: &mut LeaseWriter<'_>,
    owned: &[Span],
    as_of: AsOf,
    out: &mut Applied,
) {
    let within = |&(first, last): &Span| {
        let before_end = writer
            .leases
            .unconfirmed()
            .range(..=Prefix::address(last))
            .rev();
        before_end
            .take_while(move |prefix| prefix.bits() >= first)
            .filter(move |prefix| prefix.last_bits() <= last)
    };
    let prefixes: Vec<Prefix> = owned
        .iter()
        .flat_map(within)
        .take(FREED_MAX)
        .copied()
        .collect();

    for prefix in prefixes {
        end_if_freed(writer, prefix, as_of, out);
    }
}

/// Frees the outdated records that overlap a prefix which has been put to another use since.
pub(crate) fn free_overlapping(writer: &mut LeaseWriter<'_>, prefix: Prefix, out: &mut Applied) {
    for old in writer.leases.overlapping(prefix).collect::<Vec<_>>() {
        let freed = Lease {
            confirmation: Confirmation::Confirmed,
            ..Lease::clone(&old)
        };
        writer.end_as(LeaseState::Free, freed, out);
    }
}

/// Records a lease from a handover that names no cluster, subject to the same wait as exported leases.
///
/// Returns false if the address may be in use but cannot be recorded. The handover then proves nothing, and the wait
/// after the restore runs its full length.
pub(crate) fn apply_handover_lease(
    writer: &mut LeaseWriter<'_>,
    update: &LeaseUpdate,
    out: &mut Applied,
) -> bool {
    let is_active = update.kind == UpdateKind::Promise;

    // Any record that is not free already keeps the address from other clients, so only an active lease can improve
    // on it.
    if let Some(record) = &writer.leases.get(&update.prefix)
        && record.state != LeaseState::Free
    {
        if !is_active {
            return true;
        }
        if record.binding == update.binding
            && record.state == LeaseState::Active
            && !record.confirmation.is_confirmed()
        {
            confirm_restored(writer, record, update, out);
            return true;
        }
        if !is_outdated_by(record, update) {
            return true;
        }
    }

    // The record needs a pool that offers this address to this client, and no other pool may be using the address.
    let matching = pool_of_update(writer.cluster, writer.pools, update).filter(|state| {
        let pool = &state.pool;
        state.offers(update.prefix)
            && pool.kind == update.binding.kind
            && pool.link == update.binding.link
    });
    let Some(state) = matching else { return false };

    let home = LeasePool {
        pool: state.pool.id,
        relationship: state.pool.relationship,
    };
    let mut budget = SCAN_MAX;
    if held_by_others(
        writer.pools,
        writer.ranges,
        writer.leases,
        home.pool,
        update.prefix.bits(),
        update.prefix.last_bits(),
        &mut budget,
    ) {
        return false;
    }

    // A pool lease cannot be recorded over a reservation. That matters only if its client still has it.
    if writer.reservations.at(update.prefix).next().is_some() {
        return !is_active;
    }

    let lease = Lease {
        // `Reset` stops the client from reviving an ended lease, because another frontend may know of a later
        // client.
        state: if is_active {
            LeaseState::Active
        } else {
            LeaseState::Reset
        },
        // These times are on the lost cluster's clock, but none of its promises outlasts the wait.
        valid_until: update.valid_until.min(writer.cluster.old_promises_until),
        acked_until: update.ack_until.min(writer.cluster.old_promises_until),
        // Index 0 marks a restored lease, which is not freed before the wait is over.
        created: LogIndex(0),
        ..fresh_lease(writer, Epoch::NONE, update, home)
    };

    writer.registrar().end_registrations_in(&lease, out);
    writer.put(lease);
    writer.emit_lease(update, Audience::Relationship(home.relationship), out);
    true
}

/// Confirms a restored lease that a frontend still knows under the same client. The frontend's later expiry is not
/// needed, because a restored lease is not freed until all promises of the lost cluster have run out.
fn confirm_restored(
    writer: &mut LeaseWriter<'_>,
    record: &Lease,
    update: &LeaseUpdate,
    out: &mut Applied,
) {
    let mut confirmed = Lease {
        confirmation: Confirmation::Confirmed,
        ..record.clone()
    };
    if update.client_last_contact > record.client_last_contact && update.extra.is_some() {
        confirmed.extra.clone_from(&update.extra);
    }
    writer.publish(confirmed, out);
}

/// Whether an active lease that is handed over should replace a record, which may come from a stale export or from
/// an earlier handover.
fn is_outdated_by(record: &Lease, active: &LeaseUpdate) -> bool {
    // A lease that this cluster has created is newer than anything from the lost one.
    if record.created != LogIndex(0) {
        return false;
    }

    if record.binding == active.binding {
        // The client has the lease, although an older copy shows it as ended.
        record.state == LeaseState::Reset
            || (record.state.is_revivable() && !record.confirmation.is_confirmed())
    } else {
        // An active lease wins over an ended one. Between two active leases, the later client contact wins.
        record.state.awaits_freeing() || active.client_last_contact > record.client_last_contact
    }
}
