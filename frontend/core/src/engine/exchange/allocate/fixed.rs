//! Answers the IAs that carry a host's fixed leases. Pools serve its other IAs, and all of them until its
//! reservations become active.

use super::assignment::{await_decision, extended, known_leases, omit};
use super::context::Context;
use super::foreign::{defers_to_other_servers, is_foreign};
use super::interfaces::{is_on_another, is_on_another_line};
use super::plan::{IaAnswer, Plan};
use crate::codec::wire::IAS_MAX;
use crate::codec::{Discard, Ia, MessageKind};
use crate::engine::exchange::admit::host::{self, ClientInterface};
use crate::engine::exchange::admit::line;
use crate::engine::exchange::message::{Prefixes, distinct_prefixes, listed_prefixes};
use crate::engine::leases::{FixedRequest, IaRef, Leases, LineMatch, NoFixed};
use leasehold_model::host::Host;
use leasehold_proto::lease::{LeaseExtra, UpdateKind};
use leasehold_proto::types::{PoolId, Prefix};
use smallvec::SmallVec;
use std::sync::Arc;
use std::time::Duration;

/// How long copies of a client's message may be in transit.
const TRANSIT_MAX: Duration = Duration::from_secs(10);

/// Whether leases are only offered, or promised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AssignMode {
    Offer,
    Promise,
}

/// Answers an IA with fixed leases. Returns `None` if pools should serve it.
#[inline]
pub(super) fn answer(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    ia: &Ia<'_>,
    mode: AssignMode,
) -> Option<IaAnswer> {
    let host = cx.host?;
    if host.key.iaid().is_none() {
        return answer_host(cx, leases, host, ia, mode);
    }

    let host = host_of(cx, leases, ia)?;
    answer_host(cx, leases, &host, ia, mode)
}

/// The host for one IA. If the message's host has an IAID, its other IAs may match other hosts.
fn host_of(cx: &Context<'_, '_>, leases: &Leases, ia: &Ia<'_>) -> Option<Arc<Host>> {
    host::find(leases, cx.link, cx.sender(), None, std::iter::once(ia.iaid)).ok()?
}

fn answer_host(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    host: &Host,
    ia: &Ia<'_>,
    mode: AssignMode,
) -> Option<IaAnswer> {
    let ia_ref = cx.ia_ref(ia);
    let listed = distinct_prefixes(ia);
    let rebinds = cx.message.kind == MessageKind::Rebind;
    if rebinds && defers_to_other_servers(cx, leases, ia.kind, &listed) {
        return None;
    }

    let mut answer = IaAnswer::new(ia);
    let renews = matches!(cx.message.kind, MessageKind::Renew | MessageKind::Rebind);
    let mut discard = None;
    let mut is_claimed = false;
    let interface = ClientInterface::of(cx.sender());
    let is_by_line = cx.link.line_setting_of(host).is_some();

    for prefix in prefixes_for(cx, leases, host, ia) {
        let is_renewed = renews && listed.contains(&prefix);
        let line = line::match_holder(leases, cx.link, cx.sender(), host, prefix);
        let request = FixedRequest {
            host,
            prefix,
            is_renewed,
            is_by_line,
            line,
            interface: interface.0,
        };

        let mut terms = leases.offer_fixed(cx.now, ia_ref, request, cx.lifetimes);
        if terms.is_ok() && !is_by_line && is_on_another(cx, leases, ia, host, prefix, interface) {
            terms = Err(NoFixed::OtherClient);
        }
        if terms.is_ok()
            && line == LineMatch::Unrestricted
            && is_on_another_line(cx, leases, host, prefix)
        {
            terms = Err(NoFixed::OtherClient);
        }

        if let (Ok(offered), AssignMode::Promise) = (terms, mode) {
            let extra = extra_for_fixed(cx, leases, ia_ref, &listed, prefix);
            let extra = LeaseExtra::with_interface(extra, interface.0);
            terms = leases
                .promise_fixed(cx.now, ia_ref, offered, extra)
                .ok_or(NoFixed::Unavailable);
        }

        let line_data = || {
            if line == LineMatch::Unrestricted && !is_by_line {
                None
            } else {
                cx.extra()
            }
        };

        match terms {
            Ok(terms) => answer.entries.push(extended(terms)),
            Err(NoFixed::Unclaimed | NoFixed::OtherClient)
                if cx.try_claim(true)
                    && leases.claim_fixed(cx.now, ia_ref, prefix, line_data()) =>
            {
                is_claimed = true;
            }
            // The store is connected but slow. A pool lease assigned now would soon have to be withdrawn.
            Err(NoFixed::Unclaimed) if leases.session().is_connected() => {
                discard = Some(Discard::UnrecordedLease)
            }
            Err(NoFixed::Unavailable) => discard = Some(Discard::AutonomyEnded),
            // A frontend with newer data may have assigned this lease to the client.
            Err(_)
                if listed.contains(&prefix)
                    && mode == AssignMode::Promise
                    && !is_up_to_date(cx, leases) =>
            {
                discard = Some(Discard::UnrecordedLease);
            }
            Err(_) => {}
        }
    }

    if is_claimed {
        return Some(await_decision(answer));
    }
    if answer.entries.is_empty() {
        return discard.map(|reason| omit(answer, reason));
    }

    if renews {
        retire_other_leases(cx, leases, host, ia, listed, &mut answer);
    }
    Some(answer)
}

/// The extra fields for the fixed lease `prefix`. `listed` holds the leases that its IA lists.
fn extra_for_fixed(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: IaRef<'_>,
    listed: &[Prefix],
    prefix: Prefix,
) -> Option<LeaseExtra> {
    // A client that moves from a pool lease to a fixed one keeps its Reconfigure key.
    let held = match listed.first() {
        Some(first) if !listed.contains(&prefix) => *first,
        _ => prefix,
    };

    let renews = matches!(cx.message.kind, MessageKind::Renew | MessageKind::Rebind);
    let may_have_key = cx.link.reconfigure && (!renews || leases.is_extra_of(ia, held));
    let extra = if may_have_key {
        let stored =
            || Some(leases.extra_of(held)?.unpack()).filter(|extra| extra.relay().is_some());
        cx.extra_for_extension(leases, held).or_else(stored)
    } else {
        cx.extra()
    };

    super::names::preserve_name(leases, ia, held, extra)
}

/// Releases and withdraws the other leases of an IA whose Renew or Rebind is answered with fixed leases.
fn retire_other_leases(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    host: &Host,
    ia: &Ia<'_>,
    listed: Prefixes,
    answer: &mut IaAnswer,
) {
    let ia_ref = cx.ia_ref(ia);

    // The old leases are released only when the client shows that it has the new ones (R9). If the host has
    // several interfaces, another one may be using them under the same IAID.
    if !cx.was_held
        && !host.key.has_several_link_layers()
        && answer
            .entries
            .iter()
            .any(|entry| listed.contains(&entry.prefix))
        && !has_fresh_lease(cx, leases, ia)
    {
        leases.release_unused(cx.now, ia_ref, &listed);
    }

    let rebinds = cx.message.kind == MessageKind::Rebind;
    for prefix in listed {
        let is_own = host.fixed.contains(&prefix)
            || answer.entries.iter().any(|entry| entry.prefix == prefix);

        // A Rebind may list leases of another server, which must not be withdrawn (SV-344).
        if is_own || rebinds && is_foreign(cx, leases, ia.kind, prefix) {
            continue;
        }

        // A frontend that is behind may have missed a reservation for a lease that it has no record of.
        if is_up_to_date(cx, leases) || leases.records().has_record_of(ia_ref, prefix) {
            answer.withdraw(prefix);
        }
    }
}

/// Whether the client lacks a reserved prefix because another client has had it. That client may give it up at any
/// time.
pub(super) fn awaits_prefix(cx: &Context<'_, '_>, leases: &Leases, plan: &Plan) -> bool {
    let Some(host) = cx.host else { return false };
    for prefix in host.fixed.iter().filter(|prefix| !prefix.is_address()) {
        let is_assigned = plan
            .ias
            .iter()
            .flat_map(|ia| &ia.entries)
            .any(|entry| entry.extended && entry.prefix == *prefix);
        if !is_assigned && leases.records().is_fixed_for_other(*prefix, cx.duid) {
            return true;
        }
    }
    false
}

/// Whether the IA has just been assigned a pool lease. The message may then be a late copy of the one that obtained
/// it, and does not show which leases the client uses.
fn has_fresh_lease(cx: &Context<'_, '_>, leases: &Leases, ia: &Ia<'_>) -> bool {
    let Some(now) = leases.session().cluster_time_at_most(cx.now) else {
        return true;
    };
    let known = known_leases(leases, cx.ia_ref(ia));
    known
        .iter()
        .any(|lease| now.after_lifetime(lease.valid) < lease.valid_until + TRANSIT_MAX)
}

/// Whether this frontend would have seen a recent change to a reservation.
pub(super) fn is_up_to_date(cx: &Context<'_, '_>, leases: &Leases) -> bool {
    leases.session().is_replay_complete()
        && !leases.session().is_lagging(cx.now)
        && leases.fixed().knows_reservations()
}

/// Selects the host's fixed leases for this IA. A lease stays in the IA that lists it. The others go to the IAs
/// without one, one each, and any remainder to the first IA.
///
/// Prefix length hints are ignored.
fn prefixes_for(cx: &Context<'_, '_>, leases: &Leases, host: &Host, ia: &Ia<'_>) -> Prefixes {
    let has_one_host = cx.host.is_none_or(|host| host.key.iaid().is_none());
    let is_hosts = |ia: &&Ia<'_>| {
        has_one_host || host_of(cx, leases, ia).is_some_and(|other| other.key == host.key)
    };

    // This runs for each IA of a message, so the list must not allocate.
    let own_ias: SmallVec<&Ia<'_>, IAS_MAX> = cx.message.ias_of(ia.kind).filter(is_hosts).collect();
    let ias = || own_ias.iter();

    let with_kept = |&prefix: &Prefix| leases.records().kept_within(prefix).chain([prefix]);
    let fixed = host.fixed.iter().flat_map(with_kept).filter(|prefix| {
        prefix.kind() == ia.kind
            && !cx.is_off_link(ia.kind, *prefix)
            && super::exclude::is_assignable(cx, *prefix)
    });

    let listed_in = |prefix| {
        ias()
            .find(|ia| listed_prefixes(ia).any(|listed| listed == prefix))
            .map(|ia| ia.iaid)
    };
    let placements: SmallVec<(Prefix, Option<u32>), 4> =
        fixed.map(|prefix| (prefix, listed_in(prefix))).collect();

    // Each lease that no IA lists takes the next of these IAs.
    let mut empty_ias = ias()
        .map(|ia| ia.iaid)
        .filter(|iaid| placements.iter().all(|(_, by)| *by != Some(*iaid)));
    let first = ias().next().map(|ia| ia.iaid);
    placements
        .iter()
        .filter(|(_, by)| by.or_else(|| empty_ias.next()).or(first) == Some(ia.iaid))
        .map(|(prefix, _)| *prefix)
        .collect()
}

/// The pools, of any relationship, that contain the response's fixed leases. If the response has no IA of a lease's
/// kind, the lease counts if its reservation is active for this client.
pub(super) fn pools<'a>(
    cx: &'a Context<'_, '_>,
    leases: &'a Leases,
    plan: &'a Plan,
) -> impl Iterator<Item = PoolId> + 'a {
    let duid = cx.duid;
    let network = cx.topology.network();
    let is_held = move |prefix: &&Prefix| {
        let mut ias = plan
            .ias
            .iter()
            .filter(|ia| ia.kind == prefix.kind())
            .peekable();
        match ias.peek() {
            Some(_) => ias
                .flat_map(|ia| &ia.entries)
                .any(|entry| entry.extended && entry.prefix == **prefix),
            None => leases.records().is_open_to(**prefix, duid),
        }
    };

    let fixed = cx
        .host
        .into_iter()
        .flat_map(|host| &host.fixed)
        .filter(is_held);
    fixed.filter_map(move |prefix| Some(network.pools_at(*prefix).next()?.id))
}

/// Ends the fixed leases that a Release or Decline lists in an IA. Returns whether there were any.
pub(super) fn end(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    ia: &Ia<'_>,
    kind: UpdateKind,
) -> bool {
    // The client may have obtained the lease again while its Release was held, so let the lease expire instead.
    let kind = if cx.was_held && kind != UpdateKind::Decline {
        None
    } else {
        Some(kind)
    };

    let mut has_fixed = false;
    for prefix in listed_prefixes(ia) {
        if line::is_leased_elsewhere(leases, cx.link, cx.sender(), cx.host, prefix) {
            continue;
        }
        has_fixed |= leases.end_fixed(cx.now, kind, cx.ia_ref(ia), cx.host, prefix);
    }
    has_fixed
}
