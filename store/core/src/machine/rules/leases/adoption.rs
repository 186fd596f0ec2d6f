//! R7: adoption of leases that a session assigned but never committed.
//!
//! When a client renews an unrecorded address, the store accepts the claim only if an honest client could have no
//! other reason to make it: the address never had a record, and its range was granted and never reclaimed from a
//! session that did not close cleanly. The Reply waits for the commit, so the lease is recorded before the client
//! receives it. Frontends rate-limit these requests.
//!
//! A client can also get its own lease back: until it is free, and afterwards while its range has no owner.
//!
//! If the range has no owner or a serving one, frontends send an inquiry instead; see [`promiser_of`].

use super::conflicts::{record_dispute, record_two_addresses};
use super::promise::{LeasePool, fresh_lease, is_same_assignment, promise_existing};
use super::writer::LeaseWriter;
use crate::machine::outcome::{Applied, Audience};
use crate::machine::rules::membership::leases_belong_to_lines;
use crate::machine::rules::ranges::selection::held_by_others;
use crate::machine::tables::{
    Cluster, LeaseTable, PoolTable, RangeTable, RangeUse, ReservationTable,
};
use leasehold_model::session::{Inquiry, UpdateRefusal};
use leasehold_proto::lease::{Confirmation, Lease, LeaseExtra, LeaseState, LeaseUpdate};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::{Epoch, LogIndex};

/// Maximum records scanned to check whether another pool holds the address.
const SCAN_MAX: usize = 16;

/// Who may have assigned a lease that the store has no record of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promiser {
    Nobody,
    /// Only the session that owns the range.
    Owner(Epoch),
    /// The possible assigner cannot be queried, or the lease's own record answers the inquiry.
    Unknown,
}

/// R7. An address already recorded for this client is simply extended.
pub(super) fn adopt(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    update: &LeaseUpdate,
    record: Option<&Lease>,
    home: LeasePool,
    out: &mut Applied,
) -> Result<(), UpdateRefusal> {
    match record {
        _ if adopts_every_claim() => {}
        // It may be a fixed lease that the requesting frontend has not seen.
        _ if writer.reservations.at(update.prefix).next().is_some() => {
            return Err(UpdateRefusal::NotAdopted);
        }
        // R11: the store cannot tell who holds an unconfirmed lease, so it extends it for neither client.
        Some(record) if !record.confirmation.is_confirmed() => {
            if record.confirmation.is_disputed_by(
                update.binding.duid.as_bytes(),
                (&record.binding, record.state),
            ) {
                record_dispute(writer, epoch, update, &record.binding, out);
                writer.publish(
                    Lease {
                        confirmation: Confirmation::Disputed,
                        ..record.clone()
                    },
                    out,
                );
            }
            return Err(UpdateRefusal::NotAdopted);
        }
        // The lease may have gone to a router with the same DUID since the frontend saw it.
        Some(record) if is_of_other_line(writer.cluster, record, update) => {
            return Err(UpdateRefusal::NotAdopted);
        }
        Some(record)
            if is_same_assignment(writer.cluster, record, update)
                && record.state != LeaseState::Free =>
        {
            let mut update = update.clone();
            // The claim's first binding may belong to an older assignment, because the partner's
            // claim may have started a new one since.
            if has_same_binding(writer.cluster, record, &update) {
                update.extra = LeaseExtra::with_first_binding(update.extra, 0);
            }
            return promise_existing(writer, epoch, &update, record, home, out);
        }
        // The owner of a range may have reassigned a free address without reporting that yet, so only it can return one.
        Some(record)
            if writer.cluster.format.returns_free_leases()
                && is_same_assignment(writer.cluster, record, update)
                && is_unowned(writer, update) =>
        {
            let mut lease = fresh_lease(writer, epoch, update, home);
            lease.extra = LeaseExtra::with_first_binding(lease.extra, 0);
            put_adopted(writer, epoch, update, lease, home, out);
            return Ok(());
        }
        // Nothing shows on which line an unrecorded lease was assigned. Its router may have moved, and the range's owner
        // may have passed the lease to the old line's next router.
        None if leases_belong_to_lines(writer.cluster, update.binding.link) => {
            return Err(UpdateRefusal::NotAdopted);
        }
        None if may_have_been_promised(writer.pools, writer.ranges, epoch, update) => {}
        Some(_) | None => return Err(UpdateRefusal::NotAdopted),
    }

    let mut lease = fresh_lease(writer, epoch, update, home);
    // The session that originally assigned the lease may have been superseded since, but still knows it (R2).
    lease.created = LogIndex(0);
    put_adopted(writer, epoch, update, lease, home, out);
    Ok(())
}

/// Always false, except in a sabotage test.
fn adopts_every_claim() -> bool {
    is_off(Mechanism::AdoptionConditions)
}

/// Whether a claim is for the recorded binding itself, rather than for another on its line.
fn has_same_binding(cluster: &Cluster, record: &Lease, claim: &LeaseUpdate) -> bool {
    cluster.format.keeps_subscribers_apart() && claim.binding == record.binding
}

fn is_of_other_line(cluster: &Cluster, record: &Lease, claim: &LeaseUpdate) -> bool {
    let recorded = cluster.client_of(&record.binding, record.extra.as_ref());
    let claimant = cluster.client_of(&claim.binding, claim.extra.as_ref());
    cluster.format.keeps_subscribers_apart()
        && !claimant.is_same_subscriber(recorded, cluster.identify_by(record.binding.link))
}

fn put_adopted(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    update: &LeaseUpdate,
    lease: Lease,
    home: LeasePool,
    out: &mut Applied,
) {
    record_two_addresses(writer, epoch, &lease, out);
    writer.registrar().end_registrations_in(&lease, out);
    writer.put(lease);
    writer.activity.counters.adopted += 1;

    // The adopting session receives the record before its batch outcome.
    writer.emit_lease(update, Audience::Relationship(home.relationship), out);
}

/// Whether no session can have assigned a free address.
fn is_unowned(writer: &LeaseWriter<'_>, update: &LeaseUpdate) -> bool {
    let LeaseWriter {
        cluster,
        pools,
        ranges,
        leases,
        reservations,
        ..
    } = writer;
    let inquiry = Inquiry {
        binding: update.binding.clone(),
        prefix: update.prefix,
        pool: update.pool,
        may_assign: false,
        is_returning: true,
        extra: None,
        requester: Epoch::NONE,
    };

    promiser_of(cluster, pools, ranges, leases, reservations, &inquiry) == Promiser::Nobody
        || is_off(Mechanism::ReturnNeedsOwner)
}

/// Who may have assigned an unrecorded lease, as of the last applied entry.
///
/// Nothing is assigned from an unowned range (R1). Former owners' leases are recorded if they returned the range,
/// and have run out if they fully expired (R4). Neither holds for owners in another pool with the same addresses,
/// or for sessions from before a restore.
pub(crate) fn promiser_of(
    cluster: &Cluster,
    pools: &PoolTable,
    ranges: &RangeTable,
    leases: &LeaseTable,
    reservations: &ReservationTable,
    inquiry: &Inquiry,
) -> Promiser {
    let Some(pool) = pools
        .get(&inquiry.pool)
        .filter(|p| p.offers(inquiry.prefix))
    else {
        return Promiser::Unknown;
    };
    if reservations.at(inquiry.prefix).next().is_some() {
        return Promiser::Unknown;
    }

    if let Some(lease) = leases
        .get(&inquiry.prefix)
        .filter(|l| l.state != LeaseState::Free)
    {
        // The address cannot be reassigned until this lease is free (R2).
        let may_be_theirs = lease.binding == inquiry.binding || !lease.confirmation.is_confirmed();
        return if may_be_theirs {
            Promiser::Unknown
        } else {
            Promiser::Nobody
        };
    }

    let range = pool
        .pool
        .range_of(inquiry.prefix)
        .and_then(|range| ranges.get(&range));
    match range.map(|range| range.used) {
        Some(RangeUse::Closed(_)) => Promiser::Unknown,
        Some(RangeUse::Granted(owner)) => Promiser::Owner(owner),
        Some(RangeUse::Free | RangeUse::Skipped) | None => {
            let first = inquiry.prefix.bits();
            let last = inquiry.prefix.last_bits();
            let mut budget = SCAN_MAX;
            let is_held = held_by_others(
                pools,
                ranges,
                leases,
                inquiry.pool,
                first,
                last,
                &mut budget,
            ) || cluster.data_loss.holds(first, last);

            if is_held || cluster.old_promises_may_hold_at(inquiry.prefix) {
                Promiser::Unknown
            } else {
                Promiser::Nobody
            }
        }
    }
}

/// Whether an honest client can hold this unrecorded address. The range must have an owner, and every promise
/// from it must be either reported or still valid. The requester must not be the owner, because it has reported
/// all its own leases.
fn may_have_been_promised(
    pools: &PoolTable,
    ranges: &RangeTable,
    epoch: Epoch,
    update: &LeaseUpdate,
) -> bool {
    pools
        .get(&update.pool)
        .filter(|p| p.offers(update.prefix))
        .and_then(|p| p.pool.range_of(update.prefix))
        .and_then(|range| ranges.get(&range))
        .is_some_and(|range| !range.unclean && range.owner().is_some_and(|owner| owner != epoch))
}
