//! Solicit: an Advertise of what a Request would get, or at once the leases by Rapid Commit.
//!
//! Owns the choice between the two, and that two IAs are never offered the same lease. An Advertise records nothing
//! (SV-303, SEC-03); its lifetimes obey R3 like those of a Reply (FO-411). It never says NotOnLink (SV-304): a hint
//! that does not fit is ignored. Source: RFC 9915 §18.3.1, §18.3.9.
//!
//! Known issue, cause unknown: when 300 clients start within a second, one message may go unanswered until it is
//! retransmitted. So may a Request that arrives just after a restart, for an offer made before it.

use super::context::{Context, Prefixes};
use super::fixed::{self, Giving};
use super::giving::{Wishes, extended, look_once, rest_of};
use super::plan::{IaAnswer, Plan};
use super::request::{self, Holdings};
use crate::codec::{Discard, Ia};
use crate::engine::leases::{Given, Leases, LimitCorrection, NoLease, Wanted};
use leasehold_proto::network::Answering;
use leasehold_proto::words::Prefix;
use std::cell::Cell;

/// Plans the answer to a Solicit.
pub(super) fn answer(cx: &Context<'_, '_>, leases: &mut Leases) -> Result<Plan, Discard> {
    if cx.message.rapid_commit && cx.link.rapid_commit && commits_at_once(cx, leases) {
        let mut plan = request::answer(cx, leases)?;
        plan.rapid_commit = true;
        return Ok(plan);
    }
    let mut plan = Plan::advertise();
    // The leases offered to earlier IAs of this message. No other IA may get them (SV-212). Offers are not recorded, so
    // the new ones among them are counted here for the limits.
    let mut offered = Prefixes::new();
    let mut new = 0;
    for ia in &cx.message.ias {
        if let Some(answer) = fixed::answer(cx, leases, ia, Giving::Offer) {
            plan.ias.push(answer);
            continue;
        }
        let is_new = Cell::new(false);
        let answer = offer(cx, leases, ia, |wanted, scope| {
            let wanted = Wanted {
                limit_correction: LimitCorrection { besides: new, ..wanted.limit_correction },
                offered: &offered,
                ..*wanted
            };
            let look = || leases.offer(cx.now, cx.ia_ref(ia), &wanted);
            let given = if scope == Scope::AllPools { look_once(cx, ia, look) } else { look() };
            is_new.set(is_new.get() || given.is_ok());
            given
        });
        new += u32::from(is_new.get());
        offered.extend(answer.lines.iter().map(|line| line.prefix));
        plan.ias.push(answer);
    }
    plan.wait_for_store()?;
    plan.settle()?;
    Ok(plan)
}

/// Whether a Solicit may be answered with Rapid Commit. While this frontend is cut off from the store, its partner
/// answers the same clients, and each client would get two leases. Of two Advertises a client chooses one.
fn commits_at_once(cx: &Context<'_, '_>, leases: &Leases) -> bool {
    leases.is_connected()
        || cx.relationship.answering == Answering::Any
        || cx.relationship.partner_of(leases.frontend()).is_none()
}

/// Offers an IA what a Request would give it, and records nothing. `offer` searches for a new lease.
fn offer(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: &Ia<'_>,
    offer: impl Fn(&Wanted<'_>, Scope) -> Result<Given, NoLease>,
) -> IaAnswer {
    let mut answer = IaAnswer::to(ia);
    let ia_ref = cx.ia_ref(ia);
    let holdings = Holdings::of(cx, leases, ia);
    let extra = cx.extra_if_bounded();
    for wished in &holdings.wished {
        let wishes = Wishes::exactly(wished.length, cx, leases, ia);
        let wanted = wishes.wanted(cx, extra.as_ref(), holdings.kept.len());
        if let Ok(given) = offer(&wanted, Scope::OneLength)
            && wished.is_met_by(&given)
        {
            answer.lines.push(extended(given));
            return answer;
        }
    }
    let rest_of = |prefix| rest_of(cx, leases, ia_ref, prefix);
    let extension_of = |prefix: &Prefix| {
        let extension = leases.offer_extension(cx.now, ia_ref, *prefix, cx.lifetimes).map(extended);
        extension.or_else(|| rest_of(*prefix))
    };
    answer.lines.extend(holdings.kept.iter().filter_map(extension_of));
    if answer.lines.is_empty()
        && let Some(prefix) = holdings.returning
        && let Some(given) = leases.offer_adoption(cx.now, ia_ref, prefix, cx.lifetimes, extra.clone())
    {
        answer.lines.push(extended(given));
    }
    if answer.lines.is_empty() {
        let wishes = Wishes::of(cx, leases, ia);
        match offer(&wishes.wanted(cx, extra.as_ref(), holdings.gives_way), Scope::AllPools) {
            Ok(given) => answer.lines.push(extended(given)),
            Err(refusal) => {
                answer.lines.extend(holdings.left.iter().filter_map(extension_of));
                if answer.lines.is_empty() {
                    holdings.refused(refusal, &mut answer, rest_of);
                }
            }
        }
    }
    answer
}

/// In which of the pools that are open to a client a new lease is searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// All pools of the IA's kind.
    AllPools,
    /// Pools of prefixes of one length.
    OneLength,
}
