//! Gives a returning client its previous lease, in whichever range that lies (SV-363, R7).
//!
//! | The lease is | It is returned by |
//! | --- | --- |
//! | Released here, and its end is unread | This frontend, even without the store |
//! | Ended, but not free | The store |
//! | Free, in a range of this frontend | This frontend's allocator |
//! | Free, in a range of the partner | The partner, which is sent an inquiry |
//! | Free, in an unowned range | The store |
//!
//! A free lease in the range of a frontend that is down cannot be returned, because it may have been reassigned.

use super::assignment::{Hints, adopt, extend_held};
use super::context::Context;
use super::plan::IaAnswer;
use crate::codec::Ia;
use crate::engine::leases::{
    IaRef, KnownLease, LeaseRequest, LeaseTerms, Leases, Owner, ReplyEffects,
};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::Prefix;

/// The lease to return to an IA that has no active one.
pub(super) fn find(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: &Ia<'_>,
    known: &[KnownLease],
) -> Option<Prefix> {
    let is_returnable = |lease: &&KnownLease| {
        let is_waiting = lease.state.is_revivable()
            || lease.state == LeaseState::Free && leases.is_kept(cx.now, lease.prefix);
        is_waiting
            && lease.confirmation.is_confirmed()
            && !lease.is_reserved
            && !leases.records().is_registered(lease.prefix)
            && !cx.is_off_link(lease.kind, lease.prefix)
            && cx.pools.contains(lease.pool)
            && leases.own_network().pool_contains(lease.pool, lease.prefix)
    };

    let last = known
        .iter()
        .filter(is_returnable)
        .max_by_key(|lease| lease.recency())?;

    // A client may ask for another address, but the routers of a line have no choice.
    let is_available = |hint| leases.records().is_free(hint) && !leases.is_kept(cx.now, hint);
    let prefers_hint =
        || cx.line.is_none() && Hints::of(cx, leases, ia).hint.is_some_and(is_available);
    (last.state != LeaseState::Free || !prefers_hint()).then_some(last.prefix)
}

/// Who must agree before a previous lease is returned.
enum Approver {
    Store,
    Partner,
    /// This frontend's allocator can assign the lease, or nobody can.
    None,
}

fn approver_of(cx: &Context<'_, '_>, leases: &Leases, prefix: Prefix) -> Approver {
    match leases.owner_of(prefix) {
        _ if !leases.records().is_free(prefix) => Approver::Store,
        Owner::Nobody => Approver::Store,
        Owner::Partner(_) if !return_needs_owner() => Approver::Store,
        Owner::Partner(partner)
            if leases
                .session()
                .service_of(partner, cx.link.id, None)
                .is_live =>
        {
            Approver::Partner
        }
        Owner::Partner(_) | Owner::Closed | Owner::Me => Approver::None,
    }
}

/// R7: whether a free lease in a partner's range is returned only by that partner, which may have reassigned it.
/// Always true, unless a simulation disables the safeguard.
fn return_needs_owner() -> bool {
    !is_off(Mechanism::ReturnNeedsOwner)
}

/// What [`regain`] would promise. `None` leaves the IA to the allocator.
pub(super) fn offer(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: IaRef<'_>,
    prefix: Prefix,
) -> Option<LeaseTerms> {
    leases
        .offer_extension(cx.now, ia, prefix, cx.lifetimes)
        .or_else(|| match approver_of(cx, leases, prefix) {
            Approver::None => None,
            Approver::Store | Approver::Partner => {
                leases.offer_adoption(cx.now, ia, prefix, cx.lifetimes, cx.extra_if_bounded())
            }
        })
}

/// Adds the lease to `answer`, or asks for approval. Returns whether the message must wait for that.
pub(super) fn regain(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
    ia: &Ia<'_>,
    prefix: Prefix,
    answer: &mut IaAnswer,
) -> bool {
    let ia_ref = cx.ia_ref(ia);
    if extend_held(cx, leases, effects, ia_ref, prefix, answer) {
        return false;
    }

    // A message may wait only until its hold times out, which bounds the requests.
    match approver_of(cx, leases, prefix) {
        // The approver changes when the lease is freed or its range is returned, so an earlier refusal is not final.
        // `adopt` below would make no second claim for a message whose first one has been decided.
        Approver::Store if cx.may_wait && leases.claims().is_denied(ia_ref, prefix) => {
            leases.adopt(cx.now, ia_ref, prefix, cx.lifetimes, cx.extra())
        }
        Approver::Store => adopt(cx, leases, ia_ref, &[prefix]),
        Approver::Partner if cx.may_wait => {
            let pool = leases.own_network().pool_of(prefix).map(|pool| pool.id);
            let extra = cx.extra();
            let wanted = LeaseRequest {
                extra: extra.as_ref(),
                ias: &cx.message.ias,
                ..LeaseRequest::of(pool.as_slice())
            };
            leases.inquire(cx.now, ia_ref, prefix, Some(&wanted))
        }
        Approver::Partner | Approver::None => false,
    }
}
