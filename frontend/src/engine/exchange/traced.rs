//! Shows the decisions about a message to somebody who traces its client. Called only if there is somebody.
//!
//! Owns the translation of links, waits and plans into a trace event. Compares what was known before an answer and
//! after it, and puts it into words: new, extended, withdrawn, by which rule. Decides nothing.

use super::classes::Classes;
use super::context::Context;
use super::desk::{Desk, Occasion};
use super::giving::known_leases;
use super::link::LinkBy;
use super::parked::Waiting;
use super::plan::{AnswerLine, IaAnswer, Plan, Status};
use crate::codec::reply::{ServerMessage, unwrap_relay_reply};
use crate::codec::wire::{msg, opt};
use crate::codec::{IaKind, MessageKind};
use crate::engine::Packet;
use crate::engine::leases::{Leases, NoLease, Owner};
use crate::engine::trace::{ARRIVED, TracedMessage, add_note};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::network::{Class, ClientTest, Link, Network, Relationship};
use leasehold_proto::time::Lifetime;
use leasehold_proto::v1::{self, TraceEvent};
use leasehold_proto::words::{LinkId, Prefix};

/// Options whose content the event shows in fields of its own, so they are missing from its list of codes.
const STRUCTURE: [u16; 6] =
    [opt::CLIENT_ID, opt::SERVER_ID, opt::IA_NA, opt::IA_PD, opt::STATUS_CODE, opt::RAPID_COMMIT];

/// The octets that the tests of all classes may take in an event. Why 16 KiB: a second's events fit into one message.
const TESTS_LEN_MAX: usize = 16 << 10;
const MORE_TESTS: &str = "further classes are not shown";
/// At most this many of a client's classes are named in an event.
const CLASSES_MAX: usize = 128;
/// How many tests of an expression are shown, and in how many characters. The last ones decide.
const PARTS_MAX: usize = 12;
const TEST_CHARS_MAX: usize = 1200;

/// Begins the event of a message, if its client is traced.
pub(super) fn begin<S>(desk: &mut Desk<'_, S>, packet: &Packet<'_>, occasion: &'static str) {
    let cluster_at_most = desk.leases.cluster_time_at_most(desk.now);
    let interfaces = desk.local.interfaces();
    desk.trace.begin(TracedMessage { now: desk.now, packet, interfaces, cluster_at_most, occasion });
}

/// Why a message is handled now, in a word.
pub(super) const fn occasion_word(occasion: &Occasion<'_>) -> &'static str {
    match occasion {
        Occasion::Arrived => ARRIVED,
        Occasion::JudgedAnew { .. } => "judged-anew",
        Occasion::Unhandled(_) => "partner-had-its-time",
        Occasion::CaughtUp { .. } => "caught-up",
        Occasion::LookedUp => "looked-up",
        Occasion::AskedAnew => "asked-anew",
        Occasion::Decided => "decided",
        Occasion::Undecided => "undecided-in-time",
        Occasion::NoSign { .. } => "partner-gave-no-sign",
        Occasion::RangeCame { .. } => "range-came",
        Occasion::NoRange { .. } => "no-range-in-time",
    }
}

/// Notes the link of the client.
pub(super) fn link(event: &mut TraceEvent, link: &Link, by: LinkBy) {
    event.link.clone_from(&link.name);
    by.name().clone_into(&mut event.link_by);
}

/// Notes which host the client is.
pub(super) fn host(event: &mut TraceEvent, name: &str) {
    name.clone_into(&mut event.host);
    add_note(event, format!("the client matches host reservation `{name}`"));
}

/// Notes the classes to which the client belongs.
pub(super) fn classes(event: &mut TraceEvent, network: &Network, classes: &Classes) {
    for at in classes {
        add_note(event, format!("class {}", network.classes[*at].name));
    }
}

/// Notes whether the client is in a class, and why: its host names the class, a test of a field `failed`, or the
/// expression has these `parts`.
pub(super) fn class(
    event: &mut TraceEvent,
    class: &Class,
    is_member: bool,
    (is_named, failed): (bool, Option<&ClientTest>),
    mut parts: Vec<String>,
) {
    if is_member && event.classes.len() < CLASSES_MAX && !event.classes.contains(&class.name) {
        event.classes.push(class.name.clone());
    }
    if event.tests.iter().map(String::len).sum::<usize>() >= TESTS_LEN_MAX {
        if event.tests.last().is_some_and(|last| last != MORE_TESTS) {
            event.tests.push(MORE_TESTS.to_owned());
        }
        return;
    }
    if parts.len() > PARTS_MAX {
        let left_out = parts.len() - PARTS_MAX + 1;
        parts.splice(..left_out, [format!("{left_out} tests")]);
    }
    let why = match failed {
        _ if is_named => "its host reservation lists the class".to_owned(),
        Some(test) => {
            format!(
                "its {} matches none of the values",
                test.field.as_str_name().replace("CLIENT_FIELD_", "").to_lowercase()
            )
        }
        None if !class.has_test() => "the class has no test".to_owned(),
        None if parts.is_empty() => "all keys match".to_owned(),
        None => parts.join("; ").chars().take(TEST_CHARS_MAX).collect(),
    };
    event.tests.push(format!("{}: {}, {why}", class.name, if is_member { "yes" } else { "no" }));
}

/// Notes the logical server to which the message is addressed.
pub(super) fn server(event: &mut TraceEvent, relationship: &Relationship) {
    event.relationship.clone_from(&relationship.name);
}

/// Notes for what a message waits. This is shown only if the message is kept in the end.
pub(super) fn waits(event: &mut TraceEvent, waiting: &Waiting) {
    let (reason, text) = match waiting {
        Waiting::Partner { partner, .. } => {
            ("partner", format!("waiting up to two seconds for partner {partner} to respond"))
        }
        Waiting::LookUp(_) => {
            ("look-up", "leases are still loading; looking up this client in the store".to_owned())
        }
        Waiting::Decision(_) => ("decision", "the client claims an unknown lease".to_owned()),
        Waiting::Sign { partner, .. } => {
            ("sign", format!("retransmission; waiting for a binding update in case {partner} has responded"))
        }
        Waiting::CatchUp { .. } => {
            ("catch-up", "this frontend has reconnected and is catching up on missed updates".to_owned())
        }
        Waiting::Range { .. } => {
            ("range", "waiting for the store to grant more addresses or prefixes".to_owned())
        }
    };
    (event.reason, event.text) = (reason.to_owned(), text);
}

/// Notes who is asked about the leases without a record for which a message waits (R7).
pub(super) fn asked(event: &mut TraceEvent, leases: &Leases, link: LinkId, duid: &[u8]) {
    event.text = leases.asked_about(link, duid).join("; ");
}

/// Notes that the Reply is held.
pub(super) fn held(event: &mut TraceEvent) {
    "commit".clone_into(&mut event.reason);
    "the Reply is held until the store commits it".clone_into(&mut event.text);
}

/// The client's leases and their states before the answer.
#[derive(Debug)]
pub(super) struct LeasesBefore(Vec<(Prefix, LeaseState)>);

/// Reads the client's leases before the plan is made.
pub(super) fn before(cx: &Context<'_, '_>, leases: &Leases) -> LeasesBefore {
    let known = cx.message.ias.iter().flat_map(|ia| known_leases(leases, cx.ia_ref(ia)));
    LeasesBefore(known.map(|known| (known.prefix, known.state)).collect())
}

/// Notes the answer that was planned and written.
pub(super) fn answer(
    event: &mut TraceEvent,
    before: &LeasesBefore,
    plan: &Plan,
    cx: &Context<'_, '_>,
    leases: &Leases,
    (reply, left_out): (&[u8], &[u16]),
) {
    event.status = plan.status.map(status);
    event.rapid_reply = plan.rapid_commit;
    event.answered = plan.ias.iter().map(|ia| ia_told(ia, plan, cx, leases, before)).collect();
    event.options_left_out = left_out.iter().map(|code| u32::from(*code)).collect();
    event.options_sent = options_of(reply, cx.relay.is_some());
    for ia in &plan.ias {
        if let Some(refusal) = ia.refusal {
            add_note(event, format!("IAID {}: {}", ia.iaid, why_none(refusal)));
        }
    }
    for (prefix, state) in &before.0 {
        let Some((_, now)) = leases.holder_of(*prefix).filter(|(_, now)| now != state) else { continue };
        let rule = match cx.message.kind {
            MessageKind::Renew | MessageKind::Rebind | MessageKind::Request
                if *state == LeaseState::Active && now == LeaseState::Released =>
            {
                "not used by the client: "
            }
            _ => "",
        };
        add_note(event, format!("{rule}{prefix} changed from {} to {}", state.name(), now.name()));
    }
    for line in plan.ias.iter().flat_map(|ia| &ia.lines).filter(|line| line.extended) {
        if plan.message_type == msg::REPLY
            && let Owner::Partner(owner) = leases.owner_of(line.prefix)
        {
            add_note(
                event,
                format!("{} was extended on behalf of {owner}, which owns the range", line.prefix),
            );
        }
    }
}

const fn why_none(refusal: NoLease) -> &'static str {
    match refusal {
        NoLease::Dry => "the store has no free range in any pool available to this client",
        NoLease::NoPool => {
            "no pool of this type on the link allows the client's classes, or all that do require Prefix \
             Exclude (option 67), which the client did not request"
        }
        NoLease::TooMany => {
            "the client, its port or the link has reached a lease limit set in the link's [limits]"
        }
        NoLease::NotNow => "this frontend's ranges have nothing available; the store may grant more",
    }
}

fn ia_told(
    ia: &IaAnswer,
    plan: &Plan,
    cx: &Context<'_, '_>,
    leases: &Leases,
    before: &LeasesBefore,
) -> v1::TraceIa {
    let timers = if ia.lines.is_empty() { Default::default() } else { plan.timers() };
    let lease = |line: &AnswerLine| {
        let pool = cx.topology.pool_of(line.prefix).filter(|pool| pool.kind == ia.kind);
        v1::TraceLease {
            prefix: Some(line.prefix.into()),
            preferred_secs: line.preferred.to_wire(),
            valid_secs: line.valid.to_wire(),
            pool: pool.map(|pool| pool.name.clone()).unwrap_or_default(),
            what: what(line, plan, before).to_owned(),
            range: match leases.owner_of(line.prefix) {
                Owner::Me => "own".to_owned(),
                Owner::Partner(partner) => partner.to_string(),
                Owner::Closed => "closed".to_owned(),
                Owner::Nobody => "nobody".to_owned(),
            },
        }
    };
    v1::TraceIa {
        refusal: ia.refusal.map(|refusal| why_none(refusal).to_string()).unwrap_or_default(),
        kind: kind_number(ia.kind),
        iaid: ia.iaid,
        leases: ia.lines.iter().map(lease).collect(),
        status: ia.status.map(status),
        t1_secs: timers.t1_secs,
        t2_secs: timers.t2_secs,
    }
}

fn what(line: &AnswerLine, plan: &Plan, before: &LeasesBefore) -> &'static str {
    let was = before.0.iter().find(|(prefix, _)| *prefix == line.prefix).map(|(_, state)| *state);
    match (line.valid > Lifetime::ZERO, line.extended, was) {
        (false, ..) => "withdrawn",
        (true, false, _) => "left",
        (true, true, _) if plan.message_type == msg::ADVERTISE => "offered",
        (true, true, Some(LeaseState::Active)) => "extended",
        (true, true, Some(_)) => "given again",
        (true, true, None) => "new",
    }
}

fn status(status: Status) -> v1::TraceStatus {
    v1::TraceStatus { code: u32::from(status.code), text: status.text.to_owned() }
}

/// Codes of the options that an answer carries, except those in [`STRUCTURE`]. Only codes, since values may be secret
/// (SEC-07).
fn options_of(reply: &[u8], is_relayed: bool) -> Vec<u32> {
    let payload = match is_relayed {
        true => unwrap_relay_reply(reply).map(|levels| levels.payload).unwrap_or_default(),
        false => reply,
    };
    let Ok(message) = ServerMessage::decode(payload) else { return Vec::new() };
    let codes = message.options.iter().map(|option| option.code);
    codes.filter(|code| !STRUCTURE.contains(code)).map(u32::from).collect()
}

/// The kind of an IA in Protobuf.
pub(in crate::engine) fn kind_number(kind: IaKind) -> i32 {
    v1::IaKind::from(kind).into()
}
