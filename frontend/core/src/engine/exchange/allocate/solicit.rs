//! Solicit: advertises what a Request would get, or assigns it with Rapid Commit (RFC 9915 §18.3.1, §18.3.9).
//!
//! An Advertise records nothing (SV-303, SEC-03) and never offers one lease to two IAs. Its lifetimes obey R3 like
//! those of a Reply (FO-411). Unusable hints are ignored rather than answered with NotOnLink (SV-304).
//!
//! Known issue, cause unknown: when 300 clients start within a second, one message may go unanswered until it is
//! retransmitted. So may a Request that arrives just after a restart, for an offer made before it.

use super::assignment::{Hints, extended, remaining_entry, search_once};
use super::context::Context;
use super::fixed::{self, AssignMode};
use super::outcome::Outcome;
use super::plan::{IaAnswer, Plan};
use super::previous;
use super::request::{self, IaLeases};
use crate::codec::Ia;
use crate::engine::exchange::admit::line;
use crate::engine::exchange::message::Prefixes;
use crate::engine::leases::{
    LeaseRequest, LeaseTerms, Leases, LimitCorrection, NoLease, ReplyEffects,
};
use leasehold_model::network::Answering;
use leasehold_proto::types::Prefix;

pub(super) fn answer(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
) -> Outcome<Plan> {
    if cx.message.rapid_commit && cx.link.rapid_commit && may_rapid_commit(cx, leases) {
        let mut outcome = request::answer(cx, leases, effects);
        if let Outcome::Reply(plan) = &mut outcome {
            plan.rapid_commit = true;
        }
        return outcome;
    }

    let mut plan = Plan::advertise();
    // The leases offered to earlier IAs of this message. No other IA may get them (SV-212). Offers are not recorded, so
    // the new ones among them are counted here for the limits.
    let mut offered = Prefixes::new();
    let mut new = 0;
    for ia in &cx.message.ias {
        if let Some(answer) = fixed::answer(cx, leases, ia, AssignMode::Offer) {
            plan.ias.push(answer);
            continue;
        }

        let mut is_new = false;
        let answer = offer(cx, leases, ia, |wanted, scope| {
            let wanted = LeaseRequest {
                limit_correction: LimitCorrection {
                    unrecorded: new,
                    ..wanted.limit_correction
                },
                offered: &offered,
                ..*wanted
            };
            let mut search = || leases.offer(cx.now, cx.ia_ref(ia), &wanted, effects);
            let terms = if scope == Scope::AllPools {
                search_once(cx, ia, &wanted, search)
            } else {
                search()
            };
            is_new |= terms.is_ok();
            terms
        });

        new += u32::from(is_new);
        offered.extend(answer.entries.iter().map(|entry| entry.prefix));
        plan.ias.push(answer);
    }

    plan.into_outcome()
}

/// Whether to use Rapid Commit. While this frontend is disconnected or taking over, its partner may answer the same
/// clients, and a new one would get two leases. An Advertise assigns nothing, and needs neither the partner nor the store.
fn may_rapid_commit(cx: &Context<'_, '_>, leases: &Leases) -> bool {
    // With redundant relays, only another relay's copy of this message may show that the subscriber's line has a lease.
    // Copies are normally held and compared, but only one of them waits for a lookup in an outside system.
    if cx.link.lookup.is_some()
        && line::is_ambiguous(leases, cx.link, cx.sender(), cx.host, cx.line)
    {
        return false;
    }

    // Without the store, partners cannot tell which of them answers. That does not matter if a message reaches only
    // one of them, as `Answering::Any` assumes, or if there is no partner.
    let session = leases.session();
    let answers_alone = session.is_connected()
        || cx.relationship.answering == Answering::Any
        || cx.relationship.partner_of(session.frontend()).is_none();
    if answers_alone && !cx.partner_assigns {
        return true;
    }

    // A client that keeps soliciting may know only Rapid Commit. Two leases are better for it than none (R9).
    let has_lease = |ia| leases.records().has_lease(cx.ia_ref(ia));
    cx.is_retransmission || cx.message.ias.iter().all(has_lease)
}

/// Offers what a Request would assign, without recording it. `offer` searches for a new lease.
fn offer(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: &Ia<'_>,
    mut offer: impl FnMut(&LeaseRequest<'_>, Scope) -> Result<LeaseTerms, NoLease>,
) -> IaAnswer {
    let mut answer = IaAnswer::new(ia);
    let ia_ref = cx.ia_ref(ia);
    let existing = IaLeases::of(cx, leases, ia);
    let extra = cx.extra_if_bounded();

    // A prefix that the client prefers replaces its current ones.
    for alternative in &existing.alternatives {
        let hints = Hints::with_length(alternative.length, cx, leases, ia);
        let wanted = hints.to_request(cx, extra.as_ref(), existing.kept.len());
        if let Ok(terms) = offer(&wanted, Scope::OneLength)
            && alternative.is_met_by(&terms)
        {
            answer.entries.push(extended(terms));
            return answer;
        }
    }

    let remaining = |prefix| remaining_entry(cx, leases, ia_ref, prefix);
    let extension_of = |prefix: &Prefix| {
        let extension = leases
            .offer_extension(cx.now, ia_ref, *prefix, cx.lifetimes)
            .map(extended);
        extension.or_else(|| remaining(*prefix))
    };
    answer
        .entries
        .extend(existing.kept.iter().filter_map(extension_of));

    if answer.entries.is_empty()
        && let Some(prefix) = existing.previous
        && let Some(terms) = previous::offer(cx, leases, ia_ref, prefix)
    {
        answer.entries.push(extended(terms));
    }

    if answer.entries.is_empty() {
        let hints = Hints::of(cx, leases, ia).preferring(leases, existing.previous);
        let wanted = hints.to_request(cx, extra.as_ref(), existing.replaces);
        match offer(&wanted, Scope::AllPools) {
            Ok(terms) => answer.entries.push(extended(terms)),
            Err(refusal) => {
                // Without a replacement, the client keeps its leases from pools that are closed to
                // it.
                answer
                    .entries
                    .extend(existing.disallowed.iter().filter_map(extension_of));
                if answer.entries.is_empty() {
                    existing.apply_refusal(refusal, &mut answer, remaining);
                }
            }
        }
    }

    answer
}

/// Which of the client's pools a search covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// All pools of the IA's kind.
    AllPools,
    /// Pools of prefixes of one length.
    OneLength,
}
