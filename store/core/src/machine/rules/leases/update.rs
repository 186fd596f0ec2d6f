//! Applies sessions' promises, releases and declines, enforcing R1, R2, R4 and R5.
//!
//! Every change sets the record's version to the log index and is sent to the relationship's sessions.

use super::adoption::adopt;
use super::clamp::{clamp_times, shows_fault};
use super::promise::{LeasePool, create, is_same_assignment, pool_of_update, promise_existing};
use super::writer::{LeaseWriter, stamp};
use crate::machine::outcome::{Applied, Audience};
use crate::machine::rules::deadlines::leases::{
    could_have_extended, is_released_after_terminations,
};
use crate::machine::rules::deadlines::sessions::is_fully_expired;
use crate::machine::rules::membership::{is_extendable, may_report};
use crate::machine::rules::report_time;
use crate::machine::tables::{Cluster, LateReport, PoolState, Session};
use leasehold_model::session::{SessionBatch, StoreEvent, UpdateOutcome, UpdateRefusal};
use leasehold_proto::lease::{Lease, LeaseExtra, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{Epoch, LogIndex};
use std::sync::Arc;

pub(crate) fn apply_updates(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    batch: &SessionBatch,
    out: &mut Applied,
) -> Vec<UpdateOutcome> {
    let mut refused = Vec::new();
    for update in &batch.updates {
        writer.activity.late_report = report_time::of_lease(writer.cluster, update);
        match apply_update(writer, epoch, update, out) {
            Ok(()) => {
                writer.activity.counters.updates += 1;
                writer.activity.record_request(update);
            }
            Err(refusal) => {
                *writer.activity.counters.refused.entry(refusal).or_default() += 1;
                refused.push(UpdateOutcome {
                    prefix: update.prefix,
                    refusal,
                });
            }
        }
    }

    writer.activity.late_report = LateReport::default();
    refused
}

fn apply_update(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    update: &LeaseUpdate,
    out: &mut Applied,
) -> Result<(), UpdateRefusal> {
    let pool =
        pool_of_update(writer.cluster, writer.pools, update).ok_or(UpdateRefusal::UnknownPool)?;
    let matches_pool = pool.pool.range_of(update.prefix).is_some()
        && pool.pool.kind == update.binding.kind
        && pool.pool.link == update.binding.link;
    if !matches_pool {
        return Err(UpdateRefusal::UnknownPool);
    }
    let home = LeasePool {
        pool: pool.pool.id,
        relationship: pool.pool.relationship,
    };

    let record = writer.leases.get_for_update(update.prefix);
    fence(writer, epoch, update, pool, record.as_deref())?;

    // Each correction copies the update only if it applies, because most updates need none.
    let bounded = if writer.cluster.format.clamps_times() {
        clamp_times(
            writer.cluster,
            writer.sessions,
            epoch,
            update,
            pool,
            record.as_deref(),
        )
    } else {
        None
    };
    if let Some(clamped) = &bounded
        && shows_fault(update, clamped, record.as_deref())
    {
        writer.activity.counters.times_bounded += 1;
    }
    let update = bounded.as_ref().unwrap_or(update);

    let stripped = without_newer_fields(writer.cluster, update);
    let update = stripped.as_ref().unwrap_or(update);

    let keyless = without_foreign_key(writer, update, home);
    let update = keyless.as_ref().unwrap_or(update);

    match (update.kind, record) {
        (UpdateKind::Promise, None) => create(writer, epoch, update, home, out),
        (UpdateKind::Promise, Some(record)) => {
            promise_existing(writer, epoch, update, &record, home, out)
        }
        (UpdateKind::Adopt, record) => adopt(writer, epoch, update, record.as_deref(), home, out),
        (UpdateKind::Release | UpdateKind::Decline, None) => Err(UpdateRefusal::UnknownLease),
        (UpdateKind::Release, Some(record)) => {
            end_lease(writer, epoch, update, &record, LeaseState::Released, out)
        }
        (UpdateKind::Decline, Some(record)) => {
            end_lease(writer, epoch, update, &record, LeaseState::Abandoned, out)
        }
    }
}

/// A copy of an update that fits the entry's format, or `None` if that format has all fields.
fn without_newer_fields(cluster: &Cluster, update: &LeaseUpdate) -> Option<LeaseUpdate> {
    (!cluster.format.has_lines()).then(|| LeaseUpdate {
        extra: extra_in_format(cluster, update),
        ..update.clone()
    })
}

/// Drops the Reconfigure key from a late update whose lease has since moved to another logical server.
pub(crate) fn without_foreign_key(
    writer: &LeaseWriter<'_>,
    update: &LeaseUpdate,
    home: LeasePool,
) -> Option<LeaseUpdate> {
    if update.pool == home.pool || !writer.cluster.format.ignores_late_keys() {
        return None;
    }
    let server = writer
        .pools
        .get(&update.pool)
        .map(|state| state.pool.relationship);
    if server == Some(home.relationship) {
        return None;
    }

    let extra = update.extra.as_ref().filter(|extra| extra.reconfigure())?;
    Some(LeaseUpdate {
        extra: Some(extra.without_key()),
        ..update.clone()
    })
}

/// An update's extra fields, without those that the entry's format lacks.
pub(crate) fn extra_in_format(cluster: &Cluster, update: &LeaseUpdate) -> Option<LeaseExtra> {
    let mut extra = update.extra.clone();
    if !cluster.format.has_lines() {
        extra = LeaseExtra::with_server_interface(LeaseExtra::with_first_binding(extra, 0), "");
    }
    if !cluster.format.records_contenders() {
        extra = LeaseExtra::with_interface(extra, 0);
    }
    extra
}

/// R4: refuses updates from fully expired sessions and from frontends outside the lease's relationship.
fn fence(
    writer: &LeaseWriter<'_>,
    epoch: Epoch,
    update: &LeaseUpdate,
    pool: &PoolState,
    record: Option<&Lease>,
) -> Result<(), UpdateRefusal> {
    let Some(session) = writer.sessions.get(&epoch) else {
        return Err(UpdateRefusal::Fenced);
    };

    // `acked_until` is specific to one assignment (R2). That of another client's record, or of a replacement
    // pool's, does not bound this session's promises.
    let assignment = record.filter(|record| {
        is_same_assignment(writer.cluster, record, update)
            && (!writer.cluster.format.leases_follow_addresses()
                || could_have_extended(session, record))
    });

    // Ignore `acked_until` if the frontend was removed from the configuration, or the session could keep raising
    // it and never fully expire. The store still waits for its promises (R2).
    let acked_until = match assignment {
        Some(record) if is_extendable(writer.cluster, session) => record.acked_until,
        _ => ClusterTime::ZERO,
    };
    if is_too_late(writer.cluster, session, pool, acked_until) {
        return Err(UpdateRefusal::Fenced);
    }

    if !may_report(
        writer.cluster,
        writer.sessions,
        pool.pool.relationship,
        session,
    ) {
        return Err(UpdateRefusal::NotGranted);
    }
    Ok(())
}

/// R4: a fully expired session's promises have all run out, so its updates are ignored.
fn is_too_late(
    cluster: &Cluster,
    session: &Session,
    pool: &PoolState,
    acked_until: ClusterTime,
) -> bool {
    is_fully_expired(cluster, session, pool, acked_until) && !is_off(Mechanism::LateUpdates)
}

/// R2: a Release or Decline is refused when another session changed the record since the version it was based on.
fn release_refusal(epoch: Epoch, update: &LeaseUpdate, record: &Lease) -> Option<UpdateRefusal> {
    if record.binding != update.binding {
        return Some(UpdateRefusal::OtherClient);
    }

    let by_others = if record.epoch == epoch {
        record.others_version
    } else {
        record.version
    };
    let changed = by_others > update.base_version && !is_off(Mechanism::RecordVersions);
    changed.then_some(UpdateRefusal::ChangedSince)
}

fn end_lease(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    update: &LeaseUpdate,
    record: &Lease,
    state: LeaseState,
    out: &mut Applied,
) -> Result<(), UpdateRefusal> {
    // The record may belong to an earlier pool, and so to another relationship.
    let pool = writer
        .pools
        .get(&record.pool)
        .ok_or(UpdateRefusal::UnknownLease)?;
    let relationship = pool.pool.relationship;
    if !writer
        .sessions
        .get(&epoch)
        .is_some_and(|s| may_report(writer.cluster, writer.sessions, relationship, s))
    {
        return Err(UpdateRefusal::NotGranted);
    }

    if let Some(refusal) = release_refusal(epoch, update, record) {
        // The sender has already dropped the lease, so send it the current record.
        out.emit(
            Audience::Session(epoch),
            StoreEvent::Lease(Arc::new(record.clone())),
        );
        return Err(refusal);
    }

    let ends = match record.state {
        LeaseState::Active => true,
        // An address that was found in use stays in quarantine, even if its lease had already ended.
        LeaseState::Expired | LeaseState::Released | LeaseState::Reset => {
            state == LeaseState::Abandoned
        }
        LeaseState::Free => return Err(UpdateRefusal::UnknownLease),
        LeaseState::Abandoned | LeaseState::PendingFree | LeaseState::FreeBackup => false,
    };
    if ends {
        let mut lease = record.clone();
        lease.state = state;
        lease.state_since = writer.cluster.time;
        lease.client_last_contact = record.client_last_contact.max(update.client_last_contact);
        lease.contact_unix_ms = match writer.activity.late_report.change_unix_ms {
            0 => 0,
            made_unix_ms => made_unix_ms.max(record.contact_unix_ms),
        };

        // A client does not use an address that it declines (RFC 9915 §18.2.8), but an earlier one on its line may.
        if state == LeaseState::Abandoned
            && writer.cluster.format.declines_end_promises()
            && LeaseExtra::first_binding(record.extra.as_ref()) == 0
        {
            lease.valid_until = lease.valid_until.min(writer.cluster.time);
            lease.preferred = Lifetime::ZERO;
            lease.valid = Lifetime::ZERO;
        }

        // R12: a lease that counts as new does not wait for the terminated sessions. A restored
        // lease must keep its index of 0, because it also waits for the lost cluster (R11).
        if state == LeaseState::Released
            && record.created > LogIndex(0)
            && is_released_after_terminations(
                writer.cluster,
                writer.sessions,
                pool,
                record,
                update.base_version,
            )
        {
            lease.created = writer.cluster.applied;
        }

        stamp(writer.cluster, &mut lease, epoch);
        writer.put(lease);
    }

    writer.emit_lease(update, Audience::Relationship(relationship), out);
    Ok(())
}
