//! Rebind: as Renew, but to any server. So another server may know what this one does not.
//!
//! Owns what differs from Renew:
//!
//! - An unknown lease is not withdrawn for being unknown, but only if it is wrong for the link or on record for
//!   another client (SV-342, SV-344).
//! - If this is the only DHCPv6 service of the link, new bindings are made. If the configuration says that others
//!   serve it too, they are made only where Rapid Commit is allowed, since the others may answer the same Rebind
//!   (SV-343).
//! - If other services are on the link, NoBinding is said only by a server that must know all leases, and only to
//!   clients that name no lease of the others.
//! - A Rebind to which there is nothing to say gets no answer.
//!
//! Source: RFC 9915 §18.3.5.

use super::context::{Context, names};
use super::plan::Plan;
use super::renew::{NotFound, RenewPolicy, WhenUnknown, extend_all};
use crate::codec::Discard;
use crate::engine::leases::Leases;
use leasehold_proto::words::Prefix;

/// Plans the answer to a Rebind.
pub(super) fn answer(cx: &Context<'_, '_>, leases: &mut Leases) -> Result<Plan, Discard> {
    let mut plan = extend_all(cx, leases, policy(cx, leases))?;
    plan.settle()?;
    if plan.ias.is_empty() { Err(Discard::NothingToSay) } else { Ok(plan) }
}

fn policy(cx: &Context<'_, '_>, leases: &Leases) -> RenewPolicy {
    if !cx.link.other_servers {
        return RenewPolicy { when_unknown: WhenUnknown::Create, not_found: NotFound::PassedOver };
    }
    let knows_all = cx.sole_server && leases.is_loaded() && leases.has_read_what_it_missed();
    let when_unknown = match cx.link.rapid_commit {
        true => WhenUnknown::Create,
        false if knows_all && !names_others_lease(cx, leases) => WhenUnknown::NoBinding,
        false => WhenUnknown::Silence,
    };
    RenewPolicy { when_unknown, not_found: NotFound::LeftToOthers }
}

/// Whether the client names a lease that fits the link but is not from this service. NoBinding would make the client
/// leave the server that gave it this lease.
fn names_others_lease(cx: &Context<'_, '_>, leases: &Leases) -> bool {
    cx.message.ias.iter().flat_map(names).any(|prefix| is_others(cx, leases, prefix))
}

/// Whether a lease fits the link but is not from this service.
pub(super) fn is_others(cx: &Context<'_, '_>, leases: &Leases, prefix: Prefix) -> bool {
    !cx.is_off_link(prefix)
        && cx.topology.pool_of(prefix).is_none()
        && leases.holder_of(prefix).is_none()
        && !leases.is_reserved(prefix)
}

/// Whether a host's IA is left to the link's other servers, as any client's would be. `listed`: the leases in the IA.
pub(super) fn is_left_to_others(cx: &Context<'_, '_>, leases: &Leases, listed: &[Prefix]) -> bool {
    cx.link.other_servers
        && if listed.is_empty() {
            !cx.link.rapid_commit && names_others_lease(cx, leases)
        } else {
            listed.iter().all(|prefix| is_others(cx, leases, *prefix))
        }
}
