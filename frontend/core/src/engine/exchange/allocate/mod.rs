//! Step 4: assigns, extends or ends the client's leases, and describes the result in a [`Plan`].
//!
//! Start with [`plan_response`]. Each message type has a module of the same name, which reads a [`Context`].

pub(super) mod assignment;
mod confirm;
pub(super) mod context;
mod decline;
pub(super) mod exclude;
mod fixed;
mod foreign;
mod interfaces;
mod listed;
pub(super) mod names;
pub(super) mod outcome;
pub(super) mod plan;
mod previous;
mod rebind;
mod register;
mod release;
mod renew;
mod renumbering;
mod request;
mod solicit;

use crate::codec::wire::msg;
use crate::codec::{Discard, MessageKind};
use crate::engine::leases::{Leases, ReplyEffects};
use context::Context;
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::{BindingKey, PoolId};
use outcome::{Outcome, Wait};
use plan::Plan;
use smallvec::SmallVec;

/// Dispatches on the message type. `effects` is shared by all relationships that are tried for the message.
pub(super) fn plan_response(
    cx: &Context<'_, '_>,
    leases: &mut Leases,
    effects: &mut ReplyEffects,
) -> Outcome<Plan> {
    if let Some(link_address) = cx.relay_address() {
        leases.avoid_relay(link_address);
    }

    let outcome = match cx.message.kind {
        MessageKind::Solicit => solicit::answer(cx, leases, effects),
        MessageKind::Request => request::answer(cx, leases, effects),
        MessageKind::Renew => renew::answer(cx, leases, effects),
        MessageKind::Rebind => rebind::answer(cx, leases, effects),
        MessageKind::Release => release::answer(cx, leases).into(),
        MessageKind::Decline => decline::answer(cx, leases).into(),
        MessageKind::Confirm => confirm::answer(cx).into(),
        // The reply contains only the requested options, so it is sent even after autonomy has ended (SV-351,
        // FO-911).
        MessageKind::InformationRequest => Outcome::Reply(Plan::reply()),
        MessageKind::AddrRegInform => register::answer(cx, leases).into(),
    };

    // The partner chooses the new lease. A timeout does not entitle this frontend to assign it, so
    // the client must retransmit instead.
    if cx.is_referred.get() {
        return if cx.may_wait {
            Outcome::Wait(Wait::Decision)
        } else {
            Outcome::Discard(Discard::NotOurs)
        };
    }

    // If one IA awaits a range, the whole message does, whatever was planned for the others.
    if let Some(pools) = effects.awaited_ranges() {
        return Outcome::Wait(Wait::Range(pools));
    }

    // The missed events may include this lease, and the store may be back before the client
    // retransmits.
    if matches!(outcome, Outcome::Discard(Discard::UnrecordedLease))
        && !leases.session().is_replay_complete()
    {
        return Outcome::Wait(Wait::Replay);
    }

    if let Outcome::Reply(plan) = &outcome {
        record_key(cx, leases, plan);
    }
    outcome
}

/// SV-401: marks the leases of a Reply that carries the Reconfigure key. A lease can be recorded while its message still
/// waits for another, and its client has no key until then.
fn record_key(cx: &Context<'_, '_>, leases: &mut Leases, plan: &Plan) {
    if plan.message_type != msg::REPLY || !cx.reconfigure.includes_key() {
        return;
    }

    for entry in plan.ias.iter().flat_map(|answer| &answer.entries) {
        if entry.extended {
            leases.record_key(entry.prefix);
        }
    }
}

/// The distinct pools, in no particular order, whose options apply to the client (OP-05).
///
/// These are the pools of the leases in the response and of the client's other leases, whose IAs the message omits.
/// Without the latter, an option would come and go with the IAs in each message, and clients discard a missing option
/// (OP-06).
pub(super) fn pools_with_leases(
    cx: &Context<'_, '_>,
    leases: &Leases,
    plan: &Plan,
) -> SmallVec<PoolId, 4> {
    let mut pools = SmallVec::new();
    let mut add = |pool: PoolId| {
        if !pools.contains(&pool) {
            pools.push(pool);
        }
    };

    // Answers to these messages carry no options.
    if matches!(
        cx.message.kind,
        MessageKind::Confirm
            | MessageKind::Release
            | MessageKind::Decline
            | MessageKind::AddrRegInform
    ) {
        return pools;
    }

    let live = plan
        .ias
        .iter()
        .flat_map(|ia| &ia.entries)
        .filter(|entry| entry.valid > Lifetime::ZERO);
    for entry in live {
        if let Some(pool) = leases.own_network().pool_of(entry.prefix) {
            add(pool.id);
        }
    }

    for pool in fixed::pools(cx, leases, plan) {
        add(pool);
    }

    // For IAs in the response, only the leases listed there count.
    let is_answered = |binding: &BindingKey| {
        plan.ias
            .iter()
            .any(|ia| (ia.kind, ia.iaid) == (binding.kind, binding.iaid.0))
    };
    for (binding, lease) in leases
        .records()
        .leases_of_client(cx.link.id, cx.duid, cx.client_hash)
    {
        if !is_answered(binding) && !cx.is_excluded_from(lease.pool) {
            add(lease.pool);
        }
    }

    pools
}
