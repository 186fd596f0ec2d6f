//! Applies updates to fixed leases: promises, releases, declines and claims.
//!
//! A host may use several DUIDs or IAIDs. The record holds the latest binding, and its `acked_until` is when the
//! promises to the other bindings end.

use super::find::host_with;
use super::lines;
use super::transfer::HostWriter;
use crate::machine::outcome::Applied;
use crate::machine::rules::changes::{record_lease_change, record_replacement};
use crate::machine::rules::deadlines::fixed::{
    earlier_bindings_expiry, fixed_lease_expiry, max_fixed_expiry_from_now,
};
use crate::machine::rules::leases::promise::{contact_unix_ms, is_from_earlier_router};
use crate::machine::rules::leases::update::extra_in_format;
use crate::machine::rules::membership::leases_belong_to_lines;
use crate::machine::rules::report_time;
use crate::machine::tables::{ANY_LINK, Cluster, LateReport, ReservationRecord};
use leasehold_model::host::{Access, FixedBounds, Holder, Reservation};
use leasehold_proto::lease::{
    Confirmation, Lease, LeaseExtra, LeaseState, LeaseUpdate, UpdateKind,
};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Duid, Epoch, LogIndex, PoolId, Prefix};
use std::sync::Arc;

/// Applies a batch's fixed lease updates. Stale updates are silently ignored.
pub(crate) fn apply_fixed(
    writer: &mut HostWriter<'_>,
    epoch: Epoch,
    updates: &[LeaseUpdate],
    out: &mut Applied,
) {
    for update in updates {
        writer.activity.late_report = report_time::of_lease(writer.cluster, update);
        let Some(old) = writer.reservations.get(&update.prefix) else {
            continue;
        };

        let new = match update.kind {
            UpdateKind::Promise => promise_fixed(writer, epoch, update, old.clone()),
            UpdateKind::Release => release_fixed(
                writer.cluster,
                epoch,
                update,
                old.clone(),
                LeaseState::Released,
            ),
            UpdateKind::Decline => release_fixed(
                writer.cluster,
                epoch,
                update,
                old.clone(),
                LeaseState::Abandoned,
            ),
            UpdateKind::Adopt => claim(writer, update, old.clone()),
        };
        let Some(new) = new else { continue };

        writer.activity.record_request(update);
        let notify = !is_plain_renewal(&old.shared, &new.shared);

        if update.kind != UpdateKind::Adopt
            && let Some(lease) = &new.shared.lease
        {
            if let Some(former) = &old.shared.lease
                && former.binding != lease.binding
                && is_replacement(writer.cluster, &new)
            {
                record_replacement(
                    writer.sessions,
                    writer.pools,
                    writer.activity,
                    former,
                    epoch,
                );
            }
            record_lease_change(
                writer.sessions,
                writer.pools,
                writer.leases,
                writer.activity,
                old.shared.lease.clone(),
                lease,
            );
        }

        if notify {
            writer.reservations.put(new, out)
        } else {
            writer.reservations.put_silently(new)
        }
    }

    writer.activity.late_report = LateReport::default();
}

/// Whether a new binding ends the previous one's assignment. A machine may use several bindings side by side.
fn is_replacement(cluster: &Cluster, record: &ReservationRecord) -> bool {
    let is_roaming = record.link == ANY_LINK && record.shared.host.is_some();
    record.is_by_line
        || is_roaming
        || (cluster.format.keeps_subscribers_apart() && record.is_leased_by_line())
}

fn promise_fixed(
    writer: &HostWriter<'_>,
    epoch: Epoch,
    update: &LeaseUpdate,
    mut record: ReservationRecord,
) -> Option<ReservationRecord> {
    // `base_version` is the reservation's `since` as the sender knew it. Promises that are based on
    // one before `oldest_since` have run out during an earlier wait.
    if !(record.oldest_since()..=record.shared.since).contains(&update.base_version) {
        return None;
    }

    // A faulty frontend must not be able to block an address forever.
    let latest = max_fixed_expiry_from_now(writer.cluster, writer.reservations);
    let mut lease = Lease {
        prefix: update.prefix,
        pool: PoolId(0),
        binding: update.binding.clone(),
        state: LeaseState::Active,
        state_since: writer.cluster.time,
        valid_until: update.valid_until.min(latest),
        preferred: update.preferred,
        valid: update.valid.min(record.shared.bounds.valid),
        acked_until: update.ack_until.min(latest),
        client_last_contact: update.client_last_contact.min(writer.cluster.time),
        contact_unix_ms: contact_unix_ms(writer.cluster, update),
        epoch,
        version: writer.cluster.applied,
        others_version: LogIndex(0),
        confirmation: Confirmation::Confirmed,
        created: update.base_version,
        extra: extra_in_format(writer.cluster, update),
    };

    // A late report lengthens the lease, but must not take it and its route back to a replaced router.
    if let Some(old) = &record.shared.lease
        && old.state == LeaseState::Active
        && old.created >= lease.created
        && is_from_earlier_router(writer.cluster, old, update)
    {
        if old.binding != lease.binding {
            lease.acked_until = lease.acked_until.max(lease.valid_until);
        }
        lease.binding = old.binding.clone();
        lease.extra.clone_from(&old.extra);
        lease.client_last_contact = old.client_last_contact;
        lease.contact_unix_ms = old.contact_unix_ms;
    }
    follow_holder(&mut record, &lease);

    // A router that has changed its DUID but not its hardware address keeps its port.
    if is_same_router(writer.cluster, &record, &lease) {
        record.allow(
            Access::Only(lease.binding.duid.clone()),
            writer.cluster.applied,
        );
    }

    record.contender = None;
    if let Some(old) = &record.shared.lease
        && old.state != LeaseState::Released
    {
        merge_earlier_promises(writer.cluster, &mut lease, old, epoch);
    }

    // Configured lifetimes may have increased since the reservation was created.
    let host = record
        .shared
        .host
        .as_ref()
        .and_then(|key| host_with(writer.cluster, writer.hosts, key));
    let terms = host
        .zip(writer.cluster.network.as_ref())
        .map(|(host, network)| {
            let link = if host.is_roaming() {
                update.binding.link
            } else {
                record.link
            };
            network.fixed_terms(host, link, update.prefix, LifetimeHint::default())
        });

    let shared = &mut record.shared;
    shared.bounds = terms.map_or(shared.bounds, |terms| terms.bounds.at_least(shared.bounds));
    shared.lease = Some(Arc::new(lease));
    // A frontend serves an unconfirmed reservation only for a renewal that confirms it (R11).
    shared.confirmation = Confirmation::Confirmed;
    Some(record)
}

/// Whether a lease is for the router that has a port reservation, according to its hardware address.
fn is_same_router(cluster: &Cluster, record: &ReservationRecord, lease: &Lease) -> bool {
    let interface = LeaseExtra::interface(lease.extra.as_ref());
    cluster.format.has_lines() && record.shared.is_same_router(interface)
}

/// Makes a new fixed lease cover the promises of the one that it replaces.
fn merge_earlier_promises(cluster: &Cluster, lease: &mut Lease, old: &Lease, epoch: Epoch) {
    // A late or shorter promise must not hide a longer one (R2).
    lease.valid_until = lease.valid_until.max(old.valid_until);
    lease.valid = lease.valid.max(old.valid);

    // If the binding changes, the old one joins those whose promises end at `acked_until`.
    let is_same_binding = old.binding == lease.binding;
    let others_until = if is_same_binding {
        old.acked_until
    } else {
        old.valid_until
    };
    lease.acked_until = lease.acked_until.max(others_until);

    lease.created = lease.created.max(old.created);
    lease.others_version = changed_by_others(old, epoch);
    if old.state == LeaseState::Active && is_same_binding && cluster.time < old.valid_until {
        lease.state_since = old.state_since;
    }
}

/// Keeps the holder at its line's newest router. Once nothing waits, the lease itself shows the line.
fn follow_holder(record: &mut ReservationRecord, lease: &Lease) {
    let shared = &mut record.shared;
    if shared.holder.take().is_none() || record.wait.is_none() {
        return;
    }

    shared.holder = Some(Arc::new(Holder::new(&lease.binding, lease.extra.as_ref())));
    if let Access::Only(duid) = &mut shared.access {
        duid.clone_from(&lease.binding.duid);
    }
}

/// Applies a Release or Decline, unless another session has committed a promise that the sender had not seen
/// (R2). A Release is also ignored while a promise to another binding of the host may be valid.
fn release_fixed(
    cluster: &Cluster,
    epoch: Epoch,
    update: &LeaseUpdate,
    mut record: ReservationRecord,
    state: LeaseState,
) -> Option<ReservationRecord> {
    let lease = Arc::make_mut(record.shared.lease.as_mut()?);

    if lease.binding != update.binding || changed_by_others(lease, epoch) > update.base_version {
        return None;
    }
    if state == LeaseState::Released && cluster.time < earlier_bindings_expiry(cluster, lease) {
        return None;
    }

    lease.state = state;
    lease.state_since = cluster.time;
    Some(record)
}

/// Applies a claim of a port reservation, or of a fixed lease that another interface of the host had last. An
/// unconfirmed reservation can only be disputed (R11).
fn claim(
    writer: &HostWriter<'_>,
    update: &LeaseUpdate,
    mut record: ReservationRecord,
) -> Option<ReservationRecord> {
    if !record.shared.confirmation.is_confirmed() {
        record
            .shared
            .lease_disputed_by(update.binding.duid.as_bytes())?;
        record.shared.confirmation = Confirmation::Disputed;
        return Some(record);
    }

    if update.base_version != record.shared.since {
        return None;
    }

    let cluster = writer.cluster;
    if is_claim_for_line(cluster, update) {
        return lines::claim(writer.obstacles(), writer.hosts, update, record);
    }

    let duid = update.binding.duid.clone();
    let is_in_use = record
        .shared
        .lease
        .as_ref()
        .is_some_and(|lease| cluster.time < fixed_lease_expiry(cluster, lease));

    // Routers on different lines may have the same DUID and IAID, as may the interfaces of one host.
    let has_lines = leases_belong_to_lines(cluster, update.binding.link);
    let may_share_binding = has_lines
        || record
            .shared
            .host
            .as_ref()
            .is_some_and(|key| key.has_several_link_layers());
    let is_others = record
        .shared
        .lease
        .as_ref()
        .is_some_and(|lease| may_share_binding || lease.binding != update.binding);

    match record.is_port().then(|| record.shared.access.clone()) {
        Some(Access::Open) => record.allow(Access::Only(duid), cluster.applied),
        Some(Access::Paused(last)) if last == duid => {
            record.allow(Access::Only(duid), cluster.applied)
        }
        Some(Access::Only(last)) if last != duid && !is_in_use => {
            hand_over(cluster, &mut record, last, duid)
        }
        _ if !cluster.format.records_contenders() || !is_others => return None,
        // Frontends do not see renewals, so they cannot tell that a lease has expired.
        _ if !is_in_use => record.shared.lease = None,
        _ if record.wait.is_none() => record.contender = Some(Box::new(duid)),
        _ => return None,
    }
    Some(record)
}

/// A claim for a line carries its relay data.
fn is_claim_for_line(cluster: &Cluster, claim: &LeaseUpdate) -> bool {
    cluster.format.keeps_subscribers_apart() && claim.extra.is_some()
}

/// Starts moving a port reservation to its next client.
fn hand_over(cluster: &Cluster, record: &mut ReservationRecord, last: Duid, next: Duid) {
    record.stop(cluster).claimed_by = Some(next);
    record.allow(Access::Paused(last), cluster.applied);
}

/// Records a fixed lease assigned by another server, so that the reservation does not end before it.
pub(crate) fn import_fixed(writer: &mut HostWriter<'_>, mut lease: Lease, out: &mut Applied) {
    let held = writer
        .reservations
        .shared(lease.prefix)
        .and_then(|reserved| reserved.lease.as_ref());
    if held.is_some_and(|held| held.binding.duid != lease.binding.duid) {
        end_imported_fixed(writer, lease.prefix, out);
    }

    let Some(mut record) = writer.reservations.get(&lease.prefix).cloned() else {
        return;
    };
    let old = record
        .shared
        .lease
        .clone()
        .filter(|old| old.state == LeaseState::Active);
    match old.as_deref() {
        Some(old) => {
            // What a frontend has recorded is more complete.
            let relay_data = lease.extra.filter(|_| old.epoch.is_none());
            let adds_relay_data = relay_data.is_some() && old.extra.is_none();
            if old.valid_until >= lease.valid_until && !adds_relay_data {
                return;
            }

            lease = Lease {
                extra: relay_data.or_else(|| old.extra.clone()),
                valid_until: lease.valid_until.max(old.valid_until),
                valid: lease.valid.max(old.valid),
                ..old.clone()
            }
        }
        None => lease.created = record.shared.since,
    }

    let is_open_port = record.is_port() && record.shared.access == Access::Open;
    if is_open_port || matches!(record.shared.access, Access::Only(_) | Access::Paused(_)) {
        record.allow(
            Access::Only(lease.binding.duid.clone()),
            writer.cluster.applied,
        );
    }
    record.assigned_since = record.assigned_since.or(Some(writer.cluster.applied));

    let lease = Arc::new(lease);
    record_lease_change(
        writer.sessions,
        writer.pools,
        writer.leases,
        writer.activity,
        old,
        &lease,
    );
    record.shared.lease = Some(lease);
    record.shared.holder = None;
    writer.reservations.put(record, out);
}

/// Records another server's lease as that of a removed host. Until it ends, neither a pool nor a new host can give its
/// address to another client.
pub(crate) fn import_without_host(
    writer: &mut HostWriter<'_>,
    lease: Lease,
    is_by_line: bool,
    out: &mut Applied,
) {
    let prefix = lease.prefix;
    let applied = writer.cluster.applied;
    if writer.reservations.get(&prefix).is_none() {
        let record = ReservationRecord::new(prefix, lease.binding.link, applied);
        writer.reservations.put_silently(record);
    }

    import_fixed(writer, lease, out);

    let Some(mut record) = writer.reservations.get(&prefix).cloned() else {
        return;
    };
    if let Some(former) = &mut record.stop(writer.cluster).former {
        former.is_by_line |= is_by_line;
    }

    // A reservation waits only for a lease that is older than the entry that stopped it.
    if let Some(lease) = record.shared.lease.as_mut().map(Arc::make_mut) {
        lease.created = lease.created.min(LogIndex(applied.0.saturating_sub(1)));
    }
    writer.reservations.put(record, out);
}

/// Ends a fixed lease that the other server has ended or reassigned.
pub(crate) fn end_imported_fixed(writer: &mut HostWriter<'_>, prefix: Prefix, out: &mut Applied) {
    let Some(mut record) = writer.reservations.get(&prefix).cloned() else {
        return;
    };
    let Some(old) = record.shared.lease.take() else {
        return;
    };

    let ended = Lease {
        state: LeaseState::PendingFree,
        epoch: Epoch::NONE,
        ..Lease::clone(&old)
    };
    record_lease_change(
        writer.sessions,
        writer.pools,
        writer.leases,
        writer.activity,
        Some(old),
        &Arc::new(ended),
    );
    writer.reservations.put(record, out);
}

/// Lets a host that has declined its address have it again at once. Returns whether it had declined it.
pub(crate) fn lift_decline(writer: &mut HostWriter<'_>, prefix: Prefix, out: &mut Applied) -> bool {
    let Some(mut record) = writer.reservations.get(&prefix).cloned() else {
        return false;
    };
    let declined = record
        .shared
        .lease
        .as_mut()
        .filter(|lease| lease.state == LeaseState::Abandoned);
    let Some(lease) = declined.map(Arc::make_mut) else {
        return false;
    };

    // Unlike `Released`, this still protects the promises to the host's other bindings.
    lease.state = LeaseState::Expired;
    lease.state_since = writer.cluster.time;
    writer.reservations.put(record, out);
    true
}

/// Operator override: frees a fixed lease regardless of what terminated sessions may have promised. Returns
/// whether anything changed.
pub(crate) fn force_free_fixed(
    writer: &mut HostWriter<'_>,
    prefix: Prefix,
    out: &mut Applied,
) -> bool {
    let Some(mut record) = writer.reservations.get(&prefix).cloned() else {
        return false;
    };

    // Start the handover now, so that the override covers its wait too.
    if let (Some(next), Access::Only(last)) =
        (record.contender.take(), record.shared.access.clone())
        && *next != last
    {
        hand_over(writer.cluster, &mut record, last, *next);
    }

    if let Some(former) = record.wait.as_mut().and_then(|wait| wait.former.as_mut()) {
        former.is_overridden = true;
    }

    if let Some(lease) = record
        .shared
        .lease
        .as_mut()
        .filter(|lease| lease.state != LeaseState::Released)
    {
        let ended = Lease {
            state: LeaseState::PendingFree,
            epoch: Epoch::NONE,
            ..Lease::clone(lease)
        };
        record_lease_change(
            writer.sessions,
            writer.pools,
            writer.leases,
            writer.activity,
            Some(Arc::clone(lease)),
            &Arc::new(ended),
        );
        let lease = Arc::make_mut(lease);
        lease.state = LeaseState::Released;
        lease.state_since = writer.cluster.time;
    }

    let changes = writer.reservations.get(&prefix) != Some(&record);
    if changes {
        writer.reservations.put(record, out);
    }
    changes
}

/// A reservation's lease as shown to operators. Expiry is computed here, because no log entry records it.
pub(crate) fn fixed_lease(cluster: &Cluster, reservation: &Reservation) -> Option<Arc<Lease>> {
    let mut lease = reservation.lease.clone()?;
    if lease.acked_until > ClusterTime::ZERO || lease.confirmation != reservation.confirmation {
        let lease = Arc::make_mut(&mut lease);
        lease.acked_until = ClusterTime::ZERO;
        lease.confirmation = reservation.confirmation;
    }

    let expiry = fixed_lease_expiry(cluster, &lease);
    if lease.state == LeaseState::Active && expiry <= cluster.time {
        let lease = Arc::make_mut(&mut lease);
        lease.state = LeaseState::Expired;
        lease.state_since = expiry;
    }
    Some(lease)
}

/// The log index of the last promise by a session other than `epoch`.
fn changed_by_others(lease: &Lease, epoch: Epoch) -> LogIndex {
    if lease.epoch == epoch {
        lease.others_version
    } else {
        lease.version
    }
}

/// Whether only the lease's times differ. Plain renewals emit no event, because it would go to every frontend.
fn is_plain_renewal(old: &Reservation, new: &Reservation) -> bool {
    let (Some(old_lease), Some(new_lease)) = (&old.lease, &new.lease) else {
        return false;
    };

    let is_same_lease = old_lease.binding == new_lease.binding
        && old_lease.state == new_lease.state
        && old_lease.state_since == new_lease.state_since
        && old_lease.extra == new_lease.extra;
    is_same_lease
        && old.access == new.access
        && old.bounds == new.bounds
        && old.confirmation == new.confirmation
        && old.holder == new.holder
}

/// Makes reservations that overlap an imported pool lease wait for it, as if they had been added after it.
pub(crate) fn wait_for_imported(writer: &mut HostWriter<'_>, lease: &Lease, out: &mut Applied) {
    let reserved: Vec<Prefix> = writer
        .reservations
        .overlapping(lease.prefix)
        .map(|record| record.shared.prefix)
        .collect();

    for prefix in reserved {
        if !outlasts_import(writer, prefix, lease) {
            end_imported_fixed(writer, prefix, out);
        }

        let Some(mut record) = writer.reservations.get(&prefix).cloned() else {
            continue;
        };
        record.stop(writer.cluster).taken_from_pools = Some(writer.cluster.applied);
        record.shared.holder = None;
        writer.reservations.put(record, out);
    }
}

/// Whether the fixed lease at `prefix` stays although an overlapping pool lease is imported.
///
/// A lease of another length does not replace the client's fixed lease, and may protect only a part of
/// it. Nothing else would protect the rest of a lease that was imported without a host.
fn outlasts_import(writer: &HostWriter<'_>, prefix: Prefix, imported: &Lease) -> bool {
    if !writer.cluster.format.import_keeps_fixed_leases() || prefix == imported.prefix {
        return false;
    }

    let never_had_host = writer
        .reservations
        .shared(prefix)
        .is_some_and(|reserved| reserved.bounds == FixedBounds::ZERO);
    let fixed = writer.reservations.fixed_lease(prefix);
    fixed.is_some_and(|fixed| never_had_host || fixed.binding.duid == imported.binding.duid)
}
