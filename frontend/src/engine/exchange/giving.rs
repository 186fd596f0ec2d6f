//! Giving leases to an IA: what Solicit, Request, Renew and Rebind have in common.
//!
//! Owns two translations: a client's hints become a hint and an order of pools for [`Leases`], and a refusal by
//! [`Leases`] becomes a status or silence. Does not choose addresses and lifetimes: [`Leases`] does. An IA gets at most
//! one new lease (SV-212). Source: RFC 9915 §18.3.2, §18.3.9; RFC 8168 §3.2.

use super::context::{Context, length_hint, names};
use super::plan::{AnswerLine, IaAnswer, IaOutcome, Status};
use crate::codec::{Discard, Ia, IaKind, MessageKind};
use crate::engine::leases::{Given, IaRef, KnownLease, Leases, LimitCorrection, NoLease, Wanted};
use leasehold_proto::lease::{LeaseExtra, LeaseState};
use leasehold_proto::time::Lifetime;
use leasehold_proto::words::{PoolId, Prefix};
use smallvec::SmallVec;

/// What a client wishes for one IA, as far as the server can follow it.
#[derive(Debug)]
pub(super) struct Wishes {
    /// Pools for this IA, in the order in which to try them.
    pub(super) pools: SmallVec<[PoolId; 4]>,
    /// The lease that the client would like to have, exactly this one, from one of these pools (PD-05).
    pub(super) hint: Option<Prefix>,
    /// The client asked for a prefix length, and the pools are ordered by it (PD-04).
    pub(super) by_length: bool,
}

impl Wishes {
    /// Reads the hints of an IA: the first address or prefix that is one of this server's on this link, else a length.
    pub(super) fn of(cx: &Context<'_, '_>, leases: &Leases, ia: &Ia<'_>) -> Self {
        Self::among(cx, leases, ia, names(ia))
    }

    /// As [`Wishes::of`], but considers only these prefixes as hints.
    pub(super) fn among(
        cx: &Context<'_, '_>,
        leases: &Leases,
        ia: &Ia<'_>,
        mut named: impl Iterator<Item = Prefix>,
    ) -> Self {
        let hinted = named.find_map(|prefix| {
            let pool = leases.pool_of(prefix)?.id;
            cx.pools.contains(pool).then_some((prefix, pool))
        });
        // A prefix from elsewhere shows at least what length the site needs.
        let of_named = || names(ia).next().map(|prefix| prefix.len_bits());
        let length =
            length_hint(ia).or_else(|| of_named().filter(|_| hinted.is_none() && ia.kind == IaKind::Pd));
        // If the hinted prefix cannot be had, the requested length counts more than the pool of the hint (PD-05).
        let first = hinted.map(|(_, pool)| pool).filter(|_| length.is_none());
        let pools = cx.pools.in_order(ia.kind, length, first);
        Self { pools, hint: hinted.map(|(prefix, _)| prefix), by_length: length.is_some() }
    }

    /// Wishes for a lease that replaces `old`. If `old` is a prefix, the new one has the same length where possible
    /// (PD-14).
    pub(super) fn instead_of(cx: &Context<'_, '_>, ia: &Ia<'_>, old: Prefix) -> Self {
        let length = (ia.kind == IaKind::Pd).then_some(old.len_bits());
        let pools = cx.pools.in_order(ia.kind, length, None);
        Self { pools, hint: None, by_length: length.is_some() }
    }

    /// Wishes for a prefix of exactly this length.
    pub(super) fn exactly(length: u8, cx: &Context<'_, '_>, leases: &Leases, ia: &Ia<'_>) -> Self {
        let pools = cx.pools.of_length(length);
        let hint = names(ia).find(|prefix| {
            prefix.len_bits() == length
                && leases.pool_of(*prefix).is_some_and(|pool| pools.contains(&pool.id))
        });
        Self { pools, hint, by_length: true }
    }

    /// The complete request to [`Leases`]. `replaces`: how many leases of the client the new one replaces.
    pub(super) fn wanted<'w>(
        &'w self,
        cx: &'w Context<'_, '_>,
        extra: Option<&'w LeaseExtra>,
        replaces: usize,
    ) -> Wanted<'w> {
        Wanted {
            by_length: self.by_length,
            hint: self.hint,
            lifetimes: cx.lifetimes,
            extra,
            relay: cx.relay_address(),
            limit_correction: LimitCorrection {
                replaces: u32::try_from(replaces).unwrap_or(u32::MAX),
                besides: 0,
            },
            may_wait: cx.may_wait,
            ias: &cx.message.ias,
            ..Wanted::of(&self.pools)
        }
    }
}

/// All records of an IA's binding.
pub(super) fn known_leases(leases: &Leases, ia: IaRef<'_>) -> SmallVec<[KnownLease; 2]> {
    let mut known = SmallVec::new();
    leases.leases_of(ia, &mut known);
    known
}

/// The leases of a binding that its client holds and for which this server answers.
pub(super) fn held<'k>(
    cx: &'k Context<'_, '_>,
    known: &'k [KnownLease],
) -> impl Iterator<Item = Prefix> + 'k {
    known.iter().filter(|k| is_held(cx, k)).map(|k| k.prefix)
}

/// Whether the client holds this lease and may use it here. It may not if the address has become wrong for the link
/// (SV-311, SV-332), or was reserved (R10).
pub(super) fn is_held(cx: &Context<'_, '_>, lease: &KnownLease) -> bool {
    lease.state == LeaseState::Active
        && cx.answers_for(lease)
        && !cx.is_off_link(lease.prefix)
        && !lease.is_reserved
}

/// How many leases of a binding the client holds on record but cannot use here. New leases replace them.
pub(super) fn gone(cx: &Context<'_, '_>, known: &[KnownLease]) -> usize {
    let is_gone = |lease: &&KnownLease| {
        lease.state == LeaseState::Active && (cx.is_off_link(lease.prefix) || lease.is_reserved)
    };
    known.iter().filter(is_gone).count()
}

/// The line for a lease that was given or extended now.
pub(super) fn extended(given: Given) -> AnswerLine {
    let Given { prefix, preferred, valid, timers } = given;
    AnswerLine { prefix, preferred, valid, extended: true, runs_out: false, timers }
}

/// The line for a lease that is not extended, with its remaining lifetimes (SV-210).
pub(super) fn left(given: Given) -> AnswerLine {
    AnswerLine { extended: false, ..extended(given) }
}

/// The line for a lease whose pool was removed. It runs out: its preferred lifetime is zero, and it is not extended
/// (PD-14).
pub(super) fn running_out(given: Given) -> AnswerLine {
    AnswerLine { preferred: Lifetime::ZERO, runs_out: true, ..left(given) }
}

/// The line for a held lease that cannot be extended now, with its remaining lifetimes; `None` if no time remains.
pub(super) fn rest_of(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: IaRef<'_>,
    prefix: Prefix,
) -> Option<AnswerLine> {
    let rest = leases.remaining(cx.now, ia, prefix)?;
    Some(if leases.runs_out(prefix) { running_out(rest) } else { left(rest) })
}

/// Extends a held lease and lists it. If nothing more may be promised, lists its remaining lifetimes. Returns whether
/// the lease is listed.
pub(super) fn extend_held(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    ia: IaRef<'_>,
    prefix: Prefix,
    answer: &mut IaAnswer,
) -> bool {
    let extra = super::names::kept(cx, leases, (ia, prefix), cx.extra_of_held(leases, prefix));
    // A Request may follow a Release that only the partner has heard. The store must learn of its answer (R2).
    let may_be_cached = cx.topology.has_caches
        && matches!(cx.message.kind, MessageKind::Renew | MessageKind::Rebind)
        // A client that rebinds may be back from another link, to which its name has gone.
        && !(cx.message.kind == MessageKind::Rebind && super::names::is_updated(cx))
        && cx.message.ias.iter().flat_map(names).any(|named| named == prefix);
    let cached =
        may_be_cached.then(|| leases.cached(cx.now, ia, prefix, cx.lifetimes, extra.as_ref())).flatten();
    let line = match cached.or_else(|| leases.extend(cx.now, ia, prefix, cx.lifetimes, extra)) {
        Some(given) => Some(extended(given)),
        None => rest_of(cx, leases, ia, prefix),
    };
    if let Some(line) = line {
        answer.lines.push(line);
    }
    line.is_some()
}

/// Searches all pools that are open to a client for a new lease, but only once for each kind of IA. If one IA found
/// nothing, another IA of the same message would find nothing either, and a link may have hundreds of pools.
pub(super) fn look_once(
    cx: &Context<'_, '_>,
    ia: &Ia<'_>,
    look: impl FnOnce() -> Result<Given, NoLease>,
) -> Result<Given, NoLease> {
    let nothing_left = &cx.nothing_left[usize::from(ia.kind == IaKind::Pd)];
    if let Some(refusal) = nothing_left.get() {
        return Err(refusal);
    }
    let found = look();
    // The limit on leases is checked for each IA anew, since one IA may replace an old lease and another may not.
    nothing_left.set(found.as_ref().err().copied().filter(|refusal| *refusal != NoLease::TooMany));
    found
}

/// R7: asks the store to adopt these leases. Returns whether an answer is to be expected for any of them.
pub(super) fn adopt(cx: &Context<'_, '_>, leases: &mut Leases, ia: IaRef<'_>, adoptable: &[Prefix]) -> bool {
    let mut is_pending = false;
    for prefix in adoptable {
        is_pending |= cx.may_ask(leases.has_ended(ia, *prefix))
            && leases.adopt(cx.now, ia, *prefix, cx.lifetimes, cx.extra());
    }
    is_pending
}

/// Turns "no lease" into a status for the client, or into silence. The client is told that a pool is used up only
/// after the store has said so, because the partner's ranges may have free addresses.
pub(super) fn refuse(answer: &mut IaAnswer, refusal: NoLease) {
    answer.refusal = Some(refusal);
    match refusal {
        NoLease::Dry | NoLease::NoPool | NoLease::TooMany => {
            answer.status = Some(Status::none_available(answer.kind));
        }
        NoLease::NotNow => answer.outcome = IaOutcome::NotNow,
    }
}

/// Leaves an IA out of the answer, because only another server could know about its leases.
pub(super) fn leave_alone(mut answer: IaAnswer, reason: Discard) -> IaAnswer {
    answer.outcome = IaOutcome::LeftAlone(reason);
    answer
}
