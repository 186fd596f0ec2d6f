//! Encodes and addresses a planned response (RFC 9915 §18.3.9 to §18.3.11).
//!
//! An oversized response loses its least important options first (SV-113), for example the search list before the
//! name servers. Identifiers, status and IAs are never truncated.

use super::legacy;
use crate::codec::wire::{CLIENT_PORT, msg, opt};
use crate::codec::{
    EncodeError, IaKind, LeaseTimes, MessageKind, RawOption, RelayChain, RelayLevel, Timers,
    Writer, encode_relay_reply,
};
use crate::engine::exchange::allocate::context::Context;
use crate::engine::exchange::allocate::exclude;
use crate::engine::exchange::allocate::plan::{Body, IaAnswer, LeaseEntry, Plan, Status};
use crate::engine::exchange::config::options::{OptionSet, for_each_selected};
use crate::engine::exchange::locate::comes_from_neighbour;
use crate::engine::packet::{Packet, ReplyTo};
use leasehold_model::options::catalogue::{Multiplicity, by_code};
use leasehold_model::options::{enterprise_of, is_requestable};
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::Prefix;
use smallvec::SmallVec;

/// Size of the IPv6 and UDP headers.
const HEADERS_LEN: usize = 40 + 8;
/// Largest UDP payload, including relay levels: the 1500 bytes that every node can reassemble, minus the headers
/// (SV-113).
pub(crate) const PAYLOAD_LEN_MAX: usize = 1500 - HEADERS_LEN;
/// Size of an option's code and length fields.
const OPTION_HEADER_LEN: usize = 4;

/// Codes of the options omitted from a response.
pub(super) type OmittedOptions = SmallVec<u16, 8>;

/// Encodes a response into `out`, with one Relay-reply level per relay. Returns the options omitted for lack of space
/// (SV-113). Fails if it does not fit even without them.
fn write(
    plan: &Plan,
    cx: &Context<'_, '_>,
    options: &[&OptionSet],
    out: &mut Vec<u8>,
) -> Result<OmittedOptions, EncodeError> {
    let mut writer = Writer::new(out, PAYLOAD_LEN_MAX);
    let mut omitted = OmittedOptions::new();
    match cx.relay {
        None => write_message(plan, cx, options, &mut writer, &mut omitted)?,
        Some(chain) => encode_relay_reply(chain, &mut writer, |inner| {
            write_message(plan, cx, options, inner, &mut omitted)
        })?,
    }
    writer.finish().map(|_| omitted)
}

/// Whether a response with one lease per IA would fit. Checked before recording leases, so that an unsendable
/// response leaves none behind (SV-113). `message_len` is in bytes and includes the relay levels. `out` is a scratch
/// buffer.
pub(crate) fn has_room(cx: &Context<'_, '_>, message_len: usize, out: &mut Vec<u8>) -> bool {
    // A response echoes parts of the message, and adds the server's identifiers and at most `IA_LEN_MAX` bytes per
    // IA.
    const OWN_LEN_MAX: usize = 200;
    const IA_LEN_MAX: usize = 64;
    if message_len + OWN_LEN_MAX + cx.message.ias.len() * IA_LEN_MAX <= PAYLOAD_LEN_MAX {
        return true;
    }

    let entry = LeaseEntry {
        extended: true,
        ..LeaseEntry::withdrawn(Prefix::address(0))
    };
    let with_a_lease = |ia| {
        let mut answer = IaAnswer::new(ia);
        answer.entries.push(entry);
        answer
    };
    let minimal = Plan {
        ias: cx.message.ias.iter().map(with_a_lease).collect(),
        ..Plan::reply()
    };

    write(&minimal, cx, &[], out).is_ok()
}

/// Like [`write`], but omits withdrawn leases until the response fits; the client will list them again. Fails if it
/// does not fit without any of them.
pub(crate) fn write_truncated(
    plan: &mut Plan,
    cx: &Context<'_, '_>,
    options: &[&OptionSet],
    out: &mut Vec<u8>,
) -> Result<OmittedOptions, EncodeError> {
    loop {
        let outcome = write(plan, cx, options, out);
        if outcome.is_ok() || !plan.halve_withdrawn() {
            return outcome;
        }
        out.clear();
    }
}

/// Where the answer to a packet goes (SV-102, SV-103).
pub(crate) fn reply_to(packet: &Packet<'_>, relay: Option<&RelayChain<'_>>) -> ReplyTo {
    ReplyTo {
        address: packet.source,
        port: relay.map_or(CLIENT_PORT, |chain| chain.reply_port(packet.source_port)),
        // Answer a neighbour through the receiving interface. Use the routing table for other senders.
        interface_index: if comes_from_neighbour(packet) {
            packet.interface_index
        } else {
            0
        },
        heard_on: packet.interface_index,
        source: (!packet.destination.is_multicast()).then_some(packet.destination),
    }
}

fn write_message(
    plan: &Plan,
    cx: &Context<'_, '_>,
    options: &[&OptionSet],
    out: &mut Writer<'_>,
    omitted: &mut OmittedOptions,
) -> Result<(), EncodeError> {
    out.message(plan.message_type, cx.message.transaction_id)?;
    if let Some(client_id) = cx.message.client_id {
        out.option(opt::CLIENT_ID, client_id)?;
    }
    // Some clients discard a Reply from another server than the one that they addressed.
    let addressed = cx
        .message
        .server_id
        .filter(|duid| cx.relationship.answers_to(duid));
    out.option(
        opt::SERVER_ID,
        addressed.unwrap_or(cx.relationship.server_duid.as_bytes()),
    )?;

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
        return write_registration(cx, out);
    }

    let timers = plan.timers();
    for ia in &plan.ias {
        write_ia(ia, timers, cx, out)?;
    }
    if !cx.temporary.is_empty() {
        legacy::write(cx, out)?;
    }
    write_options(cx, options, out, omitted)
}

fn write_ia(
    ia: &IaAnswer,
    timers: Timers,
    cx: &Context<'_, '_>,
    out: &mut Writer<'_>,
) -> Result<(), EncodeError> {
    // An IA with a status alone leaves the timing to the client (SV-215).
    let timers = if ia.entries.is_empty() {
        Timers::default()
    } else {
        timers
    };
    out.begin_ia(ia.kind, ia.iaid, timers)?;

    for entry in &ia.entries {
        let times = LeaseTimes {
            preferred_secs: entry.preferred.to_wire(),
            valid_secs: entry.valid.to_wire(),
        };
        match ia.kind {
            IaKind::Na => out.ia_address(entry.prefix.bits(), times)?,
            IaKind::Pd => {
                out.begin_ia_prefix(entry.prefix.bits(), entry.prefix.len_bits(), times)?;
                if entry.valid > Lifetime::ZERO {
                    exclude::write(cx, entry.prefix, out)?;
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

/// Writes requested and forced options (SV-202), most important first. Omits any that would exceed the size limit
/// (SV-113).
fn write_options(
    cx: &Context<'_, '_>,
    options: &[&OptionSet],
    out: &mut Writer<'_>,
    omitted: &mut OmittedOptions,
) -> Result<(), EncodeError> {
    let kind = cx.message.kind;
    // Answers to these messages carry a status and no other options (RFC 9915 §18.3.3, §18.3.7, §18.3.8).
    if matches!(
        kind,
        MessageKind::Confirm | MessageKind::Release | MessageKind::Decline
    ) {
        return Ok(());
    }

    let limit = usize::from(cx.topology.network().answer_bytes) - HEADERS_LEN;
    let mut send = |code: u16, data: &[u8]| {
        match code {
            opt::INFO_REFRESH_TIME if kind != MessageKind::InformationRequest => {}
            _ if out.len() + OPTION_HEADER_LEN + data.len() > limit => omitted.push(code),
            opt::CLIENT_ARCH_TYPE => write_architectures(cx, data, out)?,
            _ => out.option(code, data)?,
        }
        Ok(())
    };

    if may_register(cx) {
        send(opt::ADDR_REG_ENABLE, &[])?;
    }
    for_each_selected(
        options,
        cx.topology.network().merges_vendor_options(),
        cx.message.oro,
        &mut send,
    )?;
    if let Some(name) = crate::engine::exchange::allocate::names::fqdn_option(cx) {
        send(opt::CLIENT_FQDN, &name)?;
    }
    if cx.relay.is_some() {
        for (code, data) in supplied_by_relays(cx, options) {
            send(code, data)?;
        }
    }

    Ok(())
}

/// Whether to advertise address registration to the client.
fn may_register(cx: &Context<'_, '_>) -> bool {
    let is_requested = cx.message.kind == MessageKind::InformationRequest
        || cx.message.oro.contains(opt::ADDR_REG_ENABLE);
    cx.link.register_addresses && is_requested
}

/// Writes the configured architectures that the client also listed (OP-04).
fn write_architectures(
    cx: &Context<'_, '_>,
    ours: &[u8],
    out: &mut Writer<'_>,
) -> Result<(), EncodeError> {
    let listed = cx.message.architectures();
    let mut common = ours
        .as_chunks::<2>()
        .0
        .iter()
        .filter(|kind| listed.contains(kind))
        .peekable();
    if common.peek().is_none() {
        return Ok(());
    }

    out.begin_option(opt::CLIENT_ARCH_TYPE)?;
    for kind in common {
        out.raw(kind)?;
    }
    out.end_option()
}

/// The relay-supplied options to forward to the client, innermost level first (SV-176; RFC 6422 §6).
///
/// The code must be allowed by the configuration, requested and requestable (SV-203), and the server must have no
/// value for it. The innermost level with the code wins. If that level repeats a singleton option, the first instance
/// wins (SV-109).
fn supplied_by_relays<'a>(
    cx: &'a Context<'_, '_>,
    own: &'a [&'a OptionSet],
) -> impl Iterator<Item = (u16, &'a [u8])> {
    let levels = cx.relay.map(RelayChain::levels).unwrap_or_default();
    (0..levels.len()).rev().flat_map(move |at| {
        levels[at]
            .supplied
            .iter()
            .enumerate()
            .filter(move |(position, option)| {
                may_forward(cx, option.code)
                    && !is_shadowed(&levels[at + 1..], option.code)
                    && !own.iter().any(|set| set.has_code(option.code))
                    && !is_repeat(&levels[at], *position, *option)
            })
            .map(|(_, option)| (option.code, option.data))
    })
}

/// Whether the configuration lets relays supply this option, and the client has requested it.
fn may_forward(cx: &Context<'_, '_>, code: u16) -> bool {
    let allowed = &cx.topology.network().relay_supplied;
    allowed.binary_search(&code).is_ok() && cx.message.oro.contains(code) && is_requestable(code)
}

/// Whether one of the levels nearer the client supplies this option too.
fn is_shadowed(inner: &[RelayLevel<'_>], code: u16) -> bool {
    inner
        .iter()
        .any(|level| level.supplied.first(code).is_some())
}

/// Whether the option at `position` is an invalid repeat of an earlier one that the level supplies.
fn is_repeat(level: &RelayLevel<'_>, position: usize, option: RawOption<'_>) -> bool {
    level
        .supplied
        .iter()
        .take(position)
        .any(|before| excludes(before, option))
}

/// Writes the body of an Addr-reg-reply: an exact copy of the client's option.
fn write_registration(cx: &Context<'_, '_>, out: &mut Writer<'_>) -> Result<(), EncodeError> {
    match cx.message.registration {
        Some(registration) => out.option(opt::IA_ADDR, registration.data),
        None => Ok(()),
    }
}

/// Whether `option` is an invalid repeat of `before`. Some options may appear only once, others once per enterprise
/// (OP-02).
fn excludes(before: RawOption<'_>, option: RawOption<'_>) -> bool {
    let code = option.code;
    before.code == code
        && match by_code(code).map(|entry| entry.multiplicity) {
            Some(Multiplicity::Once) => true,
            Some(Multiplicity::ByEnterprise) => {
                enterprise_of(code, before.data) == enterprise_of(code, option.data)
            }
            Some(Multiplicity::Repeated) | None => false,
        }
}
