//! Records the latest [`CONFLICTS_MAX`] conflicts for `leasehold conflicts`. The records affect no decisions.
//!
//! R8 (one address, two clients) requires an override or clock drift beyond the configured limit. The lease committed
//! first wins, and the other client finds out at its next Renew (FO-810). R9 (one binding, two addresses) is normal
//! after a partition; the next Renew shows which address the client uses. A late update from a fully expired session
//! is refused and is not a conflict.

use super::writer::LeaseWriter;
use crate::machine::outcome::Applied;
use crate::machine::tables::{Conflict, ConflictKind};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::types::{BindingKey, Epoch, PoolId, Prefix};

const CONFLICTS_MAX: usize = 1000;

/// R8: records that an update promised another client's address.
pub(crate) fn record_two_clients(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    update: &LeaseUpdate,
    record: &Lease,
    out: &mut Applied,
) {
    let kind = ConflictKind::TwoClients {
        lost: update.binding.clone(),
        valid_until: update.valid_until,
    };
    record_conflict(
        writer,
        epoch,
        update.prefix,
        record.binding.clone(),
        kind,
        out,
    );
}

/// Whether a session has promised an address that another gave to a different subscriber in the meantime.
///
/// If the session knew the record, it has applied the same rule to each message. Its update can still look like another
/// subscriber's, because it may combine a new router with a change of relay.
pub(super) fn is_on_two_lines(
    writer: &LeaseWriter<'_>,
    epoch: Epoch,
    update: &LeaseUpdate,
    record: &Lease,
) -> bool {
    let cluster = writer.cluster;
    if !cluster.format.keeps_subscribers_apart() || record.epoch == epoch {
        return false;
    }

    let was_unseen = writer
        .sessions
        .get(&epoch)
        .is_some_and(|session| session.acked_index < record.version);
    let are_both_valid = record.state == LeaseState::Active
        && cluster.time < record.valid_until.min(update.valid_until);
    let recorded = cluster.client_of(&record.binding, record.extra.as_ref());
    let reported = cluster.client_of(&update.binding, update.extra.as_ref());

    // A plain renewal of a pool lease does not repeat its relay data.
    let is_comparable = reported.relay.is_some() || update.pool == PoolId(0);
    was_unseen
        && are_both_valid
        && is_comparable
        && !reported.is_same_router(recorded)
        && !reported.is_same_subscriber(recorded, cluster.identify_by(record.binding.link))
}

/// R8: records the promises of fixed leases that another subscriber has. Must be called before they are applied.
pub(crate) fn record_fixed_duplicates(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    updates: &[LeaseUpdate],
    out: &mut Applied,
) {
    for update in updates
        .iter()
        .filter(|update| update.kind == UpdateKind::Promise)
    {
        let current = match writer.reservations.get(&update.prefix) {
            Some(record) => {
                // All DUIDs that match one host are one client, unless lines tell them apart.
                let lease = record.shared.lease.as_ref();
                let is_same_duid =
                    lease.is_some_and(|lease| lease.binding.duid == update.binding.duid);
                let has_lines = (record.is_leased_by_line() || is_same_duid)
                    && writer.cluster.identify_by(update.binding.link).is_some();

                // A promise with an older version was made before a client's access was revoked, so it may be for
                // another host.
                if !has_lines && update.base_version >= record.oldest_since() {
                    continue;
                }
                record.shared.lease.clone()
            }
            None => writer.leases.get(&update.prefix),
        };

        if let Some(current) = current
            && is_on_two_lines(writer, epoch, update, &current)
        {
            record_two_clients(writer, epoch, update, &current, out);
        }
    }
}

/// R11: records that a client claimed the unconfirmed lease of `holder`.
pub(crate) fn record_dispute(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    claim: &LeaseUpdate,
    holder: &BindingKey,
    out: &mut Applied,
) {
    let kind = ConflictKind::Disputed {
        claimant: claim.binding.clone(),
    };
    record_conflict(writer, epoch, claim.prefix, holder.clone(), kind, out);
}

/// R9: records a conflict if the binding still has another address from another session, unless that address's
/// pool was removed.
pub(super) fn record_two_addresses(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    lease: &Lease,
    out: &mut Applied,
) {
    // Routers on different lines may have the same DUID.
    if writer.cluster.identify_by(lease.binding.link).is_some() {
        return;
    }

    let earlier = writer
        .leases
        .active_of_binding(&lease.binding)
        .filter(|l| l.confirmation.is_confirmed())
        .find(|l| l.prefix != lease.prefix && l.epoch != epoch && is_still_offered(writer, l))
        .map(|l| l.prefix);

    if let Some(earlier) = earlier {
        let kind = ConflictKind::TwoAddresses { earlier };
        record_conflict(
            writer,
            epoch,
            lease.prefix,
            lease.binding.clone(),
            kind,
            out,
        );
    }
}

/// Whether a pool still offers a lease's address. If not, its client needs a second one.
fn is_still_offered(writer: &LeaseWriter<'_>, lease: &Lease) -> bool {
    let mut pools = writer
        .pools
        .compatible(lease.binding.link, lease.binding.kind);
    !writer.cluster.format.leases_follow_addresses() || pools.any(|pool| pool.offers(lease.prefix))
}

fn record_conflict(
    writer: &mut LeaseWriter<'_>,
    epoch: Epoch,
    prefix: Prefix,
    kept: BindingKey,
    kind: ConflictKind,
    out: &mut Applied,
) {
    let Some(frontend) = writer.sessions.get(&epoch).map(|s| s.frontend.clone()) else {
        out.record_violation("the session that caused a conflict is missing");
        return;
    };

    match kind {
        ConflictKind::TwoClients { .. } => writer.activity.counters.conflicts_two_clients += 1,
        ConflictKind::TwoAddresses { .. } => writer.activity.counters.conflicts_two_addresses += 1,
        ConflictKind::Disputed { .. } => {}
    }

    let number = writer
        .leases
        .conflicts
        .last_key_value()
        .map_or(1, |(last, _)| last + 1);
    let conflict = Conflict {
        at: writer.cluster.time,
        prefix,
        kept,
        frontend,
        epoch,
        kind,
    };

    writer.leases.conflicts.insert(number, conflict);
    if writer.leases.conflicts.len() > CONFLICTS_MAX
        && let Some(oldest) = writer.leases.conflicts.keys().next().copied()
    {
        writer.leases.conflicts.remove(&oldest);
    }
}
