//! Assignment logic shared by Solicit, Request, Renew and Rebind (RFC 9915 §18.3.2, §18.3.9; RFC 8168 §3.2).
//!
//! Converts a client's hints into a request to [`Leases`], which chooses addresses and lifetimes, and converts
//! refusals into a status or silence. An IA gets at most one new lease (SV-212).

use super::context::Context;
use super::plan::{IaAnswer, IaOutcome, LeaseEntry, Status};
use crate::codec::{Discard, Ia, IaKind, MessageKind};
use crate::engine::exchange::message::{is_listed_in, length_hint, listed_prefixes};
use crate::engine::leases::{
    IaRef, KnownLease, LeaseRequest, LeaseTerms, Leases, LimitCorrection, NoLease, Owner,
    ReplyEffects,
};
use leasehold_proto::lease::{LeaseExtra, LeaseState};
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::{PoolId, Prefix};
use smallvec::SmallVec;

/// The usable hints of one IA.
#[derive(Debug)]
pub(crate) struct Hints {
    /// Candidate pools, in order of preference.
    pub(crate) pools: SmallVec<PoolId, 4>,
    /// The exact address or prefix requested from one of these pools (PD-05).
    pub(super) hint: Option<Prefix>,
    /// The client asked for a prefix length, and the pools are ordered by it (PD-04).
    pub(crate) by_length: bool,
}

impl Hints {
    /// Reads an IA's hints: the first address or prefix in this server's pools on the link, or else a length.
    pub(crate) fn of(cx: &Context<'_, '_>, leases: &Leases, ia: &Ia<'_>) -> Self {
        Self::among(cx, leases, ia, listed_prefixes(ia))
    }

    /// Like [`Hints::of`], but considers only the given prefixes.
    pub(super) fn among(
        cx: &Context<'_, '_>,
        leases: &Leases,
        ia: &Ia<'_>,
        mut listed: impl Iterator<Item = Prefix>,
    ) -> Self {
        let hinted = listed.find_map(|prefix| {
            let pool = leases.own_network().pool_of(prefix)?.id;
            cx.pools.contains(pool).then_some((prefix, pool))
        });

        let mut length = length_hint(ia);
        // A foreign prefix still shows which length the site needs.
        if length.is_none() && hinted.is_none() && ia.kind == IaKind::Pd {
            length = listed_prefixes(ia).next().map(|prefix| prefix.len_bits());
        }

        // If the hinted prefix is unavailable, the requested length takes priority over its pool (PD-05).
        let first = if length.is_some() {
            None
        } else {
            hinted.map(|(_, pool)| pool)
        };
        let pools = cx.pools.in_order(ia.kind, length, first);

        Self {
            pools,
            hint: hinted.map(|(prefix, _)| prefix),
            by_length: length.is_some(),
        }
    }

    /// Makes the allocator try the IA's previous lease first, if it is free in a range of this frontend.
    pub(super) fn preferring(mut self, leases: &Leases, previous: Option<Prefix>) -> Self {
        let is_assignable = |prefix: &Prefix| {
            leases.records().is_free(*prefix) && leases.owner_of(*prefix) == Owner::Me
        };
        self.hint = previous.filter(is_assignable).or(self.hint);
        self
    }

    /// Hints for replacing `old`, with the same prefix length if possible (PD-14).
    pub(super) fn replacing(cx: &Context<'_, '_>, ia: &Ia<'_>, old: Prefix) -> Self {
        let length = (ia.kind == IaKind::Pd).then_some(old.len_bits());
        let pools = cx.pools.in_order(ia.kind, length, None);
        Self {
            pools,
            hint: None,
            by_length: length.is_some(),
        }
    }

    /// Hints for a prefix of exactly this length.
    pub(super) fn with_length(
        length: u8,
        cx: &Context<'_, '_>,
        leases: &Leases,
        ia: &Ia<'_>,
    ) -> Self {
        let pools = cx.pools.of_length(length);
        let hint = listed_prefixes(ia).find(|prefix| {
            prefix.len_bits() == length
                && leases
                    .own_network()
                    .pool_of(*prefix)
                    .is_some_and(|pool| pools.contains(&pool.id))
        });
        Self {
            pools,
            hint,
            by_length: true,
        }
    }

    /// Builds the request to [`Leases`] for a lease that replaces `replaces` existing ones.
    pub(super) fn to_request<'w>(
        &'w self,
        cx: &'w Context<'_, '_>,
        extra: Option<&'w LeaseExtra>,
        replaces: usize,
    ) -> LeaseRequest<'w> {
        LeaseRequest {
            by_length: self.by_length,
            hint: self.hint,
            lifetimes: cx.lifetimes,
            extra,
            relay: cx.relay_address(),
            limit_correction: LimitCorrection {
                replaces: u32::try_from(replaces).unwrap_or(u32::MAX),
                unrecorded: 0,
            },
            may_wait: cx.may_wait,
            ias: &cx.message.ias,
            ..LeaseRequest::of(&self.pools)
        }
    }
}

/// All records of an IA's binding.
pub(crate) fn known_leases(leases: &Leases, ia: IaRef<'_>) -> SmallVec<KnownLease, 2> {
    let mut known = SmallVec::new();
    leases.records().leases_of(ia, &mut known);
    known
}

/// The binding's usable leases for which this server is responsible.
pub(crate) fn held<'k>(
    cx: &'k Context<'_, '_>,
    known: &'k [KnownLease],
) -> impl Iterator<Item = Prefix> + 'k {
    known.iter().filter(|k| is_held(cx, k)).map(|k| k.prefix)
}

/// Whether the client holds this lease and may use it here: it is not off-link (SV-311, SV-332), reserved (R10) or
/// unconfirmed (R11).
pub(crate) fn is_held(cx: &Context<'_, '_>, lease: &KnownLease) -> bool {
    lease.state == LeaseState::Active && cx.answers_for(lease) && is_usable(cx, lease)
}

fn is_usable(cx: &Context<'_, '_>, lease: &KnownLease) -> bool {
    !cx.is_off_link(lease.kind, lease.prefix)
        && !lease.is_reserved
        && lease.confirmation.is_confirmed()
}

/// Counts the binding's Active leases that cannot be used here. New leases replace them.
pub(super) fn count_unusable(cx: &Context<'_, '_>, known: &[KnownLease]) -> usize {
    known
        .iter()
        .filter(|lease| lease.state == LeaseState::Active && !is_usable(cx, lease))
        .count()
}

/// The entry for a newly assigned or extended lease.
pub(crate) fn extended(terms: LeaseTerms) -> LeaseEntry {
    let LeaseTerms {
        prefix,
        preferred,
        valid,
        timers,
    } = terms;
    LeaseEntry {
        prefix,
        preferred,
        valid,
        extended: true,
        orphaned: false,
        timers,
    }
}

/// The entry for an unextended lease, with its remaining lifetimes (SV-210).
pub(super) fn unextended(terms: LeaseTerms) -> LeaseEntry {
    LeaseEntry {
        extended: false,
        ..extended(terms)
    }
}

/// The entry for a lease whose pool was removed or is being emptied: not extended, with a preferred lifetime of zero (PD-14).
pub(super) fn orphaned(terms: LeaseTerms) -> LeaseEntry {
    LeaseEntry {
        preferred: Lifetime::ZERO,
        orphaned: true,
        ..unextended(terms)
    }
}

/// The entry for a lease that cannot be extended now; `None` if no time remains.
pub(super) fn remaining_entry(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: IaRef<'_>,
    prefix: Prefix,
) -> Option<LeaseEntry> {
    let remaining = leases.remaining(cx.now, ia, prefix)?;
    Some(if leases.table().is_orphaned(prefix) {
        orphaned(remaining)
    } else {
        unextended(remaining)
    })
}

/// Extends a held lease and lists it. If nothing more may be promised, lists its remaining lifetimes. Returns whether
/// the lease is listed.
pub(super) fn extend_held(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
    ia: IaRef<'_>,
    prefix: Prefix,
    answer: &mut IaAnswer,
) -> bool {
    let extra = cx.extra_for_extension(leases, prefix);

    // A Request may follow a Release that only the partner received, so its result must be reported to the store
    // (R2).
    let may_be_cached = cx.topology.has_caches
        && matches!(cx.message.kind, MessageKind::Renew | MessageKind::Rebind)
        // A rebinding client may be returning from another link, to which its DNS name has moved.
        && !(cx.message.kind == MessageKind::Rebind && super::names::updates_enabled(cx))
        && is_listed_in(cx.message, prefix);
    let cached = if may_be_cached {
        leases.cached(cx.now, ia, prefix, cx.lifetimes, extra.as_ref())
    } else {
        None
    };

    let terms = cached.or_else(|| leases.extend(cx.now, ia, prefix, cx.lifetimes, extra, effects));
    let entry = match terms {
        Some(terms) => Some(extended(terms)),
        None => remaining_entry(cx, leases, ia, prefix),
    };

    if let Some(entry) = entry {
        answer.entries.push(entry);
    }
    entry.is_some()
}

/// Assigns a new lease from the client's pools, unless that is deferred to the partner.
#[inline]
pub(super) fn create(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
    ia: &Ia<'_>,
    wanted: &LeaseRequest<'_>,
) -> Result<LeaseTerms, NoLease> {
    if refer(cx, leases, ia, wanted) {
        return Err(NoLease::Unavailable);
    }

    search_once(cx, ia, wanted, || {
        leases.create(cx.now, cx.ia_ref(ia), wanted, effects)
    })
}

/// Makes the message wait if the partner has yet to choose this new lease. Returns whether it does.
#[inline]
pub(super) fn refer(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    ia: &Ia<'_>,
    wanted: &LeaseRequest<'_>,
) -> bool {
    if cx.partner_assigns
        && let Some(partner) = cx.relationship.partner_of(leases.session().frontend())
        && leases.refer(cx.now, partner, cx.ia_ref(ia), wanted)
    {
        cx.is_referred.set(true);
        return true;
    }
    false
}

/// Searches the client's pools, unless an earlier IA of the same kind was refused. The result would be the same, but a
/// link may have hundreds of pools, and checking the client's limit reads all the IAs of its message.
pub(super) fn search_once(
    cx: &Context<'_, '_>,
    ia: &Ia<'_>,
    wanted: &LeaseRequest<'_>,
    search: impl FnOnce() -> Result<LeaseTerms, NoLease>,
) -> Result<LeaseTerms, NoLease> {
    let cached = &cx.refusals[usize::from(ia.kind == IaKind::Pd)];
    match cached.get() {
        // A replacement is allowed at the limit.
        Some(NoLease::TooMany) if wanted.limit_correction.replaces > 0 => {}
        Some(refusal) => return Err(refusal),
        None => {}
    }

    search().inspect_err(|refusal| cached.set(Some(*refusal)))
}

/// R7: requests adoption of these leases. Returns whether any request is pending.
pub(super) fn adopt(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    ia: IaRef<'_>,
    adoptable: &[Prefix],
) -> bool {
    let mut is_pending = false;
    for prefix in adoptable {
        is_pending |= cx.try_claim(leases.records().has_record_of(ia, *prefix))
            && leases.adopt(cx.now, ia, *prefix, cx.lifetimes, cx.extra());
    }
    is_pending
}

/// Converts a refusal into a status or silence. Exhaustion is reported to the client only once the store has
/// confirmed it, because the partner's ranges may have free addresses.
pub(super) fn refuse(answer: &mut IaAnswer, refusal: NoLease) {
    answer.refusal = Some(refusal);
    match refusal {
        NoLease::Exhausted | NoLease::NoPool | NoLease::TooMany => {
            answer.status = Some(Status::none_available(answer.kind));
        }
        NoLease::Unavailable => answer.outcome = IaOutcome::Unavailable,
    }
}

/// Makes the message wait for the decision on a claim of this IA (R7).
pub(super) fn await_decision(mut answer: IaAnswer) -> IaAnswer {
    answer.outcome = IaOutcome::AwaitingDecision;
    answer
}

/// Omits an IA from the response, because only another server could know about its leases.
pub(super) fn omit(mut answer: IaAnswer, reason: Discard) -> IaAnswer {
    answer.outcome = IaOutcome::Omitted(reason);
    answer
}
