//! Fills in the trace event for a message. Called only for traced clients, and never affects the outcome.
//!
//! Describes the link, any wait and the plan, and compares the client's leases before and after the response.

use super::Handler;
use super::trigger::Trigger;
use crate::codec::MessageKind;
use crate::codec::reply::{ServerMessage, unwrap_relay_reply};
use crate::codec::wire::{msg, opt};
use crate::engine::exchange::admit::classes::Classes;
use crate::engine::exchange::allocate::assignment::known_leases;
use crate::engine::exchange::allocate::context::Context;
use crate::engine::exchange::allocate::plan::{IaAnswer, LeaseEntry, Plan, Status};
use crate::engine::exchange::locate::LinkSource;
use crate::engine::exchange::responder::hold_queue::WaitReason;
use crate::engine::exchange::responder::rule::{Deferral, HoldReason};
use crate::engine::leases::{Leases, NoLease, Owner};
use crate::engine::packet::Packet;
use crate::engine::trace::{ARRIVED, TracedMessage, add_note};
use leasehold_model::network::{Link, Network, Relationship};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::{LinkId, Prefix};
use leasehold_proto::v1::LookupOutcome;
use leasehold_proto::v1::{self, TraceEvent};

/// Options that have dedicated event fields, and are omitted from the list of codes.
const STRUCTURAL_OPTIONS: [u16; 6] = [
    opt::CLIENT_ID,
    opt::SERVER_ID,
    opt::IA_NA,
    opt::IA_PD,
    opt::STATUS_CODE,
    opt::RAPID_COMMIT,
];

/// Starts the event for a message if its client is traced.
pub(super) fn start(handler: &mut Handler<'_>, packet: &Packet<'_>, trigger: &'static str) {
    let cluster_at_most = handler.leases.session().cluster_time_at_most(handler.now);
    let interfaces = handler.local.interfaces();
    handler.trace.begin(TracedMessage {
        now: handler.now,
        packet,
        interfaces,
        cluster_at_most,
        trigger,
    });
}

/// The trace code for a trigger.
pub(super) const fn trigger_code(trigger: &Trigger<'_>) -> &'static str {
    match trigger {
        Trigger::Arrived => ARRIVED,
        Trigger::Deferred { deferral, expired } => match deferral.hold {
            HoldReason::Standby if *expired => "partner-had-two-seconds",
            HoldReason::Contested | HoldReason::Takeover if *expired => "partner-gave-no-sign",
            HoldReason::CatchUp => "caught-up",
            _ => "judged-anew",
        },
        Trigger::Admitted => "outside-system",
        Trigger::Fetched => "looked-up",
        Trigger::RetryClaims => "asked-anew",
        Trigger::Decided => "decided",
        Trigger::Undecided => "undecided-in-time",
        Trigger::RangeGranted { .. } => "range-came",
        Trigger::RangeTimeout { .. } => "no-range-in-time",
    }
}

/// Describes the result of a client's lookup.
pub(super) fn lookup_note(name: &str, outcome: LookupOutcome, reason: &str) -> String {
    match outcome {
        LookupOutcome::Unspecified => format!("lookup {name} has not answered yet"),
        LookupOutcome::Accepted => format!("lookup {name} accepts the client"),
        LookupOutcome::Refused if !reason.is_empty() => {
            format!("lookup {name} refuses the client: {reason}")
        }
        LookupOutcome::Refused => format!("lookup {name} refuses the client"),
        LookupOutcome::Unknown => format!("lookup {name} does not know the client"),
        LookupOutcome::Invalid => format!("lookup {name} gave an invalid answer: {reason}"),
        LookupOutcome::Failed => format!("lookup {name} failed: {reason}"),
    }
}

/// Records the client's link.
pub(super) fn link(event: &mut TraceEvent, link: &Link, by: LinkSource) {
    event.link.clone_from(&link.name);
    by.name().clone_into(&mut event.link_by);
}

/// Records the matching host reservation.
pub(super) fn host(event: &mut TraceEvent, name: &str) {
    name.clone_into(&mut event.host);
    add_note(
        event,
        format!("the client matches host reservation `{name}`"),
    );
}

/// Records the client's classes.
pub(super) fn classes(event: &mut TraceEvent, network: &Network, classes: &Classes) {
    for at in classes {
        add_note(event, format!("class {}", network.classes[*at].name));
    }
}

/// Records the logical server.
pub(super) fn server(event: &mut TraceEvent, relationship: &Relationship) {
    event.relationship.clone_from(&relationship.name);
}

/// Records why a message waits. Shown only if it ends up held.
pub(super) fn wait_reason(event: &mut TraceEvent, waiting: &WaitReason) {
    let (reason, text) = match waiting {
        WaitReason::Partner(Deferral {
            hold: HoldReason::Standby,
            partner: Some(partner),
            ..
        }) => (
            "partner",
            format!("waiting up to two seconds for partner {partner} to respond"),
        ),
        WaitReason::Fetch(_) => (
            "look-up",
            "leases are still loading; looking up this client in the store".to_owned(),
        ),
        WaitReason::Store => (
            "lookup",
            "waiting for the store, because the frontend is starting or recovering".to_owned(),
        ),
        WaitReason::Answer => ("outside-system", "waiting for the link's lookup".to_owned()),
        WaitReason::Decision(_) => ("decision", "the client claims an unknown lease".to_owned()),
        WaitReason::Partner(Deferral {
            hold: HoldReason::Contested | HoldReason::Takeover,
            partner: Some(partner),
            ..
        }) => (
            "sign",
            format!("retransmission; waiting for a binding update in case {partner} has responded"),
        ),
        WaitReason::Partner(_) => (
            "catch-up",
            "this frontend has reconnected and is catching up on missed updates".to_owned(),
        ),
        WaitReason::Range { .. } => (
            "range",
            "waiting for the store to grant more addresses or prefixes".to_owned(),
        ),
    };

    reason.clone_into(&mut event.reason);
    event.text = text;
}

/// Records the outstanding claims that a message is waiting for (R7).
pub(super) fn claims(event: &mut TraceEvent, leases: &Leases, link: LinkId, duid: &[u8]) {
    event.text = leases.describe_claims(link, duid).join("; ");
}

/// Records that the Reply is waiting for a commit.
pub(super) fn pending_reply(event: &mut TraceEvent) {
    "commit".clone_into(&mut event.reason);
    "the Reply is held until the store commits it".clone_into(&mut event.text);
}

/// The client's leases and their states before the answer.
#[derive(Debug)]
pub(super) struct LeasesBefore(Vec<(Prefix, LeaseState)>);

/// Snapshots the client's leases before planning.
pub(super) fn before(cx: &Context<'_, '_>, leases: &Leases) -> LeasesBefore {
    let known = cx
        .message
        .ias
        .iter()
        .flat_map(|ia| known_leases(leases, cx.ia_ref(ia)));
    LeasesBefore(known.map(|known| (known.prefix, known.state)).collect())
}

/// Records the encoded response.
pub(super) fn answer(
    event: &mut TraceEvent,
    before: &LeasesBefore,
    plan: &Plan,
    cx: &Context<'_, '_>,
    leases: &Leases,
    reply: &[u8],
    omitted: &[u16],
) {
    event.status = plan.status.map(status);
    event.rapid_reply = plan.rapid_commit;
    event.answered = plan
        .ias
        .iter()
        .map(|ia| trace_ia(ia, plan, cx, leases, before))
        .collect();
    event.options_left_out = omitted.iter().map(|code| u32::from(*code)).collect();
    event.options_sent = options_of(reply, cx.relay.is_some());

    for ia in &plan.ias {
        if let Some(refusal) = ia.refusal {
            add_note(
                event,
                format!("IAID {}: {}", ia.iaid, refusal_text(refusal)),
            );
        }
    }

    note_state_changes(event, before, cx.message.kind, leases);
    note_partner_ranges(event, plan, leases);
}

/// Notes each of the client's leases whose state the message has changed.
fn note_state_changes(
    event: &mut TraceEvent,
    before: &LeasesBefore,
    kind: MessageKind,
    leases: &Leases,
) {
    for (prefix, state) in &before.0 {
        let Some((_, now)) = leases
            .records()
            .binding_and_state(*prefix)
            .filter(|(_, now)| now != state)
        else {
            continue;
        };

        let rule = match kind {
            MessageKind::Renew | MessageKind::Rebind | MessageKind::Request
                if *state == LeaseState::Active && now == LeaseState::Released =>
            {
                "not used by the client: "
            }
            _ => "",
        };
        add_note(
            event,
            format!(
                "{rule}{prefix} changed from {} to {}",
                state.name(),
                now.name()
            ),
        );
    }
}

/// Notes each lease that a Reply extends in a range of the partner (R5).
fn note_partner_ranges(event: &mut TraceEvent, plan: &Plan, leases: &Leases) {
    for entry in plan
        .ias
        .iter()
        .flat_map(|ia| &ia.entries)
        .filter(|entry| entry.extended)
    {
        if plan.message_type == msg::REPLY
            && let Owner::Partner(owner) = leases.owner_of(entry.prefix)
        {
            add_note(
                event,
                format!(
                    "{} was extended on behalf of {owner}, which owns the range",
                    entry.prefix
                ),
            );
        }
    }
}

const fn refusal_text(refusal: NoLease) -> &'static str {
    match refusal {
        NoLease::Exhausted => "the store has no free range in any pool available to this client",
        NoLease::NoPool => {
            "no pool of this type on the link allows the client's classes, or all that do require Prefix \
             Exclude (option 67), which the client did not request"
        }
        NoLease::TooMany => {
            "the client, its port or the link has reached a lease limit set in the link's [limits]"
        }
        NoLease::Unavailable => {
            "this frontend's ranges have nothing available; the store may grant more"
        }
    }
}

fn trace_ia(
    ia: &IaAnswer,
    plan: &Plan,
    cx: &Context<'_, '_>,
    leases: &Leases,
    before: &LeasesBefore,
) -> v1::TraceIa {
    let timers = if ia.entries.is_empty() {
        Default::default()
    } else {
        plan.timers()
    };

    let lease = |entry: &LeaseEntry| {
        let pool = cx
            .topology
            .pool_of(entry.prefix)
            .filter(|pool| pool.kind == ia.kind);
        v1::TraceLease {
            prefix: Some(entry.prefix.into()),
            preferred_secs: entry.preferred.to_wire(),
            valid_secs: entry.valid.to_wire(),
            pool: pool.map(|pool| pool.name.clone()).unwrap_or_default(),
            what: change_label(entry, plan, before).to_owned(),
            range: match leases.owner_of(entry.prefix) {
                Owner::Me => "own".to_owned(),
                Owner::Partner(partner) => partner.to_string(),
                Owner::Closed => "closed".to_owned(),
                Owner::Nobody => "nobody".to_owned(),
            },
        }
    };

    v1::TraceIa {
        refusal: ia
            .refusal
            .map(|refusal| refusal_text(refusal).to_string())
            .unwrap_or_default(),
        kind: v1::IaKind::from(ia.kind).into(),
        iaid: ia.iaid,
        leases: ia.entries.iter().map(lease).collect(),
        status: ia.status.map(status),
        t1_secs: timers.t1_secs,
        t2_secs: timers.t2_secs,
    }
}

fn change_label(entry: &LeaseEntry, plan: &Plan, before: &LeasesBefore) -> &'static str {
    let was = before
        .0
        .iter()
        .find(|(prefix, _)| *prefix == entry.prefix)
        .map(|(_, state)| *state);
    match (entry.valid > Lifetime::ZERO, entry.extended, was) {
        (false, ..) => "withdrawn",
        (true, false, _) => "left",
        (true, true, _) if plan.message_type == msg::ADVERTISE => "offered",
        (true, true, Some(LeaseState::Active)) => "extended",
        (true, true, Some(_)) => "given again",
        (true, true, None) => "new",
    }
}

fn status(status: Status) -> v1::TraceStatus {
    v1::TraceStatus {
        code: u32::from(status.code),
        text: status.text.to_owned(),
    }
}

/// The option codes in a response, except [`STRUCTURAL_OPTIONS`]. Values are omitted because they may be secret
/// (SEC-07).
fn options_of(reply: &[u8], is_relayed: bool) -> Vec<u32> {
    let payload = if is_relayed {
        unwrap_relay_reply(reply)
            .map(|levels| levels.payload)
            .unwrap_or_default()
    } else {
        reply
    };

    let Ok(message) = ServerMessage::decode(payload) else {
        return Vec::new();
    };
    let codes = message.options.iter().map(|option| option.code);
    codes
        .filter(|code| !STRUCTURAL_OPTIONS.contains(code))
        .map(u32::from)
        .collect()
}
