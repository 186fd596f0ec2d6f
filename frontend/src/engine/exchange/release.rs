//! Release: the client gives leases back.
//!
//! Owns the answer: always Success at top level, and NoBinding inside each IA without a binding; IAs with a binding
//! are not listed (SV-361). An IA_PD that names another excluded prefix than the granted one also gets NoBinding
//! (PD-10). Only leases of that client and IA are released, and they are only marked: R2 decides when they may go to
//! others (SV-362). A delayed duplicate of a client's own Release can release a newer lease of the same client. DHCPv6
//! cannot prevent this. Source: RFC 9915 §18.3.7.

use super::context::{Context, Prefixes, all_named, named};
use super::exclude;
use super::fixed;
use super::giving::known_leases;
use super::plan::{IaAnswer, Plan, Status};
use crate::codec::{Discard, Ia, IaKind, IaLease};
use crate::engine::leases::Leases;
use leasehold_proto::lease::{LeaseState, UpdateKind};

/// Plans the answer to a Release and marks what is released.
pub(super) fn answer(cx: &Context<'_, '_>, leases: &mut Leases) -> Result<Plan, Discard> {
    let mut plan = Plan { status: Some(Status::SUCCESS), ..Plan::reply() };
    for ia in &cx.message.ias {
        let bound = bound_leases(cx, leases, ia);
        let has_fixed = !excludes_another(cx, ia) && fixed::end(cx, leases, ia, UpdateKind::Release);
        if bound.is_empty() && !has_fixed || excludes_another(cx, ia) {
            plan.ias.push(IaAnswer::with_status(ia, Status::NO_BINDING));
            continue;
        }
        for prefix in all_named(ia).into_iter().filter(|prefix| bound.contains(prefix)) {
            leases.release(cx.now, cx.ia_ref(ia), prefix);
        }
    }
    Ok(plan)
}

/// PD-10: whether the client names a delegated prefix together with an excluded prefix that does not belong to it.
/// Source: RFC 6603 §6.2.
fn excludes_another(cx: &Context<'_, '_>, ia: &Ia<'_>) -> bool {
    let another = |lease: IaLease<'_>| named(&lease).is_some_and(|p| exclude::names_another(cx, &lease, p));
    ia.kind == IaKind::Pd && ia.leases().any(another)
}

/// The leases of an IA's binding for which this server answers. Leases that were released or declined but are not free
/// yet are included, so that a repeated message gets the same answer as the first.
pub(super) fn bound_leases(cx: &Context<'_, '_>, leases: &Leases, ia: &Ia<'_>) -> Prefixes {
    let known = known_leases(leases, cx.ia_ref(ia));
    let bound = known.iter().filter(|known| known.state != LeaseState::Free && cx.answers_for_named(known));
    bound.map(|known| known.prefix).collect()
}
