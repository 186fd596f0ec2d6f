//! Decline: removes addresses that the client found in use from its binding, and quarantines them (RFC 9915 §18.3.8).
//!
//! The Reply has Success at top level and NoBinding for each unknown IA_NA (SV-371). IA_PDs are ignored, because
//! prefixes are not probed.

use super::context::Context;
use super::fixed;
use super::plan::{IaAnswer, Plan, Status};
use super::release::bound_leases;
use crate::codec::{Discard, IaKind};
use crate::engine::exchange::message::distinct_prefixes;
use crate::engine::leases::Leases;
use leasehold_proto::lease::UpdateKind;

/// Plans the answer to a Decline and marks the declined leases.
pub(super) fn answer(cx: &Context<'_, '_>, leases: &mut Leases) -> Result<Plan, Discard> {
    let mut plan = Plan {
        status: Some(Status::SUCCESS),
        ..Plan::reply()
    };

    for ia in cx.message.ias_of(IaKind::Na) {
        let bound = bound_leases(cx, leases, ia);
        let has_fixed = fixed::end(cx, leases, ia, UpdateKind::Decline);
        if bound.is_empty() && !has_fixed {
            plan.ias.push(IaAnswer::with_status(ia, Status::NO_BINDING));
        }

        for prefix in distinct_prefixes(ia)
            .into_iter()
            .filter(|prefix| bound.contains(prefix))
        {
            leases.decline(cx.now, cx.ia_ref(ia), prefix);
        }
    }

    Ok(plan)
}
