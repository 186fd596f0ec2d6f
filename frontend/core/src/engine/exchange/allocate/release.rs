//! Release (RFC 9915 §18.3.7).
//!
//! The Reply always has Success at top level, and lists only IAs without a binding, with NoBinding (SV-361). An IA_PD
//! with the wrong excluded prefix also gets NoBinding (PD-10). Only leases of that client and IA are marked as
//! released; R2 decides when they can be reassigned (SV-362).
//!
//! A delayed duplicate of a Release can end a newer lease of the same client. DHCPv6 cannot prevent this.

use super::assignment::known_leases;
use super::context::Context;
use super::plan::{IaAnswer, Plan, Status};
use super::{exclude, fixed};
use crate::codec::{Discard, Ia, IaKind, IaLease};
use crate::engine::exchange::message::{Prefixes, distinct_prefixes, listed_prefix};
use crate::engine::leases::Leases;
use leasehold_proto::lease::{LeaseState, UpdateKind};

/// Marks the listed leases as released and plans the Reply.
pub(super) fn answer(cx: &Context<'_, '_>, leases: &mut Leases) -> Result<Plan, Discard> {
    let mut plan = Plan {
        status: Some(Status::SUCCESS),
        ..Plan::reply()
    };

    for ia in &cx.message.ias {
        let bound = bound_leases(cx, leases, ia);
        let has_fixed =
            !has_wrong_exclusion(cx, ia) && fixed::end(cx, leases, ia, UpdateKind::Release);
        if bound.is_empty() && !has_fixed || has_wrong_exclusion(cx, ia) {
            plan.ias.push(IaAnswer::with_status(ia, Status::NO_BINDING));
            continue;
        }

        for prefix in distinct_prefixes(ia)
            .into_iter()
            .filter(|prefix| bound.contains(prefix))
        {
            leases.release(cx.now, cx.ia_ref(ia), prefix);
        }
    }

    Ok(plan)
}

/// PD-10: whether any delegated prefix is listed with the wrong excluded prefix (RFC 6603 §6.2).
fn has_wrong_exclusion(cx: &Context<'_, '_>, ia: &Ia<'_>) -> bool {
    let is_wrong = |lease: IaLease<'_>| {
        listed_prefix(&lease).is_some_and(|p| exclude::is_mismatch(cx, &lease, p))
    };
    ia.kind == IaKind::Pd && ia.leases().any(is_wrong)
}

/// The IA's leases for which this server is responsible. Includes released and declined leases that are not free yet,
/// so that a retransmission gets the same response.
pub(super) fn bound_leases(cx: &Context<'_, '_>, leases: &Leases, ia: &Ia<'_>) -> Prefixes {
    let known = known_leases(leases, cx.ia_ref(ia));
    let bound = known
        .iter()
        .filter(|known| known.state != LeaseState::Free && cx.answers_for_listed(known));
    bound.map(|known| known.prefix).collect()
}
