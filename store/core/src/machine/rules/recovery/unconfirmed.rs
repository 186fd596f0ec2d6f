//! R11: restored leases and reservations are unconfirmed, because their addresses may have passed to other clients
//! since the rows were saved. See [`Confirmation`].
//!
//! This module marks them, applies an operator's assertions, and settles those that nothing has confirmed.

use super::leases::end_if_freed;
use crate::machine::command::Vouch;
use crate::machine::format::STEP_MAX;
use crate::machine::outcome::Applied;
use crate::machine::rules::leases::conflicts::record_dispute;
use crate::machine::rules::leases::writer::LeaseWriter;
use crate::machine::tables::{Cluster, LeaseTable, ReservationRecord, ReservationTable, RowKey};
use leasehold_model::session::Span;
use leasehold_proto::lease::{Confirmation, Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::lifetimes::{Timing, expires_at};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, Prefix};
use std::ops::Bound;
use std::time::Duration;

/// What is known about the time since the rows were saved.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Evidence {
    /// `None` for files of releases that did not record the time.
    pub(crate) age: Option<Duration>,
    /// Operator override: renewals confirm leases however old the rows are.
    pub(crate) trust_renewals: bool,
    /// The operator asserts that no host has changed.
    pub(crate) same_hosts: bool,
}

impl Evidence {
    fn trusts_renewals(self) -> bool {
        self.trust_renewals || is_off(Mechanism::BackupAge)
    }

    /// Whether a restored reservation needs no confirmation.
    fn confirms(self, record: &ReservationRecord) -> bool {
        let is_vouched_for = self.same_hosts && changes_only_with_host(record);
        (is_vouched_for && record.shared.confirmation.is_confirmed())
            || is_off(Mechanism::UnconfirmedHosts)
    }
}

/// A port reservation and a waiting one can change clients without any change to the hosts.
fn changes_only_with_host(record: &ReservationRecord) -> bool {
    !record.is_port() && record.wait.is_none()
}

/// Whether the assertion that no host has changed confirms an unconfirmed reservation.
pub(crate) fn same_network_confirms(record: &ReservationRecord) -> bool {
    record.shared.confirmation != Confirmation::Disputed && changes_only_with_host(record)
}

/// Whether a restore leaves records unconfirmed.
fn needs_confirmations(cluster: &Cluster) -> bool {
    cluster.format.uses_survivors() && cluster.old_promises_may_hold()
}

/// Always true, except in a sabotage test.
fn doubts_leases() -> bool {
    !is_off(Mechanism::UnconfirmedLeases)
}

fn is_unexpired(lease: &Lease, now: ClusterTime, timing: &Timing) -> bool {
    lease.state == LeaseState::Active && now < expires_at(lease.valid_until, lease.valid, timing)
}

/// Marks the records of a restore. Cluster time must still be that of the rows.
pub(crate) fn mark_restored(
    cluster: &mut Cluster,
    leases: &mut LeaseTable,
    reservations: &mut ReservationTable,
    evidence: Evidence,
) {
    if !needs_confirmations(cluster) {
        return;
    }

    // The lost cluster's time cannot have advanced by more than the age.
    let latest = cluster.time + evidence.age.unwrap_or_default();
    let timing = cluster.timing();

    // Doubts from an earlier restore remain, because the age counts only from the latest save.
    let doubt = |before: Confirmation, lease: Option<&Lease>| match lease {
        _ if evidence.trusts_renewals() && before != Confirmation::Disputed => {
            Confirmation::Restored
        }
        Some(lease) if is_unexpired(lease, latest, &timing) => before.max(Confirmation::Restored),
        _ => before.max(Confirmation::Outdated),
    };

    if doubts_leases() {
        let changed = leases.set_confirmations(|lease| match lease.state {
            LeaseState::Free => Confirmation::Confirmed,
            _ => doubt(lease.confirmation, Some(lease)),
        });
        for prefix in changed {
            cluster.touch(RowKey::Lease(prefix));
        }
    }

    let doubtful = reservations
        .iter()
        .filter(|record| !evidence.confirms(record));
    for mut record in doubtful.cloned().collect::<Vec<_>>() {
        let shared = &mut record.shared;
        let lease = shared.lease.clone().or_else(|| leases.get(&shared.prefix));
        shared.confirmation = doubt(shared.confirmation, lease.as_deref());
        reservations.put_silently(record);
    }
}

/// Lets renewals confirm up to [`STEP_MAX`] leases. Returns where to continue.
pub(crate) fn vouch_for_leases(
    writer: &mut LeaseWriter<'_>,
    vouch: Vouch,
    out: &mut Applied,
) -> Option<Prefix> {
    let after = (
        vouch.after.map_or(Bound::Unbounded, Bound::Excluded),
        Bound::Unbounded,
    );
    let step: Vec<Prefix> = writer
        .leases
        .unconfirmed()
        .range(after)
        .take(STEP_MAX)
        .copied()
        .collect();

    for prefix in &step {
        if let Some(lease) = writer
            .leases
            .get(prefix)
            .filter(|l| l.confirmation == Confirmation::Outdated)
        {
            writer.publish(
                Lease {
                    confirmation: Confirmation::Restored,
                    ..Lease::clone(&lease)
                },
                out,
            );
        }
    }
    step.get(STEP_MAX - 1).copied()
}

/// Gives up to [`STEP_MAX`] reservations what [`mark_restored`] would have given them. Returns where to continue.
pub(crate) fn vouch_for_reservations(
    reservations: &mut ReservationTable,
    vouch: Vouch,
    out: &mut Applied,
) -> Option<Prefix> {
    let step: Vec<Prefix> = reservations
        .above(vouch.after)
        .take(STEP_MAX)
        .map(|r| r.prefix)
        .collect();

    for prefix in &step {
        let Some(mut record) = reservations.get(prefix).cloned() else {
            continue;
        };
        record.shared.confirmation = match record.shared.confirmation {
            Confirmation::Confirmed | Confirmation::Disputed => continue,
            _ if vouch.same_network && same_network_confirms(&record) => Confirmation::Confirmed,
            Confirmation::Outdated if vouch.trust_renewals => Confirmation::Restored,
            _ => continue,
        };
        reservations.put(record, out);
    }
    step.get(STEP_MAX - 1).copied()
}

/// A confirmed copy of an unconfirmed lease.
fn confirmed(leases: &LeaseTable, prefix: Prefix) -> Option<Lease> {
    let lease = leases
        .get(&prefix)
        .filter(|lease| !lease.confirmation.is_confirmed())?;
    Some(Lease {
        confirmation: Confirmation::Confirmed,
        ..Lease::clone(&lease)
    })
}

fn confirm_lease(writer: &mut LeaseWriter<'_>, prefix: Prefix, out: &mut Applied) {
    if let Some(lease) = confirmed(writer.leases, prefix) {
        writer.publish(lease, out);
    }
}

/// Ends an unconfirmed lease so that its client cannot revive it. The address stays blocked for the rest of the wait.
fn end_lease(writer: &mut LeaseWriter<'_>, prefix: Prefix, out: &mut Applied) {
    let Some(lease) = confirmed(writer.leases, prefix) else {
        return;
    };
    if lease.state == LeaseState::Active || lease.state.is_revivable() {
        writer.end_as(LeaseState::Reset, lease, out);
    } else {
        writer.publish(lease, out);
    }
}

fn confirm_reservation(reservations: &mut ReservationTable, prefix: Prefix, out: &mut Applied) {
    let record = reservations
        .get(&prefix)
        .filter(|record| !record.shared.confirmation.is_confirmed());
    if let Some(mut record) = record.cloned() {
        record.shared.confirmation = Confirmation::Confirmed;
        reservations.put(record, out);
    }
}

/// Records a conflict for each of these fixed lease updates that is about to start a dispute.
pub(crate) fn record_fixed_disputes(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    updates: &[LeaseUpdate],
    out: &mut Applied,
) {
    let reservations = writer.reservations;
    for claim in updates
        .iter()
        .filter(|update| update.kind == UpdateKind::Adopt)
    {
        let reservation = reservations.shared(claim.prefix);
        if let Some(lease) =
            reservation.and_then(|r| r.lease_disputed_by(claim.binding.duid.as_bytes()))
        {
            record_dispute(writer, epoch, claim, &lease.binding, out);
        }
    }
}

/// Whether a record needs no further evidence. After the wait, no other client can hold its address.
fn is_proved(cluster: &Cluster, prefix: Prefix, confirmation: Confirmation) -> bool {
    !cluster.old_promises_may_hold_at(prefix)
        || (confirmation == Confirmation::HandedOver && cluster.lost_cluster.is_complete())
}

fn lease_to_settle(cluster: &Cluster, leases: &LeaseTable) -> Option<(Prefix, Confirmation)> {
    let lease = leases.packed(*leases.unconfirmed().first()?)?;
    (!cluster.old_promises_may_hold() || cluster.lost_cluster.is_complete())
        .then_some((lease.prefix, lease.confirmation))
}

fn reservation_to_settle(cluster: &Cluster, reservations: &ReservationTable) -> Option<Prefix> {
    let &(confirmation, prefix) = reservations.unconfirmed().first()?;
    let is_current = is_proved(cluster, prefix, confirmation) || cluster.lost_cluster.knows_hosts();
    (!cluster.restoring && is_current).then_some(prefix)
}

/// The addresses whose own wait is over. Empty unless there are records to look for.
fn past_their_wait(cluster: &Cluster, has_records: bool) -> impl Iterator<Item = Span> {
    let ends = if has_records && !cluster.restoring {
        Some(cluster.holds.ends())
    } else {
        None
    };
    ends.into_iter()
        .flatten()
        .filter(|(_, end)| *end <= cluster.time)
        .map(|(span, _)| span)
}

fn leases_past_their_wait(cluster: &Cluster, leases: &LeaseTable) -> impl Iterator<Item = Prefix> {
    let within = |(first, last): Span| {
        let before_end = leases.unconfirmed().range(..=Prefix::address(last)).rev();
        before_end
            .copied()
            .take_while(move |prefix| prefix.bits() >= first)
    };

    let spans = past_their_wait(cluster, !leases.unconfirmed().is_empty());
    spans
        .flat_map(within)
        .filter(|prefix| !cluster.old_promises_may_hold_at(*prefix))
}

fn reservations_past_their_wait(
    cluster: &Cluster,
    table: &ReservationTable,
) -> impl Iterator<Item = Prefix> {
    use Confirmation::{Disputed, HandedOver, Outdated, Restored};
    let within = |(doubt, (first, last)): (Confirmation, Span)| {
        let before_end = table
            .unconfirmed()
            .range(..=(doubt, Prefix::address(last)))
            .rev();
        before_end
            .take_while(move |(other, at)| *other == doubt && at.bits() >= first)
            .map(|(_, at)| *at)
    };

    let spans = past_their_wait(cluster, !table.unconfirmed().is_empty());
    let spans = spans
        .flat_map(|span| [HandedOver, Restored, Outdated, Disputed].map(|doubt| (doubt, span)));
    spans
        .flat_map(within)
        .filter(|prefix| !cluster.old_promises_may_hold_at(*prefix))
}

/// Confirms or ends a bounded number of leases. After a complete handover, those that no frontend knew have ended.
pub(crate) fn settle_leases(writer: &mut LeaseWriter<'_>, out: &mut Applied) {
    for prefix in leases_past_their_wait(writer.cluster, writer.leases)
        .take(STEP_MAX)
        .collect::<Vec<_>>()
    {
        confirm_lease(writer, prefix, out);
    }

    for _ in 0..STEP_MAX {
        let Some((prefix, confirmation)) = lease_to_settle(writer.cluster, writer.leases) else {
            return;
        };
        if is_proved(writer.cluster, prefix, confirmation) {
            confirm_lease(writer, prefix, out);
        } else if !end_if_freed(
            writer,
            prefix,
            writer.cluster.lost_cluster.known_as_of(prefix),
            out,
        ) {
            end_lease(writer, prefix, out);
        }
    }
}

/// Confirms a bounded number of reservations.
pub(crate) fn settle_reservations(
    cluster: &Cluster,
    reservations: &mut ReservationTable,
    out: &mut Applied,
) {
    for prefix in reservations_past_their_wait(cluster, reservations)
        .take(STEP_MAX)
        .collect::<Vec<_>>()
    {
        confirm_reservation(reservations, prefix, out);
    }

    for _ in 0..STEP_MAX {
        let Some(prefix) = reservation_to_settle(cluster, reservations) else {
            return;
        };
        confirm_reservation(reservations, prefix, out);
    }
}

/// When there are next records to settle.
pub(crate) fn next_due(
    cluster: &Cluster,
    leases: &LeaseTable,
    reservations: &ReservationTable,
) -> Option<ClusterTime> {
    let is_all_confirmed = leases.unconfirmed().is_empty() && reservations.unconfirmed().is_empty();
    if cluster.restoring || is_all_confirmed {
        return None;
    }

    let is_due = lease_to_settle(cluster, leases).is_some()
        || reservation_to_settle(cluster, reservations).is_some()
        || leases_past_their_wait(cluster, leases).next().is_some()
        || reservations_past_their_wait(cluster, reservations)
            .next()
            .is_some();
    if is_due {
        return Some(cluster.time);
    }

    let next_end = cluster
        .holds
        .ends()
        .map(|(_, end)| end)
        .filter(|end| cluster.time < *end)
        .fold(cluster.old_promises_until, Ord::min);
    (next_end < ClusterTime::NEVER).then_some(next_end)
}
