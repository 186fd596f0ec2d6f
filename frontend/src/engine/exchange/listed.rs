//! What is known of a lease that a client lists in its Renew or Rebind.
//!
//! - It is on record for that client, who may extend it (R5).
//! - It is certainly not the client's, and is withdrawn with lifetimes 0 (SV-332).
//! - Only another server could know, so it is left alone (SV-344).
//! - Nobody has a record of it, but a frontend may have promised it (R7). That frontend is asked; if it is gone, the
//!   store is asked to adopt the lease.
//!
//! Source: RFC 9915 §18.3.4, §18.3.5.
//!
//! Limitation: withdrawing a lease in a Reply does not end its record. It keeps its route, its leasequery entry and
//! possibly its DNS name until it expires.

use super::context::{Context, names};
use super::fixed::is_up_to_date;
use super::giving::{extend_held, is_held};
use super::plan::IaAnswer;
use crate::codec::{Discard, Ia, MessageKind};
use crate::engine::leases::{IaRef, KnownLease, Leases, Owner};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::words::{BindingKey, Prefix};

/// What is known of a lease that the client lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ListedLease {
    /// On record for this IA.
    Recorded,
    /// Wrong for the link, or certainly another client's: withdraw it.
    NotTheirs,
    /// Certainly nobody's: it lies in an own range of which this frontend knows all leases. It may be given to the
    /// client, else it is withdrawn.
    Unclaimed,
    /// No holder is on record, but a session that is not heard may have promised it from its range (R7). Or this IA has
    /// a record of it that has expired.
    Adoptable,
    /// No holder is on record. Whoever may have promised it can be asked (R7).
    Inquirable,
    /// It fits the link but is in no pool of this service.
    InNoPool,
    /// The client lists it in two IAs and holds it in the other one. The answer mentions it only there.
    OfAnotherIa,
    /// Nobody can say whether the client has it. The answer does not mention it, and the client has or gets another
    /// lease.
    PassedOver,
    /// Leave it alone, for this reason: another frontend may have promised it (R7), it is another server's, or nothing
    /// can be said of it now.
    Doubtful(Discard),
}

/// A lease of another logical server.
const OTHERS: ListedLease = ListedLease::Doubtful(Discard::AnothersLease);

/// Judges one listed lease.
pub(super) fn judge(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: &Ia<'_>,
    known: &[KnownLease],
    prefix: Prefix,
) -> ListedLease {
    let record = known.iter().find(|record| record.prefix == prefix);
    if leases.is_reserved(prefix) {
        return reserved(cx, leases, ia, record, prefix);
    }
    if record.is_some_and(|record| !cx.answers_for_named(record)) {
        return OTHERS;
    }
    // An off-link address is useless here, wherever it comes from (SV-332). While cut off from the store this is not
    // certain: the link may have got another prefix since.
    if cx.is_off_link(prefix) && leases.has_read_what_it_missed() {
        return ListedLease::NotTheirs;
    }
    // A free lease is treated as if it had no record. If its pool was removed, nobody can have promised it.
    if record.is_some_and(|record| record.state != LeaseState::Free) {
        return ListedLease::Recorded;
    }
    if cx.is_off_link(prefix) {
        let has_another = known.iter().any(|lease| is_held(cx, lease));
        return if has_another {
            ListedLease::PassedOver
        } else {
            ListedLease::Doubtful(Discard::UnrecordedLease)
        };
    }
    let Some(pool) = leases.pool_of(prefix) else {
        return match cx.topology.pool_of(prefix) {
            // The lease belongs to another link. Clients can bring a prefix along from there.
            Some(pool) if pool.link != cx.link.id && leases.has_read_what_it_missed() => {
                ListedLease::NotTheirs
            }
            Some(_) => OTHERS,
            // While cut off, this frontend may have missed that a pool has grown, or that a reservation was made.
            None if !is_up_to_date(leases) => ListedLease::Doubtful(Discard::UnrecordedLease),
            None => ListedLease::InNoPool,
        };
    };
    if pool.link != cx.link.id || pool.kind != ia.kind {
        return ListedLease::NotTheirs;
    }
    if pool.relationship != cx.relationship.id {
        return OTHERS;
    }
    if !leases.is_loaded() {
        return ListedLease::Doubtful(Discard::UnrecordedLease);
    }
    match leases.holder_of(prefix) {
        Some((holder, LeaseState::Active)) if names_as_held(cx, holder, prefix) => ListedLease::OfAnotherIa,
        // Another client holds it. It cannot become free before this session has acknowledged its end (R2), so it is
        // certainly not this client's.
        Some((_, LeaseState::Active | LeaseState::Abandoned))
            if leases.is_autonomous(cx.now, pool.id) && leases.reads_of_its_end(prefix) =>
        {
            ListedLease::NotTheirs
        }
        // The record has ended. Another session may already know a new holder that this one does not know yet.
        _ => unrecorded(cx, leases, cx.ia_ref(ia), prefix),
    }
}

/// Judges a listed lease that is reserved, but is not given to this IA as a fixed lease (R10).
fn reserved(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: &Ia<'_>,
    record: Option<&KnownLease>,
    prefix: Prefix,
) -> ListedLease {
    let first = cx.message.ias_of(ia.kind).find(|ia| names(ia).any(|name| name == prefix));
    let is_held =
        |record: &KnownLease| record.state == LeaseState::Active && leases.is_autonomous(cx.now, record.pool);
    if first.is_some_and(|first| first.iaid != ia.iaid) {
        ListedLease::OfAnotherIa
    } else if is_up_to_date(leases) || record.is_some_and(is_held) {
        ListedLease::NotTheirs
    } else {
        ListedLease::Doubtful(Discard::UnrecordedLease)
    }
}

/// Whether the message lists a lease in the IA of this client that holds it.
fn names_as_held(cx: &Context<'_, '_>, holder: &BindingKey, prefix: Prefix) -> bool {
    let is_holder = |ia: &&Ia<'_>| ia.kind == holder.kind && ia.iaid == holder.iaid.0;
    holder.duid.as_bytes() == cx.duid
        && cx.message.ias.iter().filter(is_holder).any(|ia| names(ia).any(|name| name == prefix))
}

/// Judges a lease that has no holder as far as this frontend knows. It depends on who could have promised it since.
fn unrecorded(cx: &Context<'_, '_>, leases: &Leases, ia: IaRef<'_>, prefix: Prefix) -> ListedLease {
    let is_autonomous = leases.pool_of(prefix).is_some_and(|pool| leases.is_autonomous(cx.now, pool.id));
    if is_off(Mechanism::AdoptionConditions) {
        return ListedLease::Adoptable;
    }
    match leases.owner_of(prefix) {
        // Only before the deadline: after it, the range may have been granted to another (R4).
        Owner::Me if is_autonomous => ListedLease::Unclaimed,
        _ if is_autonomous && leases.is_denied(ia, prefix) => ListedLease::Unclaimed,
        // A live partner has told the store what it promised, or will soon. It may also be promising this address to
        // another client now, so it has to be asked.
        Owner::Partner(partner) if leases.service_of(partner, cx.link.id, None).is_live => {
            ListedLease::Inquirable
        }
        Owner::Partner(_) | Owner::Closed if is_autonomous && leases.holder_of(prefix).is_none() => {
            ListedLease::Adoptable
        }
        // The client had the lease, and it has become free since. The range's owner may have given it to this client
        // again, or to another, and cannot be asked. The client gets a second lease; otherwise it would get no answer
        // for as long as the range is closed.
        owner @ (Owner::Partner(_) | Owner::Closed) if is_autonomous && leases.has_record_of(ia, prefix) => {
            // A partner that is only cut off answers the first Renew, and the client would have two leases.
            let is_first = cx.message.kind == MessageKind::Renew && cx.message.elapsed_ms() == 0;
            if is_first && owner != Owner::Closed {
                ListedLease::Doubtful(Discard::NotOurs)
            } else {
                ListedLease::PassedOver
            }
        }
        // Nobody may promise leases from a range without an owner. But this frontend may not know yet that the range
        // was granted, because it is cut off or the stream is behind.
        Owner::Nobody if is_autonomous => ListedLease::Inquirable,
        Owner::Me | Owner::Nobody | Owner::Partner(_) | Owner::Closed => {
            ListedLease::Doubtful(Discard::UnrecordedLease)
        }
    }
}

/// Extends a lease on record for this IA. A lease that has ended may be extended too, as long as nobody else was given
/// it (R2). Otherwise it is judged as if it had no record.
pub(super) fn extend_recorded(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    ia: IaRef<'_>,
    known: &[KnownLease],
    prefix: Prefix,
    answer: &mut IaAnswer,
) -> ListedLease {
    if extend_held(cx, leases, ia, prefix, answer) {
        return ListedLease::Recorded;
    }
    let record = known.iter().find(|record| record.prefix == prefix);
    let is_over = |record: &KnownLease| {
        leases.cluster_time_at_most(cx.now).is_some_and(|now| record.valid_until <= now)
            && leases.runs_out(prefix)
    };
    match record.map(|record| record.state) {
        // Its pool is not configured, and its time is over.
        Some(LeaseState::Active) if record.is_some_and(is_over) => ListedLease::NotTheirs,
        // The client holds it, but nothing more may be promised and no time is left. The client follows its own timers
        // (SV-333).
        Some(LeaseState::Active) => ListedLease::Doubtful(Discard::AutonomyEnded),
        Some(LeaseState::Abandoned | LeaseState::PendingFree | LeaseState::Reset) => ListedLease::NotTheirs,
        // The lease was on record when this message was first judged. Another IA of the same message may have changed
        // that.
        Some(LeaseState::Free) | None => unrecorded(cx, leases, ia, prefix),
        // The store has committed that it expired, but has not freed it. A session that extended it without telling
        // the store (R5) may be gone.
        Some(LeaseState::Expired) => ListedLease::Adoptable,
        // The client, or somebody in its name, released the lease and now wants it again. A parked message does not
        // count, since it was sent before the Release.
        Some(LeaseState::Released) if !cx.was_parked => ListedLease::Adoptable,
        Some(_) => ListedLease::Doubtful(Discard::UnrecordedLease),
    }
}
