//! Records a promise as a new lease (R1) or as the extension of a recorded one (R2, R5).

use super::conflicts::{is_on_two_lines, record_two_addresses, record_two_clients};
use super::writer::{LeaseWriter, lease_in_pool, stamp};
use crate::machine::outcome::{Applied, Audience};
use crate::machine::rules::changes::record_replacement;
use crate::machine::rules::membership::{leases_belong_to_lines, left_at};
use crate::machine::tables::{Cluster, PoolState, PoolTable};
use leasehold_model::session::UpdateRefusal;
use leasehold_proto::lease::{Confirmation, Lease, LeaseExtra, LeaseState, LeaseUpdate};
use leasehold_proto::lifetimes::expires_at;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, LogIndex, PoolId, RelationshipId};

/// A lease's current pool, which differs from the update's if the session has not seen a configuration change yet.
#[derive(Clone, Copy)]
pub(crate) struct LeasePool {
    pub(crate) pool: PoolId,
    pub(crate) relationship: RelationshipId,
}

impl LeasePool {
    /// The recipients of a lease changed by `sender`.
    pub(super) fn audience(self, sender: Epoch, with_sender: bool) -> Audience {
        if with_sender {
            Audience::Relationship(self.relationship)
        } else {
            Audience::RelationshipExcept(self.relationship, sender)
        }
    }
}

/// Whether an update matches the recorded client, or another on its line, and the pool. The lease may have migrated to
/// another pool since the session saw it.
pub(crate) fn is_same_assignment(cluster: &Cluster, record: &Lease, update: &LeaseUpdate) -> bool {
    let recorded = LeaseExtra::first_binding(record.extra.as_ref());
    let reported = LeaseExtra::first_binding(update.extra.as_ref());
    let is_same_client = record
        .binding
        .shares_assignment(recorded, &update.binding, reported)
        || is_on_same_line(cluster, record, update);
    is_same_client && (record.pool == update.pool || cluster.format.leases_follow_addresses())
}

/// A lease that was adopted in format 5 lacks the first binding, so only its line connects it with the original frontend's
/// late reports.
fn is_on_same_line(cluster: &Cluster, record: &Lease, update: &LeaseUpdate) -> bool {
    let setting = cluster.identify_by(record.binding.link);
    let recorded = cluster.client_of(&record.binding, record.extra.as_ref());
    let reported = cluster.client_of(&update.binding, update.extra.as_ref());

    leases_belong_to_lines(cluster, record.binding.link)
        && record.binding.link == update.binding.link
        && reported.is_same_subscriber(recorded, setting)
}

/// Whether an update is older than the record, and stems from another router or another line.
pub(crate) fn is_from_earlier_router(
    cluster: &Cluster,
    record: &Lease,
    update: &LeaseUpdate,
) -> bool {
    if !cluster.format.shows_last_router()
        || update.client_last_contact >= record.client_last_contact
    {
        return false;
    }

    let recorded = cluster.client_of(&record.binding, record.extra.as_ref());
    let reported = cluster.client_of(&update.binding, update.extra.as_ref());
    record.binding != update.binding
        || !reported.is_same_router(recorded)
        || !reported.is_same_subscriber(recorded, cluster.identify_by(record.binding.link))
}

/// R1: a new assignment must lie in a range granted to the session. Frontends check this too. Closed ranges
/// count, because a superseded session may report earlier promises late.
///
/// After a configuration change, an update may specify the new pool for a lease assigned from a range of the old
/// one.
fn owns_range(writer: &LeaseWriter<'_>, epoch: Epoch, update: &LeaseUpdate) -> bool {
    let owns = |pool: &PoolState| {
        let range = pool
            .pool
            .range_of(update.prefix)
            .and_then(|range| writer.ranges.get(&range));
        range.is_some_and(|range| range.owner() == Some(epoch))
    };

    writer.pools.get(&update.pool).is_some_and(owns)
        || writer.cluster.format.leases_follow_addresses()
            && writer
                .pools
                .compatible(update.binding.link, update.binding.kind)
                .any(owns)
}

/// Whether a session may assign an address: it owns the range (R1), and no reservation is in the way
/// (R10).
fn may_assign(writer: &LeaseWriter<'_>, epoch: Epoch, update: &LeaseUpdate) -> bool {
    let is_granted =
        owns_range(writer, epoch, update) && !writer.reservations.blocks(update.prefix);
    is_granted || is_off(Mechanism::StoreFence)
}

pub(super) fn create(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    update: &LeaseUpdate,
    home: LeasePool,
    out: &mut Applied,
) -> Result<(), UpdateRefusal> {
    if !may_assign(writer, epoch, update) {
        return Err(UpdateRefusal::NotGranted);
    }

    let lease = fresh_lease(writer, epoch, update, home);
    record_two_addresses(writer, epoch, &lease, out);
    writer.registrar().end_registrations_in(&lease, out);
    writer.put(lease);
    writer.emit_lease(update, home.audience(epoch, update.pool != home.pool), out);
    Ok(())
}

/// The log index from which sessions may know of an assignment that this session reports now. If the session was
/// superseded or its frontend left the relationship, it created the assignment before learning that, so the index
/// is backdated. No other session has seen the assignment yet, but this one knows it and must be waited for (R2).
fn creation_index(writer: &LeaseWriter<'_>, epoch: Epoch, home: LeasePool) -> LogIndex {
    let Some(session) = writer.sessions.get(&epoch) else {
        return writer.cluster.applied;
    };

    let superseded = session.superseded_by.map(|_| session.superseded_index);
    let left = left_at(writer.cluster, writer.sessions, home.relationship, session);
    superseded
        .into_iter()
        .chain(left)
        .min()
        .unwrap_or(writer.cluster.applied)
}

/// Creates the record of a new assignment, which does not inherit `acked_until` (R2).
pub(crate) fn fresh_lease(
    writer: &LeaseWriter<'_>,
    epoch: Epoch,
    update: &LeaseUpdate,
    home: LeasePool,
) -> Lease {
    Lease {
        prefix: update.prefix,
        pool: home.pool,
        binding: update.binding.clone(),
        state: LeaseState::Active,
        state_since: writer.cluster.time,
        valid_until: update.valid_until,
        preferred: update.preferred,
        valid: update.valid,
        acked_until: update.ack_until,
        client_last_contact: update.client_last_contact,
        contact_unix_ms: contact_unix_ms(writer.cluster, update),
        epoch,
        version: writer.cluster.applied,
        others_version: LogIndex(0),
        confirmation: Confirmation::Confirmed,
        created: creation_index(writer, epoch, home),
        extra: update.extra.clone(),
    }
}

/// See [`Lease::contact_unix_ms`]. A frontend's estimate of the leader's clock may be slightly ahead.
pub(crate) fn contact_unix_ms(cluster: &Cluster, update: &LeaseUpdate) -> u64 {
    if cluster.format.dates_contacts() {
        update.contact_unix_ms.min(cluster.unix_ms)
    } else {
        0
    }
}

/// R5 and R2: applies a promise for an address that already has a record.
pub(super) fn promise_existing(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    update: &LeaseUpdate,
    record: &Lease,
    home: LeasePool,
    out: &mut Applied,
) -> Result<(), UpdateRefusal> {
    if record.state == LeaseState::Free {
        return create(writer, epoch, update, home, out);
    }

    let is_other = !is_same_assignment(writer.cluster, record, update);
    if is_other && first_commit_wins() {
        // Raising a pool's durations lets a session that had fully expired report again. Its old
        // promises have still run out, so they are no conflict.
        if had_ended_before(writer.cluster, update, record) {
            return Err(UpdateRefusal::Fenced);
        }

        // R8: the lease committed first wins. The same client in a pool and its replacement is not a conflict.
        if record.binding != update.binding {
            record_two_clients(writer, epoch, update, record, out);
        }
        return Err(UpdateRefusal::OtherClient);
    }

    if is_on_two_lines(writer, epoch, update, record) {
        record_two_clients(writer, epoch, update, record, out);
    }

    let mut lease = if is_other {
        fresh_lease(writer, epoch, update, home)
    } else {
        acknowledge(writer.cluster, record, update)
    };

    // The lease has passed to another router on its line.
    if !is_other && lease.binding != record.binding {
        lease.state_since = writer.cluster.time;
        record_replacement(
            writer.sessions,
            writer.pools,
            writer.activity,
            record,
            epoch,
        );
    }

    let migrates = lease.pool != home.pool;
    let mut former_relationship = None;
    if migrates {
        former_relationship = writer
            .pools
            .get(&lease.pool)
            .map(|state| state.pool.relationship);
        lease = lease_in_pool(writer.pools, home.pool, &lease);
    }
    stamp(writer.cluster, &mut lease, epoch);

    // Only some ended leases become active again. A declined address stays in quarantine, whatever the client's
    // other partner promised meanwhile.
    let revived = record.state.is_revivable();
    if revived {
        lease.state = LeaseState::Active;
        lease.state_since = writer.cluster.time;
        writer.activity.counters.reactivated += 1;
    }

    // The quarantine ended before this promise was reported. The address must not be freed while the promise is
    // valid.
    let requarantined = resumes_quarantine(writer.cluster, record);
    if requarantined {
        lease.state = LeaseState::Abandoned;
    }

    writer.put(lease);
    // Include the sender if it revived the record, because its stream has already reported the lease as ended.
    writer.emit_lease(
        update,
        home.audience(epoch, revived || requarantined || migrates),
        out,
    );

    if let Some(former) = former_relationship
        && former != home.relationship
    {
        writer.emit_lease(update, Audience::Relationship(former), out);
    }
    Ok(())
}

/// R8: always true, except in a sabotage test.
fn first_commit_wins() -> bool {
    !is_off(Mechanism::FirstCommitWins)
}

/// Whether a promise had run out before its address's record entered its current state.
fn had_ended_before(cluster: &Cluster, update: &LeaseUpdate, record: &Lease) -> bool {
    cluster.format.ignores_ended_promises()
        && expires_at(update.valid_until, update.valid, &cluster.timing()) <= record.state_since
}

/// Whether a promise puts an address whose quarantine has ended back into it.
fn resumes_quarantine(cluster: &Cluster, record: &Lease) -> bool {
    record.state == LeaseState::Reset && cluster.format.resumes_quarantine()
}

/// R2: the later of two times, because a late or shorter update must not hide a longer promise.
fn merge_times(recorded: ClusterTime, reported: ClusterTime) -> ClusterTime {
    if is_off(Mechanism::MaxMerge) {
        reported
    } else {
        recorded.max(reported)
    }
}

/// The [`Lease::contact_unix_ms`] of a record that takes an update's extra fields.
fn merge_contacts(cluster: &Cluster, record: &Lease, update: &LeaseUpdate) -> u64 {
    match contact_unix_ms(cluster, update) {
        0 if update.client_last_contact > record.client_last_contact => 0,
        // A late report can bring back an earlier place, which must not look like the present one.
        reported @ 1.. if update.extra.is_some() => reported,
        reported => reported.max(record.contact_unix_ms),
    }
}

/// The store's part of R3: within one assignment, `acked_until` and the expiry never decrease (R2).
fn acknowledge(cluster: &Cluster, record: &Lease, update: &LeaseUpdate) -> Lease {
    let mut lease = record.clone();
    // A frontend extends an unconfirmed lease only for a renewal that confirms it (R11).
    lease.confirmation = Confirmation::Confirmed;

    lease.acked_until = merge_times(record.acked_until, update.ack_until);
    lease.valid_until = merge_times(record.valid_until, update.valid_until);
    if lease.valid_until == update.valid_until {
        lease.preferred = update.preferred;
    }

    // The margin must cover the longest promise that may still be valid. While `acked_until` does
    // not advance, later promises are shorter but end at the same time, and the Reply with the
    // shorter one may be lost.
    lease.valid = record.valid.max(update.valid);
    lease.client_last_contact = record.client_last_contact.max(update.client_last_contact);

    // The lease shows the client of its line that was heard last.
    let is_same_router =
        update.binding == record.binding && !is_from_earlier_router(cluster, record, update);
    if is_same_router || update.client_last_contact >= record.client_last_contact {
        lease.binding = update.binding.clone();
        if update.extra.is_some() {
            lease.extra.clone_from(&update.extra);
        }

        lease.contact_unix_ms = merge_contacts(cluster, record, update);
    }

    // A first binding also shows that an earlier router may still use the lease (R2).
    let recorded = LeaseExtra::first_binding(record.extra.as_ref());
    let reported = LeaseExtra::first_binding(update.extra.as_ref());
    let first_binding = match (recorded, reported) {
        (0, 0) if update.binding != record.binding => record.binding.id(),
        (0, _) => reported,
        _ => recorded,
    };
    lease.extra = LeaseExtra::with_first_binding(lease.extra, first_binding);
    lease
}

/// Resolves an update's pool. A session that has not seen a change may specify a pool that now has a successor.
pub(crate) fn pool_of_update<'a>(
    cluster: &'a Cluster,
    pools: &'a PoolTable,
    update: &LeaseUpdate,
) -> Option<&'a PoolState> {
    let named = pools.get(&update.pool);
    if !cluster.format.leases_follow_addresses()
        || named.is_some_and(|pool| pool.offers(update.prefix))
    {
        return named;
    }

    let mut compatible = pools.compatible(update.binding.link, update.binding.kind);
    compatible.find(|pool| pool.offers(update.prefix)).or(named)
}
