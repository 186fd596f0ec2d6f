//! Request, and Solicit with Rapid Commit: assigns and records leases before replying (RFC 9915 §18.3.2; RFC 8168
//! §3.2).
//!
//! Each IA gets its existing leases ([`IaLeases`]) or one new one. Only here does an address get NotOnLink (SV-311);
//! an IA_PD never does. If the requested lease belongs to another client, a different one is assigned (SV-315).

use super::assignment::{
    Hints, await_decision, count_unusable, create, extend_held, extended, is_held, known_leases,
    refer, refuse, remaining_entry,
};
use super::context::{Context, defer_first_copy};
use super::fixed::{self, AssignMode};
use super::outcome::{Outcome, Wait};
use super::plan::{IaAnswer, LeaseEntry, Plan, Status};
use super::{previous, renumbering};
use crate::codec::{Ia, IaKind, MessageKind};
use crate::engine::exchange::message::{Prefixes, length_hint, listed_prefixes};
use crate::engine::leases::{KnownLease, LeaseTerms, Leases, NoLease, ReplyEffects};
use leasehold_proto::types::Prefix;
use smallvec::SmallVec;
use std::ops::RangeInclusive;

/// Plans the answer to a Request. Each IA is answered independently of the others (PD-12).
pub(super) fn answer(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
) -> Outcome<Plan> {
    let mut plan = Plan::reply();

    // In a Solicit the address is only a hint. After NotOnLink, dhcpcd would repeat its Solicit forever.
    let is_request = cx.message.kind == MessageKind::Request;
    let is_off_link = |ia: &Ia<'_>| {
        is_request && listed_prefixes(ia).any(|prefix| cx.is_off_link(ia.kind, prefix))
    };
    if cx.may_be_stale
        && cx.message.ias.iter().any(is_off_link)
        && let Err(reason) = defer_first_copy(cx)
    {
        return Outcome::Discard(reason);
    }

    // Wait before recording either lease of a router, so that the store gets them together.
    if cx.may_wait && !cx.partner_assigns && cx.message.ias.len() == 2 {
        for ia in cx.message.ias.iter().filter(|ia| !is_off_link(ia)) {
            prepare(cx, leases, effects, ia);
        }
        if let Some(pools) = effects.awaited_ranges() {
            return Outcome::Wait(Wait::Range(pools));
        }
    }

    for ia in &cx.message.ias {
        let answer = if is_off_link(ia) {
            IaAnswer::with_status(ia, Status::NOT_ON_LINK)
        } else {
            fixed::answer(cx, leases, ia, AssignMode::Promise)
                .unwrap_or_else(|| assign(cx, leases, effects, ia))
        };
        plan.ias.push(answer);
    }

    for answer in &plan.ias {
        for entry in answer.entries.iter().filter(|entry| entry.extended) {
            leases.mark_requested(entry.prefix);
        }
    }

    plan.into_outcome()
}

/// Makes the message wait if an IA has no lease or reservation, and its new lease would need another range.
fn prepare(cx: &Context<'_, '_>, leases: &mut Leases, effects: &mut ReplyEffects, ia: &Ia<'_>) {
    let has_reservation = cx
        .host
        .is_some_and(|host| host.fixed.iter().any(|fixed| fixed.kind() == ia.kind));
    let existing = IaLeases::of(cx, leases, ia);
    if !has_reservation && existing.kept.is_empty() && existing.previous.is_none() {
        let hints = Hints::of(cx, leases, ia);
        let extra = cx.extra_if_bounded();
        let wanted = hints.to_request(cx, extra.as_ref(), existing.replaces);
        leases.prepare(cx.now, cx.ia_ref(ia), &wanted, effects);
    }
}

/// Extends an IA's existing leases (SV-314), or assigns a new one if it has none (SV-315).
fn assign(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
    ia: &Ia<'_>,
) -> IaAnswer {
    let mut answer = IaAnswer::new(ia);
    let ia_ref = cx.ia_ref(ia);
    let existing = IaLeases::of(cx, leases, ia);

    // A prefix that the client prefers replaces its current ones.
    for alternative in &existing.alternatives {
        let extra = cx.extra();
        let hints = Hints::with_length(alternative.length, cx, leases, ia);
        let wanted = hints.to_request(cx, extra.as_ref(), existing.kept.len());

        if refer(cx, leases, ia, &wanted) {
            return await_decision(answer);
        }

        // If only one prefix will do, check what the allocator would choose before recording it.
        if alternative.only.is_some() {
            let offered = leases.offer(cx.now, ia_ref, &wanted, effects);
            if !offered.is_ok_and(|offered| alternative.is_met_by(&offered)) {
                continue;
            }
        }

        if let Ok(terms) = leases.create(cx.now, ia_ref, &wanted, effects) {
            answer.entries.push(extended(terms));
            return answer;
        }
    }

    for prefix in &existing.kept {
        extend_held(cx, leases, effects, ia_ref, *prefix, &mut answer);
    }

    if answer.entries.is_empty()
        && let Some(prefix) = existing.previous
        && previous::regain(cx, leases, effects, ia, prefix, &mut answer)
    {
        return await_decision(answer);
    }

    if answer.entries.is_empty() {
        let hints = Hints::of(cx, leases, ia).preferring(leases, existing.previous);
        let extra = cx.extra();
        let wanted = hints.to_request(cx, extra.as_ref(), existing.replaces);
        let terms = create(cx, leases, effects, ia, &wanted);

        // Without a replacement, the client keeps its leases from pools that are closed to it.
        if terms.is_err() {
            for prefix in &existing.disallowed {
                extend_held(cx, leases, effects, ia_ref, *prefix, &mut answer);
            }
        }

        let remaining = |prefix| remaining_entry(cx, leases, ia_ref, prefix);
        match terms {
            Ok(terms) => answer.entries.push(extended(terms)),
            Err(_) if !answer.entries.is_empty() => {}
            Err(refusal) => existing.apply_refusal(refusal, &mut answer, remaining),
        }
    }

    answer
}

/// An IA's existing leases, grouped by how a Solicit or Request treats them.
#[derive(Debug, Default)]
pub(super) struct IaLeases {
    /// Leases to extend (SV-314).
    pub(super) kept: Prefixes,
    /// Leases to be replaced: their pool was removed (PD-14), or a host has registered their address (SV-381).
    pub(super) orphaned: Prefixes,
    /// Leases from pools closed to the client, because it left their classes (SV-157) or does not request Prefix
    /// Exclude (PD-08), and leases that are due to be renumbered. They are kept until a replacement is available.
    pub(super) disallowed: Prefixes,
    /// An ended or free lease that the client gets back if possible (SV-363).
    pub(super) previous: Option<Prefix>,
    /// Prefixes that the client prefers to its current ones, best first.
    pub(super) alternatives: SmallVec<Alternative, 2>,
    /// How many leases a new one replaces.
    pub(super) replaces: usize,
}

impl IaLeases {
    pub(super) fn of(cx: &Context<'_, '_>, leases: &Leases, ia: &Ia<'_>) -> Self {
        let known = known_leases(leases, cx.ia_ref(ia));
        let mut existing = Self::default();
        for lease in known.iter().filter(|lease| is_held(cx, lease)) {
            // A frontend that is behind the store can accept a registration before it learns of the lease.
            let is_registered =
                ia.kind == IaKind::Na && leases.records().is_registered(lease.prefix);
            let list =
                if is_registered || !leases.own_network().pool_contains(lease.pool, lease.prefix) {
                    &mut existing.orphaned
                } else if cx.pools.is_closed(lease.pool) || renumbering::is_due(cx, leases, lease) {
                    &mut existing.disallowed
                } else {
                    &mut existing.kept
                };
            list.push(lease.prefix);
        }

        existing.replaces =
            existing.orphaned.len() + existing.disallowed.len() + count_unusable(cx, &known);
        existing.previous = previous::find(cx, leases, ia, &known);

        if ia.kind == IaKind::Pd && !existing.kept.is_empty() {
            existing.follow_hints(cx, leases, ia, &known);
        } else if ia.kind == IaKind::Pd
            && let Some(previous) = existing.previous
            && !listed_prefixes(ia).any(|listed| listed == previous)
        {
            existing.add_better_lengths(cx, ia, |lengths| lengths.contains(&previous.len_bits()));
        }

        // A Request without leases follows no Advertise, so its client may be using any of them.
        let is_starting =
            cx.message.kind == MessageKind::Solicit || listed_prefixes(ia).next().is_some();
        if existing.kept.len() > 1 && is_starting {
            existing.drop_surplus(ia, &known);
        }
        existing
    }

    /// R9: keeps the leases that the client lists, or else the one that lasts longest, and those that it got together with
    /// them. A client that was sent both leases from a partition would renew both forever.
    fn drop_surplus(&mut self, ia: &Ia<'_>, known: &[KnownLease]) {
        let is_listed = |lease: &KnownLease| listed_prefixes(ia).any(|it| it == lease.prefix);
        let kept = || known.iter().filter(|it| self.kept.contains(&it.prefix));
        let Some(best) = kept().max_by_key(|it| (is_listed(it), it.valid_until, it.prefix)) else {
            return;
        };

        let used = kept().filter(|it| is_listed(it) || it.last_contact == best.last_contact);
        self.kept = used.map(|lease| lease.prefix).collect();
    }

    /// Applies the hints of a client that already has prefixes (PD-04, PD-05, RFC 8168 §3.2):
    ///
    /// 1. If it lists one of its prefixes, it keeps that one, regardless of other hints.
    /// 2. Otherwise it gets the advertised prefix that it lists, unless it has one of the same length.
    /// 3. Otherwise it gets the requested length, or the next shorter one.
    fn follow_hints(
        &mut self,
        cx: &Context<'_, '_>,
        leases: &Leases,
        ia: &Ia<'_>,
        known: &[KnownLease],
    ) {
        if let Some(kept) = self
            .kept
            .iter()
            .copied()
            .find(|prefix| listed_prefixes(ia).any(|listed| listed == *prefix))
        {
            keep_length(&mut self.kept, kept.len_bits());
            return;
        }

        let is_ours = |prefix: &Prefix| {
            leases
                .own_network()
                .pool_of(*prefix)
                .is_some_and(|p| cx.pools.contains(p.id))
        };
        let length = length_hint(ia);
        if let Some(hinted) = listed_prefixes(ia).find(is_ours) {
            if keep_length(&mut self.kept, hinted.len_bits()) {
                return;
            }
            self.alternatives.push(Alternative {
                length: hinted.len_bits(),
                only: length.map(|_| hinted),
            });
        }

        if length.is_none() && self.alternatives.is_empty() {
            // The client may have accumulated prefixes of several lengths. Keep those with the length of the one that
            // expires last; its next Renew will show that the rest are unused.
            let kept = known
                .iter()
                .filter(|lease| self.kept.contains(&lease.prefix));
            if let Some(last) = kept.max_by_key(|lease| lease.valid_until) {
                keep_length(&mut self.kept, last.prefix.len_bits());
            }
        }

        let mut kept = std::mem::take(&mut self.kept);
        self.add_better_lengths(cx, ia, |lengths| {
            let candidates = kept
                .iter()
                .map(|prefix| prefix.len_bits())
                .filter(|length| lengths.contains(length));
            candidates
                .max()
                .is_some_and(|longest| keep_length(&mut kept, longest))
        });
        self.kept = kept;
    }

    /// Adds the hinted length and each shorter one, as long as it is closer to the hint than any of the client's
    /// prefixes (RFC 8168 §3.2). Those may come from a renew-only pool.
    fn add_better_lengths(
        &mut self,
        cx: &Context<'_, '_>,
        ia: &Ia<'_>,
        mut has_one_of: impl FnMut(RangeInclusive<u8>) -> bool,
    ) {
        let Some(hint) = length_hint(ia) else { return };

        let better = cx
            .pools
            .lengths_from(hint)
            .take_while(|length| !has_one_of(*length..=hint));
        self.alternatives
            .extend(better.map(|length| Alternative { length, only: None }));
    }

    /// Answers when no new lease can be assigned. The client keeps its orphaned leases, unless a new one may be
    /// available soon.
    pub(super) fn apply_refusal(
        &self,
        refusal: NoLease,
        answer: &mut IaAnswer,
        remaining: impl Fn(Prefix) -> Option<LeaseEntry>,
    ) {
        if refusal != NoLease::Unavailable {
            answer
                .entries
                .extend(self.orphaned.iter().filter_map(|prefix| remaining(*prefix)));
        }

        if answer.entries.is_empty() {
            refuse(answer, refusal);
        }
    }
}

/// If an IA has prefixes of this length, drops all others from the list. Returns whether it has any.
fn keep_length(kept: &mut Prefixes, length: u8) -> bool {
    let has = kept.iter().any(|prefix| prefix.len_bits() == length);
    if has {
        kept.retain(|prefix| prefix.len_bits() == length);
    }
    has
}

/// A prefix that a client prefers to its current ones.
#[derive(Debug, Clone, Copy)]
pub(super) struct Alternative {
    pub(super) length: u8,
    /// If set, only this exact prefix is acceptable.
    pub(super) only: Option<Prefix>,
}

impl Alternative {
    pub(super) fn is_met_by(self, terms: &LeaseTerms) -> bool {
        self.only.is_none_or(|only| only == terms.prefix)
    }
}
