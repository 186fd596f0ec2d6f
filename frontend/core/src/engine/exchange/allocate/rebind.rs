//! Rebind (RFC 9915 §18.3.5). It differs from Renew because it goes to all servers, and another may know the lease:
//!
//! - An unknown lease is withdrawn only if it is off-link or recorded for another client (SV-342, SV-344).
//! - New bindings are created if this is the link's only DHCPv6 service. Otherwise Rapid Commit must be allowed,
//!   because other servers may answer the same Rebind (SV-343).
//! - On a shared link, NoBinding is sent only by a server that must know all leases, and only if the client lists no
//!   foreign lease.
//! - An empty Reply is not sent.

use super::context::Context;
use super::foreign::lists_foreign_lease;
use super::outcome::Outcome;
use super::plan::Plan;
use super::renew::{NotFound, RenewPolicy, WhenUnknown, extend_all};
use crate::codec::Discard;
use crate::engine::leases::{Leases, ReplyEffects};

pub(super) fn answer(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
) -> Outcome<Plan> {
    let plan = match extend_all(cx, leases, effects, policy(cx, leases)) {
        Outcome::Reply(plan) => plan,
        other => return other,
    };

    match plan.into_outcome() {
        Outcome::Reply(plan) if plan.ias.is_empty() => Outcome::Discard(Discard::NothingToSay),
        other => other,
    }
}

fn policy(cx: &Context<'_, '_>, leases: &Leases) -> RenewPolicy {
    if !cx.link.other_servers {
        return RenewPolicy {
            when_unknown: WhenUnknown::Create,
            not_found: NotFound::Skip,
        };
    }

    let knows_all =
        cx.sole_server && leases.session().is_loaded() && leases.session().is_replay_complete();
    let when_unknown = match cx.link.rapid_commit {
        true => WhenUnknown::Create,
        false if knows_all && !lists_foreign_lease(cx, leases) => WhenUnknown::NoBinding,
        false => WhenUnknown::Omit,
    };
    RenewPolicy {
        when_unknown,
        not_found: NotFound::Defer,
    }
}
