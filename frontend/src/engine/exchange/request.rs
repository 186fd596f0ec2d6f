//! Request (and a Solicit with Rapid Commit): leases are given and recorded before the client is told.
//!
//! Each IA gets what it held, or one new lease; [`Holdings`] sorts what it held. Only here is an address refused for
//! the link (SV-311); an IA_PD never gets NotOnLink. If a requested lease is somebody else's, the client gets another
//! one (SV-315). Source: RFC 9915 §18.3.2; RFC 8168 §3.2.

use super::context::{Context, Prefixes, length_hint, names};
use super::fixed::{self, Giving};
use super::giving::{
    Wishes, adopt, extend_held, extended, gone, is_held, known_leases, leave_alone, look_once, refuse,
    rest_of,
};
use super::plan::{AnswerLine, IaAnswer, Plan, Status};
use super::second_best::leave_first_copy;
use crate::codec::{Discard, Ia, IaKind, MessageKind};
use crate::engine::leases::{Given, KnownLease, Leases, NoLease};
use leasehold_proto::words::Prefix;
use smallvec::SmallVec;
use std::ops::RangeInclusive;

/// Plans the answer to a Request. Each IA is answered independently of the others (PD-12).
pub(super) fn answer(cx: &Context<'_, '_>, leases: &mut Leases) -> Result<Plan, Discard> {
    let mut plan = Plan::reply();
    // In a Solicit the address is only a hint. After NotOnLink, dhcpcd would repeat its Solicit for ever.
    let is_asked = cx.message.kind == MessageKind::Request;
    let is_off_link = |ia: &Ia<'_>| is_asked && names(ia).any(|prefix| cx.is_off_link(prefix));
    if cx.leaves_first_copy && cx.message.ias.iter().any(is_off_link) {
        leave_first_copy(cx)?;
    }
    for ia in &cx.message.ias {
        plan.ias.push(if is_off_link(ia) {
            IaAnswer::with_status(ia, Status::NOT_ON_LINK)
        } else {
            fixed::answer(cx, leases, ia, Giving::Promise).unwrap_or_else(|| assign(cx, leases, ia))
        });
    }
    plan.wait_for_store()?;
    plan.settle()?;
    Ok(plan)
}

/// Gives leases to an IA and records them. Leases that the IA holds are extended (SV-314); an IA without any gets a
/// new one (SV-315).
fn assign(cx: &Context<'_, '_>, leases: &mut Leases, ia: &Ia<'_>) -> IaAnswer {
    let mut answer = IaAnswer::to(ia);
    let ia_ref = cx.ia_ref(ia);
    let holdings = Holdings::of(cx, leases, ia);
    for wished in &holdings.wished {
        let extra = cx.extra();
        let wishes = Wishes::exactly(wished.length, cx, leases, ia);
        let wanted = wishes.wanted(cx, extra.as_ref(), holdings.kept.len());
        let is_there =
            || leases.offer(cx.now, ia_ref, &wanted).is_ok_and(|offered| wished.is_met_by(&offered));
        if (wished.only.is_none() || is_there())
            && let Ok(given) = leases.create(cx.now, ia_ref, &wanted)
        {
            answer.lines.push(extended(given));
            return answer;
        }
    }
    for prefix in &holdings.kept {
        extend_held(cx, leases, ia_ref, *prefix, &mut answer);
    }
    if answer.lines.is_empty()
        && let Some(prefix) = holdings.returning
        && adopt(cx, leases, ia_ref, &[prefix])
    {
        return leave_alone(answer, Discard::AdoptionPending);
    }
    if answer.lines.is_empty() {
        let (wishes, extra) = (Wishes::of(cx, leases, ia), cx.extra());
        let wanted = wishes.wanted(cx, extra.as_ref(), holdings.gives_way);
        let given = look_once(cx, ia, || leases.create(cx.now, ia_ref, &wanted));
        if given.is_err() {
            for prefix in &holdings.left {
                extend_held(cx, leases, ia_ref, *prefix, &mut answer);
            }
        }
        let rest_of = |prefix| rest_of(cx, leases, ia_ref, prefix);
        match given {
            Ok(given) => answer.lines.push(extended(given)),
            Err(_) if !answer.lines.is_empty() => {}
            Err(refusal) => holdings.refused(refusal, &mut answer, rest_of),
        }
    }
    answer
}

/// What an IA holds, for a client that asks for leases.
#[derive(Debug, Default)]
pub(super) struct Holdings {
    /// Leases to extend (SV-314).
    pub(super) kept: Prefixes,
    /// Leases from pools that were removed. The client is to get others (PD-14).
    pub(super) ending: Prefixes,
    /// Leases from pools that are not open to the client: it has left their classes (SV-157), or does not ask for the
    /// excluded part (PD-08). It is to get others, and keeps these until there are any.
    pub(super) left: Prefixes,
    /// A lease of this IA that has ended but is not free for others yet. The client has come back and gets it again if
    /// the store agrees (SV-363).
    pub(super) returning: Option<Prefix>,
    /// Prefixes that the client prefers to those that it has, in this order.
    pub(super) wished: SmallVec<[Wished; 2]>,
    /// How many leases a new one replaces.
    pub(super) gives_way: usize,
}

impl Holdings {
    pub(super) fn of(cx: &Context<'_, '_>, leases: &Leases, ia: &Ia<'_>) -> Self {
        let known = known_leases(leases, cx.ia_ref(ia));
        let mut holdings = Self::default();
        for lease in known.iter().filter(|lease| is_held(cx, lease)) {
            let list = match leases.offers(lease.pool, lease.prefix) {
                true if cx.pools.shut_out(lease.pool) => &mut holdings.left,
                true => &mut holdings.kept,
                false => &mut holdings.ending,
            };
            list.push(lease.prefix);
        }
        holdings.gives_way = holdings.ending.len() + holdings.left.len() + gone(cx, &known);
        let mut ended = known.iter().filter(|k| k.state.is_revivable() && cx.pools.contains(k.pool));
        holdings.returning = ended.find(|k| leases.offers(k.pool, k.prefix)).map(|k| k.prefix);
        match holdings.returning {
            _ if ia.kind == IaKind::Na => {}
            _ if !holdings.kept.is_empty() => holdings.follow_hints(cx, leases, ia, &known),
            Some(returning) if !names(ia).any(|name| name == returning) => {
                holdings.wish_lengths(cx, ia, |lengths| lengths.contains(&returning.len_bits()));
            }
            _ => {}
        }
        holdings
    }

    /// Follows the hints of a client that has prefixes (PD-04, PD-05, RFC 8168 §3.2):
    ///
    /// 1. If it names a prefix that it has, it keeps that one, whatever else it asks for.
    /// 2. Else it gets a prefix that it names, as it was advertised, unless it has one of the same length.
    /// 3. Else it gets one of the length that it asks for, or of the longest one that is shorter.
    fn follow_hints(&mut self, cx: &Context<'_, '_>, leases: &Leases, ia: &Ia<'_>, known: &[KnownLease]) {
        if let Some(kept) = self.kept.iter().copied().find(|prefix| names(ia).any(|name| name == *prefix)) {
            keep_length(&mut self.kept, kept.len_bits());
            return;
        }
        let is_ours = |prefix: &Prefix| leases.pool_of(*prefix).is_some_and(|p| cx.pools.contains(p.id));
        let length = length_hint(ia);
        if let Some(named) = names(ia).find(is_ours) {
            if keep_length(&mut self.kept, named.len_bits()) {
                return;
            }
            self.wished.push(Wished { length: named.len_bits(), only: length.map(|_| named) });
        }
        if length.is_none() && self.wished.is_empty() {
            // The client got prefixes of several lengths one after the other. It keeps those that have the same length
            // as the one that is valid longest; its next Renew shows that it does not use the rest.
            let kept = known.iter().filter(|lease| self.kept.contains(&lease.prefix));
            if let Some(last) = kept.max_by_key(|lease| lease.valid_until) {
                keep_length(&mut self.kept, last.prefix.len_bits());
            }
        }
        let mut kept = std::mem::take(&mut self.kept);
        self.wish_lengths(cx, ia, |lengths| {
            let fitting =
                kept.iter().map(|prefix| prefix.len_bits()).filter(|length| lengths.contains(length));
            fitting.max().is_some_and(|longest| keep_length(&mut kept, longest))
        });
        self.kept = kept;
    }

    /// Wishes for the hinted length and then for each shorter one, up to the first that is no closer to the hint than a
    /// prefix that the client has (RFC 8168 §3.2). That prefix may be from a pool that gives no new ones.
    fn wish_lengths(
        &mut self,
        cx: &Context<'_, '_>,
        ia: &Ia<'_>,
        mut has_one_of: impl FnMut(RangeInclusive<u8>) -> bool,
    ) {
        let Some(hint) = length_hint(ia) else { return };
        let better = cx.pools.lengths_from(hint).take_while(|length| !has_one_of(*length..=hint));
        self.wished.extend(better.map(|length| Wished { length, only: None }));
    }

    /// Answers when nothing new can be given. The client goes on with the leases that run out, unless a new one may be
    /// there soon.
    pub(super) fn refused(
        &self,
        refusal: NoLease,
        answer: &mut IaAnswer,
        rest_of: impl Fn(Prefix) -> Option<AnswerLine>,
    ) {
        if refusal != NoLease::NotNow {
            answer.lines.extend(self.ending.iter().filter_map(|prefix| rest_of(*prefix)));
        }
        if answer.lines.is_empty() {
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

/// A prefix that a client prefers to those that it has.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wished {
    pub(super) length: u8,
    /// If set, only this prefix will do.
    pub(super) only: Option<Prefix>,
}

impl Wished {
    pub(super) fn is_met_by(self, given: &Given) -> bool {
        self.only.is_none_or(|only| only == given.prefix)
    }
}
