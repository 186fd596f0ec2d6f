//! Renew, and the treatment of one IA that Renew and Rebind share.
//!
//! What the client lists decides ([`ListedLease`]): its own leases are extended (R5), others are withdrawn or left
//! alone, or the message waits until it is known whose they are (R7). Leases of the binding that the client does not
//! list are released (R9). A lease whose pool was removed runs out beside its successor (PD-14). If a client names a
//! prefix and also asks for a length, the length is ignored: the prefix is extended, since another one would renumber a
//! working site (PD-06, RFC 8168 §3.5). Source: RFC 9915 §18.3.4.

use super::context::{Context, Prefixes, all_named};
use super::fixed::{self, Giving};
use super::giving::{
    Wishes, adopt, extend_held, extended, gone, held, is_held, known_leases, leave_alone, look_once, refuse,
};
use super::listed::{ListedLease, extend_recorded, judge};
use super::plan::{AnswerLine, IaAnswer, IaOutcome, Plan, Status};
use super::second_best::leave_first_copy;
use crate::codec::{Discard, Ia};
use crate::engine::leases::{IaRef, KnownLease, Leases, NoLease, Wanted};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::Lifetime;
use leasehold_proto::words::Prefix;

/// Plans the answer to a Renew. New bindings may be made (SV-334, SV-335).
pub(super) fn answer(cx: &Context<'_, '_>, leases: &mut Leases) -> Result<Plan, Discard> {
    let policy = RenewPolicy { when_unknown: WhenUnknown::Create, not_found: NotFound::Withdrawn };
    let mut plan = extend_all(cx, leases, policy)?;
    // If one IA is left to the partner, all are. After any Reply the client would not send this Renew again.
    if plan.ias.iter().any(|ia| ia.outcome == IaOutcome::LeftAlone(Discard::NotOurs)) {
        return Err(Discard::NotOurs);
    }
    plan.settle()?;
    Ok(plan)
}

/// Goes through all IAs of a Renew or Rebind. The caller still has to settle the plan.
///
/// Errors: an answer about a lease in one of the IAs is still to come. The whole message waits for it, because many
/// clients take an IA that is missing from a Reply for refused.
pub(super) fn extend_all(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    policy: RenewPolicy,
) -> Result<Plan, Discard> {
    let mut plan = Plan::reply();
    plan.ias.extend(cx.message.ias.iter().map(|ia| extend_ia(cx, leases, ia, policy)));
    plan.wait_for_store()?;
    // Dhcpcd takes the first Reply, and forgets any IA that is missing from it.
    if plan.ias.iter().any(|ia| ia.outcome == IaOutcome::LeftAlone(Discard::UnrecordedLease)) {
        leave_first_copy(cx)?;
    }
    plan.withdraw_what_ends();
    Ok(plan)
}

/// What differs between a Renew and a Rebind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RenewPolicy {
    pub(super) when_unknown: WhenUnknown,
    pub(super) not_found: NotFound,
}

/// What becomes of a lease that fits the link but that this service certainly did not give.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NotFound {
    /// The client says that this server gave it, so it is told to stop using it.
    Withdrawn,
    /// The answer does not mention it, and the client may get another lease beside it.
    PassedOver,
    /// The answer does not mention it. If the lease is in none of our pools, it is another server's, and that server
    /// answers the client.
    LeftToOthers,
}

/// What to do for an IA without a binding that lists no doubtful lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WhenUnknown {
    /// Make a binding.
    Create,
    /// Say NoBinding.
    NoBinding,
    /// Leave the IA out of the answer.
    Silence,
}

/// Extends, withdraws and gives leases of one IA.
fn extend_ia(cx: &Context<'_, '_>, leases: &mut Leases, ia: &Ia<'_>, policy: RenewPolicy) -> IaAnswer {
    if let Some(answer) = fixed::answer(cx, leases, ia, Giving::Promise) {
        return answer;
    }
    let ia_ref = cx.ia_ref(ia);
    let listed = all_named(ia);
    let known = known_leases(leases, ia_ref);
    if let Some(answer) = moved(cx, leases, ia, (&known, &listed)) {
        return answer;
    }
    let mut answer = IaAnswer::to(ia);
    let mut unclaimed = Prefixes::new();
    let mut adoptable = Prefixes::new();
    let mut inquirable = Prefixes::new();
    let mut doubt = None;
    for prefix in &listed {
        let mut judged = judge(cx, leases, ia, &known, *prefix);
        if judged == ListedLease::Recorded {
            judged = extend_recorded(cx, leases, ia_ref, &known, *prefix, &mut answer);
        }
        match judged {
            ListedLease::Recorded | ListedLease::OfAnotherIa | ListedLease::PassedOver => {}
            ListedLease::NotTheirs => answer.withdraw(*prefix),
            ListedLease::Unclaimed => unclaimed.push(*prefix),
            ListedLease::Doubtful(reason) => doubt = Some(reason),
            ListedLease::InNoPool => match policy.not_found {
                NotFound::Withdrawn => answer.withdraw(*prefix),
                NotFound::PassedOver => {}
                NotFound::LeftToOthers => doubt = Some(Discard::AnothersLease),
            },
            ListedLease::Inquirable => {
                doubt = Some(Discard::UnrecordedLease);
                inquirable.push(*prefix);
            }
            ListedLease::Adoptable => {
                doubt = Some(Discard::UnrecordedLease);
                adoptable.push(*prefix);
            }
        }
    }
    if answer.has_extended() {
        // The client also lists a lease without a record. Ask whether somebody has promised it to the client;
        // otherwise the address may go to another client next.
        if policy.not_found != NotFound::LeftToOthers && inquire(cx, leases, ia_ref, &inquirable, false) {
            return leave_alone(answer, Discard::AdoptionPending);
        }
        // The client has shown which of its leases it uses (R9), so the others are released. A message that was parked
        // does not count: the client may have got another lease since, and its next Renew will list it.
        if !cx.was_parked {
            leases.release_unused(cx.now, ia_ref, &listed);
        }
    } else if !answer.has_live() {
        if let Some(reason) = doubt {
            let is_adopted = adopt(cx, leases, ia_ref, &adoptable);
            // An IA that has a lease on record gets no new one.
            let may_give = policy.when_unknown == WhenUnknown::Create && held(cx, &known).next().is_none();
            let is_pending = inquire(cx, leases, ia_ref, &inquirable, may_give) || is_adopted;
            return leave_alone(answer, if is_pending { Discard::AdoptionPending } else { reason });
        }
        for prefix in held(cx, &known).filter(|prefix| !listed.contains(prefix)) {
            extend_held(cx, leases, ia_ref, prefix, &mut answer);
        }
        if !answer.has_live() {
            make_binding(cx, leases, ia, (&known, &unclaimed), policy.when_unknown, &mut answer);
        }
    }
    if let Some(old) = ending(leases, &answer) {
        replace(cx, leases, ia, &known, old, &mut answer);
        if answer.outcome == IaOutcome::NotNow {
            return answer;
        }
    }
    for prefix in unclaimed {
        // An address that is not found is not withdrawn for that reason alone (SV-344), except if the client says that
        // this server gave it. But if the client got another lease in its place, it would use both, and the old
        // address will go to another client some day.
        let is_withdrawn = match policy.not_found {
            NotFound::Withdrawn => true,
            NotFound::PassedOver => answer.has_extended(),
            NotFound::LeftToOthers => false,
        };
        if answer.outcome == IaOutcome::Listed
            && is_withdrawn
            && !answer.lines.iter().any(|line| line.prefix == prefix)
        {
            answer.withdraw(prefix);
        }
    }
    answer
}

/// The answer to a client that renews or rebinds a lease from a pool for classes that it has left (SV-157). For
/// example, a host goes from quarantine into service. Classes follow from what a message and its relays say and from
/// the configuration, so a client leaves a class when it says something else, or when the configuration changes.
///
/// The client gets a lease from a pool that is open to it, and its old one with lifetimes 0. If it was given such a
/// lease before, it gets the same one again.
///
/// `None` if the client has left no class, or if no other lease is to be had now. Then it keeps what it has until the
/// next renewal: a change of class must not leave a client without a lease.
///
/// The old lease is not ended here, because the client may never get this answer. Its next renewal says what it uses
/// (R9).
fn moved(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    ia: &Ia<'_>,
    (known, listed): (&[KnownLease], &Prefixes),
) -> Option<IaAnswer> {
    // The pool may have moved to another logical server of this frontend, while the client still addresses the old one.
    let is_its = |lease: &KnownLease| {
        let is_listed = lease.state == LeaseState::Active && listed.contains(&lease.prefix);
        is_held(cx, lease) || is_listed && cx.answers_for_named(lease) && !cx.is_off_link(lease.prefix)
    };
    let has_left = |lease: &&KnownLease| {
        cx.is_shut_out_of(lease.pool) && is_its(lease) && leases.offers(lease.pool, lease.prefix)
    };
    let old = known.iter().find(has_left)?.prefix;
    let left: Prefixes = known.iter().filter(has_left).map(|lease| lease.prefix).collect();
    let ia_ref = cx.ia_ref(ia);
    let mut answer = IaAnswer::to(ia);
    for prefix in held(cx, known).filter(|prefix| !left.contains(prefix)) {
        if !leases.runs_out(prefix) {
            extend_held(cx, leases, ia_ref, prefix, &mut answer);
        }
    }
    if !answer.has_extended() {
        let wishes = Wishes::instead_of(cx, ia, old);
        let extra = cx.extra();
        let wanted = wishes.wanted(cx, extra.as_ref(), left.len());
        let given = look_once(cx, ia, || leases.create(cx.now, ia_ref, &wanted)).ok()?;
        answer.lines.push(extended(given));
    } else if !cx.was_parked && answer.lines.iter().any(|line| line.extended && listed.contains(&line.prefix))
    {
        leases.release_unused(cx.now, ia_ref, listed);
    }
    left.into_iter().filter(|prefix| listed.contains(prefix)).for_each(|prefix| answer.withdraw(prefix));
    Some(answer)
}

/// PD-14: a listed lease that runs out, if the answer extends none.
fn ending(leases: &Leases, answer: &IaAnswer) -> Option<Prefix> {
    let is_ending = |line: &&AnswerLine| line.valid > Lifetime::ZERO && leases.runs_out(line.prefix);
    if answer.has_extended() { None } else { answer.lines.iter().find(is_ending).map(|line| line.prefix) }
}

/// PD-14: gives the client of a lease that runs out another one in the same IA. If it was given another before, it is
/// told of that one again. If there is none now but may be soon, the IA gets no answer, so that the client asks again.
/// If it were told the remaining lifetime of the old lease, it would not ask before that has ended.
fn replace(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    ia: &Ia<'_>,
    known: &[KnownLease],
    old: Prefix,
    answer: &mut IaAnswer,
) {
    let mut ends = 0;
    for prefix in held(cx, known) {
        if leases.runs_out(prefix) {
            ends += 1;
        } else if !answer.lines.iter().any(|line| line.prefix == prefix) {
            extend_held(cx, leases, cx.ia_ref(ia), prefix, answer);
        }
    }
    if answer.has_extended() {
        return;
    }
    let wishes = Wishes::instead_of(cx, ia, old);
    let extra = cx.extra();
    let wanted = wishes.wanted(cx, extra.as_ref(), ends);
    match look_once(cx, ia, || leases.create(cx.now, cx.ia_ref(ia), &wanted)) {
        Ok(given) => answer.lines.push(extended(given)),
        Err(NoLease::NotNow) => answer.outcome = IaOutcome::NotNow,
        // The client goes on using the old lease until it ends.
        Err(NoLease::Dry | NoLease::NoPool | NoLease::TooMany) => {}
    }
}

/// R7: asks those who can have promised these leases. Returns whether an answer is to be expected for any of them.
fn inquire(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    ia: IaRef<'_>,
    inquirable: &[Prefix],
    may_give: bool,
) -> bool {
    let mut is_pending = false;
    for prefix in inquirable {
        if !cx.may_ask(false) {
            break;
        }
        let pool = leases.pool_of(*prefix).map(|pool| pool.id);
        let open = pool.filter(|pool| may_give && cx.pools.contains(*pool));
        let extra = cx.extra();
        let wanted = Wanted { extra: extra.as_ref(), ias: &cx.message.ias, ..Wanted::of(open.as_slice()) };
        is_pending |= leases.inquire(cx.now, ia, *prefix, open.map(|_| &wanted));
    }
    is_pending
}

/// Makes a binding for an IA that has none, if that is allowed.
fn make_binding(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    ia: &Ia<'_>,
    (known, unclaimed): (&[KnownLease], &[Prefix]),
    when_unknown: WhenUnknown,
    answer: &mut IaAnswer,
) {
    match when_unknown {
        WhenUnknown::Create => {
            let wishes = Wishes::among(cx, leases, ia, unclaimed.iter().copied());
            let extra = cx.extra();
            let wanted = wishes.wanted(cx, extra.as_ref(), gone(cx, known));
            match look_once(cx, ia, || leases.create(cx.now, cx.ia_ref(ia), &wanted)) {
                Ok(given) => answer.lines.push(extended(given)),
                Err(refusal) => refuse(answer, refusal),
            }
        }
        // The lease that is withdrawn is answer enough.
        WhenUnknown::NoBinding | WhenUnknown::Silence if !answer.lines.is_empty() => {}
        WhenUnknown::NoBinding => answer.status = Some(Status::NO_BINDING),
        WhenUnknown::Silence => answer.outcome = IaOutcome::LeftAlone(Discard::NothingToSay),
    }
}
