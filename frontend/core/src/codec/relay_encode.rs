//! Relay message encoding (RFC 9915 §9.2, §19.3; RFC 4994 §5; RFC 8357 §5.2). The server writes Relay-replies; the
//! load generator, simulation and tests write Relay-forwards.
//!
//! Encoding is iterative: headers outermost first, then the inner message, then the lengths. The cost is bounded by
//! options per datagram times codes per Echo Request.

use super::encode::{EncodeError, Writer};
use super::options::RawOption;
use super::relay::{RelayChain, RelayHeader, RelayLevel};
use super::wire::{msg, opt};

/// Wraps the message written by `inner` in one Relay-reply per level of `chain`.
///
/// Each level copies the hop-count, link-address and peer-address (SV-171), Interface-Id (SV-172), Relay Source Port
/// (SV-173) and the options in its Echo Request (SV-174). `inner` must write one complete message and close all its
/// options. Fails if `inner` fails or `out` is full.
pub fn encode_relay_reply<'b>(
    chain: &RelayChain<'_>,
    out: &mut Writer<'b>,
    inner: impl FnOnce(&mut Writer<'b>) -> Result<(), EncodeError>,
) -> Result<(), EncodeError> {
    for level in chain.levels() {
        out.relay_header(msg::RELAY_REPLY, &level.header)?;
        if let Some(interface_id) = level.interface_id {
            out.option(opt::INTERFACE_ID, interface_id)?;
        }
        if let Some(port) = level.relay_source_port {
            out.option_u16(opt::RELAY_SOURCE_PORT, port)?;
        }
        echo(level, out)?;

        out.begin_option(opt::RELAY_MESSAGE)?;
    }

    inner(out)?;

    // Close the Relay Message option of each level.
    for _ in chain.levels() {
        out.end_option()?;
    }
    Ok(())
}

/// Copies the options listed in the level's Echo Request, except those already in the answer, such as Relay Message
/// (SV-174).
fn echo(level: &RelayLevel<'_>, out: &mut Writer<'_>) -> Result<(), EncodeError> {
    if level.echo_request.is_empty() {
        return Ok(());
    }

    for RawOption { code, data } in level.options {
        let in_answer = matches!(
            code,
            opt::RELAY_MESSAGE | opt::INTERFACE_ID | opt::RELAY_SOURCE_PORT
        );
        if !in_answer && level.echo_request.contains(code) {
            out.option(code, data)?;
        }
    }
    Ok(())
}

/// One level of a Relay-forward to be written.
#[derive(Clone, Copy, Debug)]
pub struct ForwardLevel<'a> {
    pub header: RelayHeader,
    /// All options except Relay Message, in wire order.
    pub options: &'a [RawOption<'a>],
}

/// Wraps the message written by `inner` in Relay-forward `levels`, outermost first.
///
/// `inner` must write one complete message and close all its options. Fails if `inner` fails, `out` is full or the
/// nesting is too deep.
pub fn encode_relay_forward<'b>(
    levels: &[ForwardLevel<'_>],
    out: &mut Writer<'b>,
    inner: impl FnOnce(&mut Writer<'b>) -> Result<(), EncodeError>,
) -> Result<(), EncodeError> {
    for level in levels {
        out.relay_header(msg::RELAY_FORWARD, &level.header)?;
        for option in level.options {
            out.option(option.code, option.data)?;
        }
        out.begin_option(opt::RELAY_MESSAGE)?;
    }

    inner(out)?;

    // Close the Relay Message option of each level.
    for _ in levels {
        out.end_option()?;
    }
    Ok(())
}
