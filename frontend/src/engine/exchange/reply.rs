//! Writing the answer that was planned: identifiers, status, IAs, and the options that the client asked for.
//!
//! Owns the order of options by importance, the limit on an answer's size, and where an answer goes. Does not decide
//! what is leased. If an answer would become too long, the least important options are left out first (SV-113): the
//! search list goes before the name servers. Identifiers, status and IAs are never cut. Source: RFC 9915 §18.3.9 to
//! §18.3.11.

use super::context::Context;
use super::exclude;
use super::link::comes_from_neighbour;
use super::options::{OptionSet, each_chosen, supplied_by_relays};
use super::plan::{AnswerLine, Body, IaAnswer, Plan, Status};
use super::{legacy, register};
use crate::codec::wire::{CLIENT_PORT, msg, opt};
use crate::codec::{
    EncodeError, IaKind, LeaseTimes, MessageKind, RelayChain, Timers, Writer, encode_relay_reply,
};
use crate::engine::{Packet, ReplyTo};
use leasehold_proto::time::Lifetime;
use leasehold_proto::words::Prefix;
use smallvec::SmallVec;

/// Octets of the IPv6 and UDP headers.
const HEADERS_LEN: usize = 40 + 8;
/// Longest UDP payload sent, relay levels included: 1500 octets, which every node can reassemble, less the headers
/// (SV-113).
pub(super) const PAYLOAD_LEN_MAX: usize = 1500 - HEADERS_LEN;
/// Octets of code and length before an option's data.
const OPTION_HEADER_LEN: usize = 4;

/// Codes of options that were left out of an answer.
pub(super) type LeftOut = SmallVec<[u16; 8]>;

/// Writes the answer to one message into `out`, inside as many Relay-reply levels as the message came in. Returns
/// which options were left out because the answer would have become too long (SV-113).
///
/// Errors: the answer does not fit, even without the options that may be left out.
fn write(
    plan: &Plan,
    cx: &Context<'_, '_>,
    options: &[&OptionSet],
    out: &mut Vec<u8>,
) -> Result<LeftOut, EncodeError> {
    let mut writer = Writer::new(out, PAYLOAD_LEN_MAX);
    let mut left_out = LeftOut::new();
    match cx.relay {
        None => write_message(plan, cx, options, &mut writer, &mut left_out)?,
        Some(chain) => encode_relay_reply(chain, &mut writer, |inner| {
            write_message(plan, cx, options, inner, &mut left_out)
        })?,
    }
    writer.finish().map(|_| left_out)
}

/// Whether an answer with a lease in each IA would fit. Asked before leases are recorded, so that an answer that
/// cannot be sent leaves no leases behind (SV-113). `message_len`: octets of the message with its relay levels. Uses
/// `out` as a scratch buffer.
pub(super) fn has_room(cx: &Context<'_, '_>, message_len: usize, out: &mut Vec<u8>) -> bool {
    // The answer repeats parts of the message. It adds the server's own identifiers, and at most `IA_LEN_MAX` octets
    // for each IA.
    const OWN_LEN_MAX: usize = 200;
    const IA_LEN_MAX: usize = 64;
    if message_len + OWN_LEN_MAX + cx.message.ias.len() * IA_LEN_MAX <= PAYLOAD_LEN_MAX {
        return true;
    }
    let line = AnswerLine { extended: true, ..AnswerLine::withdrawn(Prefix::address(0)) };
    let with_a_lease = |ia| {
        let mut answer = IaAnswer::to(ia);
        answer.lines.push(line);
        answer
    };
    let least = Plan { ias: cx.message.ias.iter().map(with_a_lease).collect(), ..Plan::reply() };
    write(&least, cx, &[], out).is_ok()
}

/// As [`write`]. If the answer does not fit, it lists only some of the leases that the client is to drop; the client
/// will name the others again.
///
/// Errors: the answer does not fit even without any of these leases.
pub(super) fn write_what_fits(
    plan: &mut Plan,
    cx: &Context<'_, '_>,
    options: &[&OptionSet],
    out: &mut Vec<u8>,
) -> Result<LeftOut, EncodeError> {
    loop {
        let outcome = write(plan, cx, options, out);
        if outcome.is_ok() || !plan.halve_withdrawn() {
            return outcome;
        }
        out.clear();
    }
}

/// Where the answer to a packet goes (SV-102, SV-103).
pub(super) fn reply_to(packet: &Packet<'_>, relay: Option<&RelayChain<'_>>) -> ReplyTo {
    ReplyTo {
        address: packet.source,
        port: relay.map_or(CLIENT_PORT, |chain| chain.reply_port(packet.source_port)),
        // A sender on the link is answered through the interface that heard it. For others the routing table finds the
        // way back.
        interface_index: if comes_from_neighbour(packet) { packet.interface_index } else { 0 },
        source: (!packet.destination.is_multicast()).then_some(packet.destination),
    }
}

fn write_message(
    plan: &Plan,
    cx: &Context<'_, '_>,
    options: &[&OptionSet],
    out: &mut Writer<'_>,
    left_out: &mut LeftOut,
) -> Result<(), EncodeError> {
    out.message(plan.message_type, cx.message.transaction_id)?;
    if let Some(client_id) = cx.message.client_id {
        out.option(opt::CLIENT_ID, client_id)?;
    }
    out.option(opt::SERVER_ID, cx.relationship.server_duid.as_bytes())?;
    let preference = cx.preference;
    if plan.message_type == msg::ADVERTISE && preference > 0 {
        out.option_u8(opt::PREFERENCE, preference)?;
    }
    if plan.rapid_commit {
        out.option(opt::RAPID_COMMIT, &[])?;
    }
    cx.reconfigure.write(plan.message_type, out)?;
    if let Some(Status { code, text }) = plan.status {
        out.status_code(code, text)?;
    }
    if plan.body == Body::Registration {
        return register::write(cx, out);
    }
    let timers = plan.timers();
    for ia in &plan.ias {
        write_ia(ia, timers, cx, out)?;
    }
    if !cx.temporary.is_empty() {
        legacy::write(cx, out)?;
    }
    write_options(cx, options, out, left_out)
}

fn write_ia(
    ia: &IaAnswer,
    timers: Timers,
    cx: &Context<'_, '_>,
    out: &mut Writer<'_>,
) -> Result<(), EncodeError> {
    // An IA with a status alone leaves the timing to the client (SV-215).
    let timers = if ia.lines.is_empty() { Timers::default() } else { timers };
    out.begin_ia(ia.kind, ia.iaid, timers)?;
    for line in &ia.lines {
        let times = LeaseTimes { preferred_secs: line.preferred.to_wire(), valid_secs: line.valid.to_wire() };
        match ia.kind {
            IaKind::Na => out.ia_address(line.prefix.bits(), times)?,
            IaKind::Pd => {
                out.begin_ia_prefix(line.prefix.bits(), line.prefix.len_bits(), times)?;
                if line.valid > Lifetime::ZERO {
                    exclude::write(cx, line.prefix, out)?;
                }
                out.end_option()?;
            }
        }
    }
    if let Some(Status { code, text }) = ia.status {
        out.status_code(code, text)?;
    }
    out.end_option()
}

/// Writes the options that the client asked for and that have a value, and forced ones (SV-202), most important first.
/// An option that would make the answer too long is left out (SV-113).
fn write_options(
    cx: &Context<'_, '_>,
    options: &[&OptionSet],
    out: &mut Writer<'_>,
    left_out: &mut LeftOut,
) -> Result<(), EncodeError> {
    let kind = cx.message.kind;
    // Answers to these messages carry a status and no other options (RFC 9915 §18.3.3, §18.3.7, §18.3.8).
    if matches!(kind, MessageKind::Confirm | MessageKind::Release | MessageKind::Decline) {
        return Ok(());
    }
    let limit = usize::from(cx.topology.network().answer_octets) - HEADERS_LEN;
    let mut send = |code: u16, data: &[u8]| {
        match code {
            opt::INFO_REFRESH_TIME if kind != MessageKind::InformationRequest => {}
            _ if out.len() + OPTION_HEADER_LEN + data.len() > limit => left_out.push(code),
            opt::CLIENT_ARCH_TYPE => write_architectures(cx, data, out)?,
            _ => out.option(code, data)?,
        }
        Ok(())
    };
    if may_register(cx) {
        send(opt::ADDR_REG_ENABLE, &[])?;
    }
    each_chosen(options, cx.message.oro, &mut send)?;
    if let Some(name) = super::names::fqdn_option(cx) {
        send(opt::CLIENT_FQDN, &name)?;
    }
    if cx.relay.is_some() {
        for (code, data) in supplied_by_relays(cx, options) {
            send(code, data)?;
        }
    }
    Ok(())
}

/// Whether the client is told that it may register addresses on its link.
fn may_register(cx: &Context<'_, '_>) -> bool {
    let is_asked =
        cx.message.kind == MessageKind::InformationRequest || cx.message.oro.contains(opt::ADDR_REG_ENABLE);
    cx.link.register_addresses && is_asked
}

/// Writes those architectures of the server's list that the client named (OP-04).
fn write_architectures(cx: &Context<'_, '_>, ours: &[u8], out: &mut Writer<'_>) -> Result<(), EncodeError> {
    let named = cx.message.architectures();
    let mut both = ours.as_chunks::<2>().0.iter().filter(|kind| named.contains(kind)).peekable();
    if both.peek().is_none() {
        return Ok(());
    }
    out.begin_option(opt::CLIENT_ARCH_TYPE)?;
    for kind in both {
        out.raw(kind)?;
    }
    out.end_option()
}
