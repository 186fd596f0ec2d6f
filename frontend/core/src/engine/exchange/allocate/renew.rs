//! Renew (RFC 9915 §18.3.4), and the per-IA logic that it shares with Rebind.
//!
//! Each listed lease is extended (R5), withdrawn or ignored according to its [`ListedLease`] classification, or the
//! message waits until ownership is known (R7). Unlisted leases of the binding are released (R9). A lease from a
//! removed pool expires alongside its replacement (PD-14).
//!
//! A length hint next to a listed prefix is ignored, because changing the prefix would renumber a working site
//! (PD-06, RFC 8168 §3.5).

use super::assignment::{
    Hints, adopt, await_decision, count_unusable, create, extend_held, extended, held, is_held,
    known_leases, omit, orphaned, refuse,
};
use super::context::{Context, defer_first_copy};
use super::fixed::{self, AssignMode};
use super::listed::{ListedLease, classify, extend_recorded};
use super::outcome::{Outcome, Wait};
use super::plan::{IaAnswer, IaOutcome, LeaseEntry, Plan, Status};
use super::{previous, renumbering};
use crate::codec::{Discard, Ia, MessageKind};
use crate::engine::exchange::admit::line;
use crate::engine::exchange::message::{
    Prefixes, distinct_prefixes, is_listed_in, listed_prefixes,
};
use crate::engine::leases::{IaRef, KnownLease, LeaseRequest, Leases, NoLease, ReplyEffects};
use leasehold_model::line::PSEUDO_DUID_TYPE;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::Prefix;

/// Plans the Reply to a Renew, which may create bindings (SV-334, SV-335).
pub(super) fn answer(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
) -> Outcome<Plan> {
    let policy = RenewPolicy {
        when_unknown: WhenUnknown::Create,
        not_found: NotFound::Withdraw,
    };
    let plan = match extend_all(cx, leases, effects, policy) {
        Outcome::Reply(plan) => plan,
        other => return other,
    };

    // If one IA is deferred to the partner, defer all: any Reply would stop the client from retransmitting.
    if plan
        .ias
        .iter()
        .any(|ia| ia.outcome == IaOutcome::Omitted(Discard::NotOurs))
    {
        return Outcome::Discard(Discard::NotOurs);
    }

    plan.into_outcome()
}

/// Processes all IAs of a Renew or Rebind. The caller must settle the plan with [`Plan::into_outcome`].
///
/// If a claim is pending for any IA, the whole message waits, because many clients treat an IA missing from a Reply as
/// refused.
pub(super) fn extend_all(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
    policy: RenewPolicy,
) -> Outcome<Plan> {
    let mut plan = Plan::reply();
    let of_others = listed_leases_of_others(cx, leases);

    // A held message may be older than the client's leases.
    if !cx.was_held {
        let is_listed = |prefix| is_listed_in(cx.message, prefix);
        for ia in &cx.message.ias {
            leases.release_withdrawn(cx.now, cx.ia_ref(ia), cx.sender().peer_address(), is_listed);
        }
    }

    plan.ias.extend(
        cx.message
            .ias
            .iter()
            .map(|ia| extend_ia(cx, leases, effects, ia, policy)),
    );

    if plan.awaits_decision() {
        return Outcome::Wait(Wait::Decision);
    }

    // dhcpcd accepts the first Reply and drops any IA that is missing from it.
    if plan
        .ias
        .iter()
        .any(|ia| ia.outcome == IaOutcome::Omitted(Discard::UnrecordedLease))
        && let Err(reason) = defer_first_copy(cx)
    {
        return Outcome::Discard(reason);
    }

    plan.withdraw_expiring();
    plan.renew_soon = fixed::awaits_prefix(cx, leases, &plan);

    for (ia, answer) in cx.message.ias.iter().zip(&plan.ias) {
        for entry in &answer.entries {
            if entry.valid == Lifetime::ZERO {
                // A fixed lease that another line's router holds is not this client's to give up.
                if !line::is_leased_elsewhere(leases, cx.link, cx.sender(), cx.host, entry.prefix) {
                    plan.renew_soon |= leases.record_withdrawal(
                        cx.now,
                        cx.ia_ref(ia),
                        cx.sender().peer_address(),
                        entry.prefix,
                    );
                }
            } else if of_others.contains(&entry.prefix) {
                leases.record_shared_line(cx.now, entry.prefix, entry.valid);
            }
        }
    }

    Outcome::Reply(plan)
}

/// The listed leases that another client has taken over, if this one is identified by its line.
fn listed_leases_of_others(cx: &Context<'_, '_>, leases: &Leases) -> Prefixes {
    let mut found = Prefixes::new();
    let is_by_line = cx.line.is_some()
        || cx
            .host
            .is_some_and(|host| cx.link.line_setting_of(host).is_some());
    if !is_by_line || cx.may_be_stale {
        return found;
    }

    for prefix in cx.message.ias.iter().flat_map(listed_prefixes) {
        let of_pool = leases
            .records()
            .binding_and_state(prefix)
            .filter(|(_, state)| *state == LeaseState::Active)
            .map(|(binding, _)| binding);
        let fixed = leases
            .fixed()
            .holder(leases.records(), prefix)
            .map(|(binding, _)| binding);

        if let Some(holder) = fixed.or(of_pool).map(|binding| binding.duid.as_bytes())
            && holder != cx.duid
            && !holder.starts_with(&PSEUDO_DUID_TYPE)
        {
            found.push(prefix);
        }
    }

    found
}

/// What differs between a Renew and a Rebind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RenewPolicy {
    pub(super) when_unknown: WhenUnknown,
    pub(super) not_found: NotFound,
}

/// How to treat an on-link lease that this service certainly did not assign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NotFound {
    /// Withdraw it, because the client attributes it to this server.
    Withdraw,
    /// Omit it. The client may get another lease in addition.
    Skip,
    /// Omit it. If it is outside this service's pools, it belongs to another server, which will answer.
    Defer,
}

/// How to treat an IA that has no binding and lists no undecided lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WhenUnknown {
    /// Create a binding.
    Create,
    /// Send NoBinding.
    NoBinding,
    /// Omit the IA.
    Omit,
}

/// The leases that an IA lists, and that could be neither extended nor withdrawn at once.
#[derive(Default)]
struct Unresolved {
    unclaimed: Prefixes,
    adoptable: Prefixes,
    inquirable: Prefixes,
    has_unconfirmed: bool,
    /// Why the IA is omitted if it has no valid lease to list and no claim is pending.
    discard: Option<Discard>,
}

/// Extends, withdraws and assigns the leases of one IA.
fn extend_ia(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
    ia: &Ia<'_>,
    policy: RenewPolicy,
) -> IaAnswer {
    if let Some(answer) = fixed::answer(cx, leases, ia, AssignMode::Promise) {
        return answer;
    }

    let ia_ref = cx.ia_ref(ia);
    let listed = distinct_prefixes(ia);
    let mut known = known_leases(leases, ia_ref);

    // Listing a restored lease may confirm it (R11). The records are then read again.
    if known
        .iter()
        .any(|lease| lease.confirmation.awaits_renewal())
    {
        for lease in known.iter().filter(|lease| listed.contains(&lease.prefix)) {
            leases.confirm_renewed(cx.now, lease.prefix);
        }
        known = known_leases(leases, ia_ref);
    }

    if let Some(answer) = move_between_pools(cx, leases, effects, ia, &known, &listed) {
        return answer;
    }

    let renewal = Renewal {
        ia,
        ia_ref,
        listed: &listed,
        known: &known,
        policy,
    };
    let (mut answer, unresolved) = renewal.answer_listed(cx, leases, effects);

    if answer.has_extended() {
        // If the client also lists an unrecorded lease, check whether it was promised; otherwise the address may be
        // assigned to another client.
        if policy.not_found != NotFound::Defer
            && inquire(cx, leases, ia_ref, &unresolved.inquirable, false)
        {
            return await_decision(answer);
        }

        // The client has shown which leases it uses, so release the others (R9). A held message does not count: the
        // client may have obtained another lease since, which its next Renew will list.
        if !cx.was_held {
            leases.release_unused(cx.now, ia_ref, &listed);
        }
    } else if !answer.has_live() {
        // The client may still hold a listed lease, so it is neither refused nor given another yet (R7).
        if let Some(reason) = unresolved.discard {
            return if renewal.claim_unrecorded(cx, leases, &unresolved) {
                await_decision(answer)
            } else {
                omit(answer, reason)
            };
        }

        let is_pending = renewal.fall_back(cx, leases, effects, &unresolved.unclaimed, &mut answer);
        if is_pending {
            return await_decision(answer);
        }

        // A refusal would make the client drop a lease that may be valid.
        if unresolved.has_unconfirmed && !answer.has_live() {
            return omit(answer, Discard::UnrecordedLease);
        }
    }

    if let Some(old) = find_orphaned(leases, &answer) {
        replace(cx, leases, effects, ia, &known, old, &mut answer);
        if answer.outcome == IaOutcome::Unavailable {
            return answer;
        }
    }

    withdraw_unclaimed(&mut answer, &unresolved.unclaimed, policy.not_found);
    answer
}

/// What the steps of [`extend_ia`] know about an IA.
#[derive(Clone, Copy)]
struct Renewal<'a, 'm> {
    ia: &'a Ia<'m>,
    ia_ref: IaRef<'a>,
    /// The leases in the client's message.
    listed: &'a [Prefix],
    /// The leases in this frontend's records.
    known: &'a [KnownLease],
    policy: RenewPolicy,
}

impl Renewal<'_, '_> {
    /// Extends or withdraws each listed lease for which that can be decided at once, and collects the others.
    fn answer_listed(
        self,
        cx: &Context<'_, '_>,
        leases: &mut Leases,
        effects: &mut ReplyEffects,
    ) -> (IaAnswer, Unresolved) {
        let Self {
            ia,
            ia_ref,
            listed,
            known,
            policy,
        } = self;
        let mut answer = IaAnswer::new(ia);
        let mut unresolved = Unresolved::default();

        for prefix in listed {
            let mut verdict = classify(cx, leases, ia, known, *prefix);
            if verdict == ListedLease::Recorded {
                verdict = extend_recorded(cx, leases, effects, ia_ref, known, *prefix, &mut answer);
            }

            match verdict {
                ListedLease::Recorded | ListedLease::OtherIa | ListedLease::Skipped => {}
                ListedLease::NotTheirs => answer.withdraw(*prefix),
                ListedLease::Unclaimed => {
                    leases.record_unclaimed(cx.now, *prefix);
                    unresolved.unclaimed.push(*prefix);
                }
                ListedLease::Unknown(reason) => unresolved.discard = Some(reason),
                ListedLease::InNoPool => match policy.not_found {
                    NotFound::Withdraw => answer.withdraw(*prefix),
                    NotFound::Skip => {}
                    NotFound::Defer => unresolved.discard = Some(Discard::AnothersLease),
                },
                ListedLease::Unconfirmed => {
                    unresolved.has_unconfirmed = true;
                    dispute(cx, leases, ia_ref, *prefix);
                    // A handover may be about to confirm it, so the client is not moved at its first attempt.
                    if cx.message.kind == MessageKind::Renew && !cx.is_retransmission {
                        unresolved.discard = Some(Discard::UnrecordedLease);
                    }
                }
                ListedLease::Inquirable => {
                    unresolved.discard = Some(Discard::UnrecordedLease);
                    unresolved.inquirable.push(*prefix);
                }
                ListedLease::Adoptable => {
                    unresolved.discard = Some(Discard::UnrecordedLease);
                    unresolved.adoptable.push(*prefix);
                }
            }
        }

        (answer, unresolved)
    }

    /// R7: asks to adopt, or inquires about, the listed leases that have no record. Returns whether a claim is pending.
    fn claim_unrecorded(
        self,
        cx: &Context<'_, '_>,
        leases: &mut Leases,
        unresolved: &Unresolved,
    ) -> bool {
        let is_adopted = adopt(cx, leases, self.ia_ref, &unresolved.adoptable);

        // An IA with a recorded lease gets no new one.
        let may_assign = self.policy.when_unknown == WhenUnknown::Create
            && held(cx, self.known).next().is_none();
        inquire(cx, leases, self.ia_ref, &unresolved.inquirable, may_assign) || is_adopted
    }

    /// Serves an IA that lists no valid lease: with its unlisted leases, else its previous lease, else a new one.
    /// Returns whether a claim to the previous lease is pending.
    fn fall_back(
        self,
        cx: &Context<'_, '_>,
        leases: &mut Leases,
        effects: &mut ReplyEffects,
        unclaimed: &[Prefix],
        answer: &mut IaAnswer,
    ) -> bool {
        let Self {
            ia,
            ia_ref,
            listed,
            known,
            policy,
        } = self;

        // A client that comes back from elsewhere uses none of these. If both partners gave it one, it would keep both.
        let is_returning = listed.iter().any(|prefix| cx.is_off_link(ia.kind, *prefix));
        for prefix in held(cx, known).filter(|prefix| !listed.contains(prefix)) {
            if extend_held(cx, leases, effects, ia_ref, prefix, answer) && is_returning {
                break;
            }
        }

        let may_regain = policy.when_unknown == WhenUnknown::Create && unclaimed.is_empty();
        if !answer.has_live()
            && may_regain
            && let Some(prefix) = previous::find(cx, leases, ia, known)
            && previous::regain(cx, leases, effects, ia, prefix, answer)
        {
            return true;
        }

        if !answer.has_live() {
            match policy.when_unknown {
                WhenUnknown::Create => {
                    create_binding(cx, leases, effects, ia, known, unclaimed, answer)
                }
                // The withdrawn lease is a sufficient response.
                WhenUnknown::NoBinding | WhenUnknown::Omit if !answer.entries.is_empty() => {}
                WhenUnknown::NoBinding => answer.status = Some(Status::NO_BINDING),
                WhenUnknown::Omit => answer.outcome = IaOutcome::Omitted(Discard::NothingToSay),
            }
        }
        false
    }
}

/// Withdraws the listed leases that are certainly unassigned, if the policy calls for that.
fn withdraw_unclaimed(answer: &mut IaAnswer, unclaimed: &[Prefix], not_found: NotFound) {
    for &prefix in unclaimed {
        // An unknown address is not withdrawn (SV-344) unless the client attributes it to this server or gets a
        // replacement. In the latter case it would use both, and the old address will eventually be reassigned.
        let is_withdrawn = match not_found {
            NotFound::Withdraw => true,
            NotFound::Skip => answer.has_extended(),
            NotFound::Defer => false,
        };
        if answer.outcome == IaOutcome::Listed
            && is_withdrawn
            && !answer.entries.iter().any(|entry| entry.prefix == prefix)
        {
            answer.withdraw(prefix);
        }
    }
}

/// Moves a client out of a pool that is being emptied, or whose classes it has left (SV-157), for example from
/// quarantine into service.
///
/// The client gets a lease from an open pool, reusing any that it already has. Its old lease is deprecated in the first
/// case, and gets zero lifetimes in the second. It is not ended here, because the Reply may be lost; the next renewal
/// shows which one is in use (R9).
///
/// Returns `None` if the client need not move or no replacement is available. It then keeps its lease until the next
/// renewal, because a move must not leave it without one.
fn move_between_pools(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
    ia: &Ia<'_>,
    known: &[KnownLease],
    listed: &Prefixes,
) -> Option<IaAnswer> {
    // The pool may have moved to another logical server of this frontend, while the client still addresses the old one.
    let is_in_use = |lease: &KnownLease| {
        let is_listed = lease.state == LeaseState::Active && listed.contains(&lease.prefix);
        is_held(cx, lease)
            || is_listed
                && cx.answers_for_listed(lease)
                && !cx.is_off_link(lease.kind, lease.prefix)
    };
    let is_disallowed = |lease: &&KnownLease| {
        let must_move = cx.is_excluded_from(lease.pool)
            || renumbering::is_due(cx, leases, lease)
            || renumbering::is_replaced(cx, lease, known, listed);
        must_move
            && is_in_use(lease)
            && leases.own_network().pool_contains(lease.pool, lease.prefix)
    };

    let old = known.iter().find(is_disallowed)?.prefix;
    let disallowed: Prefixes = known
        .iter()
        .filter(is_disallowed)
        .map(|lease| lease.prefix)
        .collect();

    let ia_ref = cx.ia_ref(ia);
    let mut answer = IaAnswer::new(ia);
    for prefix in held(cx, known).filter(|prefix| !disallowed.contains(prefix)) {
        if !leases.table().is_orphaned(prefix) {
            extend_held(cx, leases, effects, ia_ref, prefix, &mut answer);
        }
    }

    if !answer.has_extended() {
        let hints = Hints::replacing(cx, ia, old);
        let extra = cx.extra();
        let wanted = hints.to_request(cx, extra.as_ref(), disallowed.len());
        let terms = create(cx, leases, effects, ia, &wanted).ok()?;
        answer.entries.push(extended(terms));
    } else if !cx.was_held
        && answer
            .entries
            .iter()
            .any(|entry| entry.extended && listed.contains(&entry.prefix))
    {
        leases.release_unused(cx.now, ia_ref, listed);
    }

    for lease in known {
        if !disallowed.contains(&lease.prefix) || !listed.contains(&lease.prefix) {
            continue;
        }

        if cx.is_excluded_from(lease.pool) {
            answer.withdraw(lease.prefix);
        } else if let Some(remaining) = leases.remaining(cx.now, ia_ref, lease.prefix) {
            answer.entries.push(orphaned(remaining));
        }
    }

    Some(answer)
}

/// PD-14: an orphaned lease in the response, if no lease is extended.
fn find_orphaned(leases: &Leases, answer: &IaAnswer) -> Option<Prefix> {
    let is_orphaned = |entry: &&LeaseEntry| {
        entry.valid > Lifetime::ZERO && leases.table().is_orphaned(entry.prefix)
    };
    if answer.has_extended() {
        None
    } else {
        answer
            .entries
            .iter()
            .find(is_orphaned)
            .map(|entry| entry.prefix)
    }
}

/// PD-14: adds a replacement for an orphaned lease to the same IA, reusing any earlier replacement.
///
/// If one may be available soon, the IA is left unanswered so that the client retries. Sent the old lease's remaining
/// lifetime, it would not ask again before expiry.
fn replace(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
    ia: &Ia<'_>,
    known: &[KnownLease],
    old: Prefix,
    answer: &mut IaAnswer,
) {
    let mut orphans = 0;
    for prefix in held(cx, known) {
        if leases.table().is_orphaned(prefix) {
            orphans += 1;
        } else if !answer.entries.iter().any(|entry| entry.prefix == prefix) {
            extend_held(cx, leases, effects, cx.ia_ref(ia), prefix, answer);
        }
    }

    if answer.has_extended() {
        return;
    }

    let hints = Hints::replacing(cx, ia, old);
    let extra = cx.extra();
    let wanted = hints.to_request(cx, extra.as_ref(), orphans);
    match create(cx, leases, effects, ia, &wanted) {
        Ok(terms) => answer.entries.push(extended(terms)),
        Err(NoLease::Unavailable) => answer.outcome = IaOutcome::Unavailable,
        // The client keeps the old lease until it expires.
        Err(NoLease::Exhausted | NoLease::NoPool | NoLease::TooMany) => {}
    }
}

/// R11: reports a claim to another client's unconfirmed lease, so that no renewal confirms that lease.
fn dispute(cx: &Context<'_, '_>, leases: &mut Leases, ia: IaRef<'_>, prefix: Prefix) {
    if !leases.records().is_disputed_by(cx.duid, prefix) || !cx.try_claim(false) {
        return;
    }
    if leases.records().is_reserved(prefix) {
        leases.claim_fixed(cx.now, ia, prefix, None);
    } else {
        leases.adopt(cx.now, ia, prefix, cx.lifetimes, None);
    }
}

/// R7: sends inquiries about these leases. Returns whether any is pending.
fn inquire(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    ia: IaRef<'_>,
    inquirable: &[Prefix],
    may_assign: bool,
) -> bool {
    let mut is_pending = false;
    for prefix in inquirable {
        if !cx.try_claim(false) {
            break;
        }

        let pool = leases.own_network().pool_of(*prefix).map(|pool| pool.id);
        let open = pool.filter(|pool| may_assign && cx.pools.contains(*pool));
        let extra = cx.extra();
        let wanted = LeaseRequest {
            extra: extra.as_ref(),
            ias: &cx.message.ias,
            ..LeaseRequest::of(open.as_slice())
        };
        is_pending |= leases.inquire(cx.now, ia, *prefix, open.map(|_| &wanted));
    }
    is_pending
}

/// Creates a binding for an IA that has none. The `unclaimed` leases serve as hints.
fn create_binding(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
    ia: &Ia<'_>,
    known: &[KnownLease],
    unclaimed: &[Prefix],
    answer: &mut IaAnswer,
) {
    let hints = Hints::among(cx, leases, ia, unclaimed.iter().copied());
    let extra = cx.extra();
    let wanted = hints.to_request(cx, extra.as_ref(), count_unusable(cx, known));

    match create(cx, leases, effects, ia, &wanted) {
        Ok(terms) => answer.entries.push(extended(terms)),
        Err(refusal) => refuse(answer, refusal),
    }
}
