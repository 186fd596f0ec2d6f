//! Answers the IAs in which a host gets its fixed leases. Pools serve its other IAs, and all of its IAs while its
//! reservations wait to begin.

use super::context::{Context, Prefixes, all_named, names};
use super::giving::{extended, known_leases, leave_alone};
use super::plan::{IaAnswer, Plan};
use super::rebind::{is_left_to_others, is_others};
use crate::codec::{Discard, Ia, MessageKind};
use crate::engine::leases::{Leases, NoFixed};
use leasehold_proto::host::Host;
use leasehold_proto::lease::UpdateKind;
use leasehold_proto::words::{PoolId, Prefix};
use smallvec::SmallVec;
use std::time::Duration;

/// How long copies of a client's message may be under way.
const UNDER_WAY: Duration = Duration::from_secs(10);

/// Whether an answer promises its leases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Giving {
    Offer,
    Promise,
}

/// The answer to an IA that is to have fixed leases. `None`: pools serve it.
#[inline]
pub(super) fn answer(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    ia: &Ia<'_>,
    giving: Giving,
) -> Option<IaAnswer> {
    answer_host(cx, leases, cx.host?, ia, giving)
}

fn answer_host(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    host: &Host,
    ia: &Ia<'_>,
    giving: Giving,
) -> Option<IaAnswer> {
    let (ia_ref, listed) = (cx.ia_ref(ia), all_named(ia));
    let rebinds = cx.message.kind == MessageKind::Rebind;
    if rebinds && is_left_to_others(cx, leases, &listed) {
        return None;
    }
    let mut answer = IaAnswer::to(ia);
    let renews = matches!(cx.message.kind, MessageKind::Renew | MessageKind::Rebind);
    let mut silence = None;
    let mut is_claimed = false;
    for prefix in share_of(cx, host, ia) {
        let mut given = leases.offer_fixed(cx.now, ia_ref, host, prefix, cx.lifetimes);
        if let (Ok(offered), Giving::Promise) = (given, giving) {
            // A client that moves from a pool lease to a fixed one keeps its Reconfigure key.
            let held = listed.first().filter(|_| !listed.contains(&prefix)).unwrap_or(&prefix);
            let may_have_key = cx.link.reconfigure && (!renews || leases.is_extra_of(ia_ref, *held));
            let extra = if may_have_key { cx.extra_of_held(leases, *held) } else { cx.extra() };
            let extra = super::names::kept(cx, leases, (ia_ref, *held), extra);
            given = leases.promise_fixed(cx.now, ia_ref, offered, extra).ok_or(NoFixed::NotNow);
        }
        match given {
            Ok(given) => answer.lines.push(extended(given)),
            Err(NoFixed::Unclaimed | NoFixed::Anothers)
                if cx.may_ask(true) && leases.claim_fixed(cx.now, ia_ref, prefix) =>
            {
                is_claimed = true;
            }
            // The store is connected, only slow. A pool lease given now would soon have to be withdrawn.
            Err(NoFixed::Unclaimed) if leases.is_connected() => silence = Some(Discard::UnrecordedLease),
            Err(NoFixed::NotNow) => silence = Some(Discard::AutonomyEnded),
            // A frontend with newer knowledge may have given the client this lease.
            Err(_) if listed.contains(&prefix) && giving == Giving::Promise && !is_up_to_date(leases) => {
                silence = Some(Discard::UnrecordedLease);
            }
            Err(_) => {}
        }
    }
    if is_claimed {
        return Some(leave_alone(answer, Discard::AdoptionPending));
    }
    if answer.lines.is_empty() {
        return silence.map(|reason| leave_alone(answer, reason));
    }
    if renews {
        // The old leases are released only when the client shows that it has the new ones (R9).
        if !cx.was_parked
            && answer.lines.iter().any(|line| listed.contains(&line.prefix))
            && !has_fresh_lease(cx, leases, ia)
        {
            leases.release_unused(cx.now, ia_ref, &listed);
        }
        let is_known = |prefix: &Prefix| is_up_to_date(leases) || leases.has_record_of(ia_ref, *prefix);
        let others = listed.into_iter().filter(|prefix| !host.fixed.contains(prefix));
        // A Rebind may list leases of another server, which must not be withdrawn (SV-344).
        let others = others.filter(|prefix| !rebinds || !is_others(cx, leases, *prefix));
        others.filter(is_known).for_each(|prefix| answer.withdraw(prefix));
    }
    Some(answer)
}

/// Whether the IA got a pool lease a moment ago. The message may then be a late copy of the one that was answered with
/// that lease, and does not show what the client uses.
fn has_fresh_lease(cx: &Context<'_, '_>, leases: &Leases, ia: &Ia<'_>) -> bool {
    let Some(now) = leases.cluster_time_at_most(cx.now) else { return true };
    let known = known_leases(leases, cx.ia_ref(ia));
    known.iter().any(|lease| now.after_lifetime(lease.valid) < lease.valid_until + UNDER_WAY)
}

/// Whether this frontend would know of a reservation that began or ended a moment ago.
pub(super) fn is_up_to_date(leases: &Leases) -> bool {
    leases.has_read_what_it_missed() && leases.knows_reservations()
}

/// Which of a host's fixed leases go into this IA. A lease stays in the IA that names it. The other leases go to the
/// IAs that have none yet, one each; any that are left go to the first IA.
///
/// Prefix length hints are ignored.
fn share_of(cx: &Context<'_, '_>, host: &Host, ia: &Ia<'_>) -> Prefixes {
    let ias = || cx.message.ias_of(ia.kind);
    let fixed = host.fixed.iter().copied().filter(|prefix| {
        prefix.kind() == ia.kind && !cx.is_off_link(*prefix) && super::exclude::can_take(cx, *prefix)
    });
    let named_in = |prefix| ias().find(|ia| names(ia).any(|name| name == prefix)).map(|ia| ia.iaid);
    let named: SmallVec<[(Prefix, Option<u32>); 4]> =
        fixed.map(|prefix| (prefix, named_in(prefix))).collect();
    let mut without = ias().map(|ia| ia.iaid).filter(|iaid| named.iter().all(|(_, by)| *by != Some(*iaid)));
    let first = ias().next().map(|ia| ia.iaid);
    named
        .iter()
        .filter(|(_, by)| by.or_else(|| without.next()).or(first) == Some(ia.iaid))
        .map(|(prefix, _)| *prefix)
        .collect()
}

/// The pools, of any relationship, that contain the fixed leases in this answer. If the answer has no IA of a lease's
/// kind, the lease counts if its reservation has begun for this client.
pub(super) fn pools<'a>(
    cx: &'a Context<'_, '_>,
    leases: &'a Leases,
    plan: &'a Plan,
) -> impl Iterator<Item = PoolId> + 'a {
    let (duid, network) = (cx.duid, cx.topology.network());
    let is_held = move |prefix: &&Prefix| {
        let mut ias = plan.ias.iter().filter(|ia| ia.kind == prefix.kind()).peekable();
        match ias.peek() {
            Some(_) => ias.flat_map(|ia| &ia.lines).any(|line| line.extended && line.prefix == **prefix),
            None => leases.is_open_to(**prefix, duid),
        }
    };
    let fixed = cx.host.into_iter().flat_map(|host| &host.fixed).filter(is_held);
    fixed.filter_map(move |prefix| Some(network.pools_at(*prefix).next()?.id))
}

/// Ends the fixed leases that a Release or Decline names in an IA. Returns whether there were any.
pub(super) fn end(cx: &Context<'_, '_>, leases: &mut Leases, ia: &Ia<'_>, kind: UpdateKind) -> bool {
    // While a Release was parked, its client may have been given the lease again. So that lease is left to expire.
    let kind = Some(kind).filter(|kind| !cx.was_parked || *kind == UpdateKind::Decline);
    names(ia).fold(false, |any, prefix| leases.end_fixed(cx.now, kind, cx.ia_ref(ia), cx.host, prefix) | any)
}
