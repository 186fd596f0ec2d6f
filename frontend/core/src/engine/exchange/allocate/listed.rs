//! Classifies the leases that a client lists in a Renew or Rebind (RFC 9915 §18.3.4, §18.3.5).
//!
//! - A lease recorded for the client is extended (R5).
//! - One that is certainly not the client's is withdrawn with zero lifetimes (SV-332).
//! - One that only another server could know is ignored (SV-344).
//! - An unrecorded one that a frontend may have promised causes an inquiry to that frontend, or an adoption if it is
//!   down (R7).
//! - One whose restored record is unconfirmed is neither extended nor withdrawn (R11).
//!
//! Withdrawing a lease does not end its record, because the Reply may be lost. The next renewal does (R9), except for
//! a pool lease on another link, where a copy of the client may be using it.

use super::assignment::{extend_held, is_held};
use super::context::{Context, defer_first_copy};
use super::fixed::is_up_to_date;
use super::plan::IaAnswer;
use crate::codec::{Discard, Ia, MessageKind};
use crate::engine::exchange::message::listed_prefixes;
use crate::engine::leases::{IaRef, KnownLease, Leases, Owner, ReplyEffects};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::{BindingKey, Prefix};

/// The classification of a listed lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ListedLease {
    /// Recorded for this IA.
    Recorded,
    /// Off-link, or certainly another client's. It is withdrawn.
    NotTheirs,
    /// Certainly unassigned, for example in a fully loaded range of this session. It is either assigned to the client
    /// or withdrawn.
    Unclaimed,
    /// Unrecorded, but its range's owner is down and may have promised it (R7). Also covers this IA's own expired
    /// lease.
    Adoptable,
    /// Unrecorded, and whoever could have promised it can be queried (R7).
    Inquirable,
    /// On-link, but outside this service's pools.
    InNoPool,
    /// Listed in two IAs and held by the other one. The response includes it only there.
    OtherIa,
    /// Ownership cannot be determined. The response omits it, and the client has or gets another lease.
    Skipped,
    /// Its restored lease or reservation may be out of date, and this message does not confirm it (R11).
    Unconfirmed,
    /// Ignored for this reason: another frontend may have promised it (R7), it belongs to another server, or it
    /// cannot be decided now.
    Unknown(Discard),
}

/// A lease of another logical server.
const OTHER_SERVER: ListedLease = ListedLease::Unknown(Discard::AnothersLease);

pub(super) fn classify(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: &Ia<'_>,
    known: &[KnownLease],
    prefix: Prefix,
) -> ListedLease {
    let record = known.iter().find(|record| record.prefix == prefix);
    if leases.records().is_reserved(prefix) {
        return classify_reserved(cx, leases, ia, record, prefix);
    }

    if record.is_some_and(|record| !cx.answers_for_listed(record)) {
        return OTHER_SERVER;
    }

    // An off-link address is useless here, whatever its origin (SV-332). A disconnected frontend cannot be sure,
    // because the link may have gained a prefix, unless it knows the address to be another relay's.
    if cx.is_off_link(ia.kind, prefix)
        && (leases.session().is_replay_complete() || !cx.link.is_off_link(prefix))
    {
        return ListedLease::NotTheirs;
    }

    // Treat a free lease as unrecorded. If its pool was removed, no frontend can have promised it.
    if let Some(record) = record.filter(|record| record.state != LeaseState::Free) {
        return if record.confirmation.is_confirmed() {
            ListedLease::Recorded
        } else {
            ListedLease::Unconfirmed
        };
    }

    if cx.is_off_link(ia.kind, prefix) {
        if let Some(pool) = cx.topology.pool_of(prefix)
            && pool.link != cx.link.id
        {
            return classify_of_other_link(cx, leases, prefix);
        }

        let has_another = known.iter().any(|lease| is_held(cx, lease));
        return if has_another {
            ListedLease::Skipped
        } else {
            ListedLease::Unknown(Discard::UnrecordedLease)
        };
    }

    let Some(pool) = leases.own_network().pool_of(prefix) else {
        return match cx.topology.pool_of(prefix) {
            // The lease belongs to another link, from which the client may have moved.
            Some(pool) if pool.link != cx.link.id && leases.session().is_replay_complete() => {
                ListedLease::NotTheirs
            }
            Some(pool) if pool.link != cx.link.id => classify_of_other_link(cx, leases, prefix),
            Some(_) => OTHER_SERVER,
            // A disconnected frontend may have missed a pool's growth or a new reservation.
            None if !is_up_to_date(cx, leases) => ListedLease::Unknown(Discard::UnrecordedLease),
            None => ListedLease::InNoPool,
        };
    };

    if pool.link != cx.link.id || pool.kind != ia.kind {
        return ListedLease::NotTheirs;
    }
    if pool.relationship != cx.relationship.id {
        return OTHER_SERVER;
    }

    // Until all leases are loaded, a missing record proves nothing.
    if !leases.session().is_loaded() {
        return ListedLease::Unknown(Discard::UnrecordedLease);
    }

    match leases.records().binding_and_state(prefix) {
        Some((binding, LeaseState::Active))
            if binding.link == cx.link.id
                && is_listed_by_owner(cx, binding, prefix)
                && IaRef::of(binding) != cx.ia_ref(ia) =>
        {
            ListedLease::OtherIa
        }
        Some(_) if !leases.records().confirmation_of(prefix).is_confirmed() => {
            ListedLease::Unconfirmed
        }
        // Another client holds it. It cannot become free before this session has acknowledged its end (R2), so it is
        // certainly not this client's.
        Some((_, LeaseState::Active | LeaseState::Abandoned))
            if leases.is_autonomous(cx.now, pool.id) && leases.blocks_reuse_of(prefix) =>
        {
            ListedLease::NotTheirs
        }
        // The lease has ended, and another session may already know of a new owner.
        _ => classify_unrecorded(cx, leases, cx.ia_ref(ia), prefix),
    }
}

/// Classifies a lease that belongs to another link, according to a configuration that may be outdated.
fn classify_of_other_link(cx: &Context<'_, '_>, leases: &Leases, prefix: Prefix) -> ListedLease {
    let is_leased_there = leases
        .records()
        .binding_and_state(prefix)
        .is_some_and(|(binding, state)| binding.link != cx.link.id && state == LeaseState::Active);
    let is_autonomous = leases
        .own_network()
        .pool_of(prefix)
        .is_some_and(|pool| leases.is_autonomous(cx.now, pool.id));

    // R2: it cannot be assigned on this link before this session has acknowledged its end.
    if is_leased_there
        && is_autonomous
        && leases.blocks_reuse_of(prefix)
        && leases.records().confirmation_of(prefix).is_confirmed()
    {
        return ListedLease::NotTheirs;
    }

    // It may be valid here by now, so it is not withdrawn. But a client that has moved needs another.
    match defer_first_copy(cx) {
        Ok(()) => ListedLease::Skipped,
        Err(reason) => ListedLease::Unknown(reason),
    }
}

/// Classifies a listed lease that is reserved, but not assigned to this IA as a fixed lease (R10).
fn classify_reserved(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: &Ia<'_>,
    record: Option<&KnownLease>,
    prefix: Prefix,
) -> ListedLease {
    let first = cx
        .message
        .ias_of(ia.kind)
        .find(|ia| listed_prefixes(ia).any(|listed| listed == prefix));
    let is_held = |record: &KnownLease| {
        record.state == LeaseState::Active && leases.is_autonomous(cx.now, record.pool)
    };
    let is_for_other_link = leases
        .records()
        .reservation(prefix)
        .and_then(|reservation| reservation.host.as_ref())
        .is_some_and(|key| !key.link().is_empty() && key.link() != cx.link.name);

    if first.is_some_and(|first| first.iaid != ia.iaid) {
        ListedLease::OtherIa
    } else if !leases.records().confirmation_of(prefix).is_confirmed()
        && !cx.is_off_link(ia.kind, prefix)
    {
        ListedLease::Unconfirmed
    } else if is_up_to_date(cx, leases) || record.is_some_and(is_held) {
        ListedLease::NotTheirs
    } else if is_for_other_link && defer_first_copy(cx).is_ok() {
        ListedLease::Skipped
    } else {
        ListedLease::Unknown(Discard::UnrecordedLease)
    }
}

/// Whether the message lists the lease in the IA that owns it.
fn is_listed_by_owner(cx: &Context<'_, '_>, binding: &BindingKey, prefix: Prefix) -> bool {
    let is_owner = |ia: &&Ia<'_>| ia.kind == binding.kind && ia.iaid == binding.iaid.0;
    binding.duid.as_bytes() == cx.duid
        && cx
            .message
            .ias
            .iter()
            .filter(is_owner)
            .any(|ia| listed_prefixes(ia).any(|listed| listed == prefix))
}

/// Classifies a lease without a known owner, based on who could have promised it.
fn classify_unrecorded(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: IaRef<'_>,
    prefix: Prefix,
) -> ListedLease {
    let is_autonomous = leases
        .own_network()
        .pool_of(prefix)
        .is_some_and(|pool| leases.is_autonomous(cx.now, pool.id));
    if !adoption_has_conditions() {
        return ListedLease::Adoptable;
    }

    match leases.owner_of(prefix) {
        // After the deadline, the range may have been granted to another session (R4).
        Owner::Me if is_autonomous => ListedLease::Unclaimed,

        // This IA's claim to the lease has already been denied.
        _ if is_autonomous && leases.claims().is_denied(ia, prefix) => ListedLease::Unclaimed,
        // A live partner reports its promises promptly, but may be assigning this address to another client right
        // now, so it must be queried.
        Owner::Partner(partner)
            if leases
                .session()
                .service_of(partner, cx.link.id, None)
                .is_live =>
        {
            ListedLease::Inquirable
        }

        // The range's owner is down, and may have promised the lease without reporting it.
        Owner::Partner(_) | Owner::Closed
            if is_autonomous && leases.records().binding_and_state(prefix).is_none() =>
        {
            ListedLease::Adoptable
        }
        // The client's lease has been freed. The range's owner may have reassigned it to any client, and cannot be
        // queried. Assign a second lease, or the client would get no response while the range is closed.
        owner @ (Owner::Partner(_) | Owner::Closed)
            if is_autonomous && leases.records().has_record_of(ia, prefix) =>
        {
            // A partner that is merely disconnected answers the first Renew, which would leave the client with two
            // leases.
            let is_first = cx.message.kind == MessageKind::Renew && !cx.is_retransmission;
            if is_first && owner != Owner::Closed {
                ListedLease::Unknown(Discard::NotOurs)
            } else {
                ListedLease::Skipped
            }
        }
        // The store returns the client's own free lease. If it refuses, the retransmission is treated as any other.
        Owner::Nobody
            if is_autonomous
                && !cx.is_retransmission
                && leases.records().has_record_of(ia, prefix) =>
        {
            ListedLease::Adoptable
        }
        // Nothing can be promised from an unowned range, but this frontend may have missed a grant because it is
        // disconnected or the stream is behind.
        Owner::Nobody if is_autonomous => ListedLease::Inquirable,
        Owner::Me | Owner::Nobody | Owner::Partner(_) | Owner::Closed => {
            ListedLease::Unknown(Discard::UnrecordedLease)
        }
    }
}

/// R7: whether adoption is limited to leases that no other client can have. Always true, unless a simulation disables
/// the safeguard.
fn adoption_has_conditions() -> bool {
    !is_off(Mechanism::AdoptionConditions)
}

/// Extends a lease recorded for this IA. An ended lease may be revived if it has not been reassigned (R2); otherwise
/// it is treated as unrecorded.
pub(super) fn extend_recorded(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
    ia: IaRef<'_>,
    known: &[KnownLease],
    prefix: Prefix,
    answer: &mut IaAnswer,
) -> ListedLease {
    if extend_held(cx, leases, effects, ia, prefix, answer) {
        return ListedLease::Recorded;
    }

    let record = known.iter().find(|record| record.prefix == prefix);
    let has_expired = |record: &KnownLease| {
        leases
            .session()
            .cluster_time_at_most(cx.now)
            .is_some_and(|now| record.valid_until <= now)
            && leases.table().is_orphaned(prefix)
    };

    match record.map(|record| record.state) {
        Some(LeaseState::Active) if record.is_some_and(has_expired) => match cx
            .topology
            .pool_of(prefix)
        {
            // Other frontends have taken over its pool, and this one does not see their extensions.
            Some(pool) if cx.topology.own_server_of_pool(pool.id).is_none() => ListedLease::Skipped,
            // Its pool was removed.
            _ => ListedLease::NotTheirs,
        },
        // The client holds it, but nothing more may be promised and no time is left. The client follows its own timers
        // (SV-333).
        Some(LeaseState::Active) => ListedLease::Unknown(Discard::AutonomyEnded),
        // Once this frontend has acknowledged the end, the store can free the address without it (R2).
        Some(LeaseState::PendingFree | LeaseState::Reset) if !is_up_to_date(cx, leases) => {
            ListedLease::Unknown(Discard::UnrecordedLease)
        }
        // Past its autonomy, this frontend may have missed that the client received the address again.
        Some(LeaseState::Abandoned | LeaseState::PendingFree | LeaseState::Reset)
            if leases
                .own_network()
                .pool_of(prefix)
                .is_none_or(|pool| leases.is_autonomous(cx.now, pool.id)) =>
        {
            ListedLease::NotTheirs
        }
        // Another IA of this message may have changed the record since it was classified.
        Some(LeaseState::Free) | None => classify_unrecorded(cx, leases, ia, prefix),
        // Expired in the store, but not freed. A session may have extended it (R5) and terminated before reporting
        // that.
        Some(LeaseState::Expired) => ListedLease::Adoptable,
        // The client, or an impostor, released the lease, and the client now wants it back. A held message does not
        // count, because it predates the Release.
        Some(LeaseState::Released) if !cx.was_held => ListedLease::Adoptable,
        Some(_) => ListedLease::Unknown(Discard::UnrecordedLease),
    }
}
