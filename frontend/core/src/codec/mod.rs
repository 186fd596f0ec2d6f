//! The DHCPv6 wire format (RFC 9915 §8, §9, §16, §21).
//!
//! Decoding borrows from the datagram, takes one pass, and never recurses or panics. Nesting depth, options, IAs and
//! code lists are limited (SEC-06, see [`wire`]). It allocates only for more than four IAs or two relay levels.
//! Encoding writes into the caller's buffer, up to the caller's size limit.
//!
//! dhcproto 0.15 is not used because it misparses relayed messages and a single datagram can crash it. Each module
//! lists the defects that it avoids.

pub mod client_info;
pub mod discard;
pub mod encode;
pub mod ia;
pub mod message;
mod option_lengths;
pub mod options;
pub mod relay;
pub mod relay_encode;
pub mod reply;
pub mod temporary;
pub mod validate;
pub mod wire;

#[cfg(test)]
mod tests;

pub use discard::Discard;
pub use encode::{EncodeError, Writer};
pub use ia::{Ia, IaKind, IaLease, LeaseTimes, RegistrationOption, Timers};
pub use message::{ClientMessage, MessageKind, TransactionId};
pub use options::{Options, Oro, RawOption};
pub use relay::{RelayChain, RelayHeader, RelayLevel};
pub use relay_encode::{encode_relay_forward, encode_relay_reply};
pub use temporary::TemporaryIa;
pub use validate::{validate, validate_sender};

use options::OptionBudget;

/// A decoded client message and its relay encapsulation.
#[derive(Clone, Debug)]
pub struct Decoded<'a> {
    pub message: ClientMessage<'a>,
    /// `None` if the message came directly from the client.
    pub relay: Option<RelayChain<'a>>,
}

/// Decodes a UDP payload received by the server. The result is well formed, but not yet [`validate`]d.
///
/// Takes linear time and reads at most [`wire::OPTIONS_MAX`] options. Fails if the datagram is malformed, has an
/// unsupported type or exceeds a limit.
pub fn decode(bytes: &[u8]) -> Result<Decoded<'_>, Discard> {
    if bytes.len() > wire::DATAGRAM_LEN_MAX {
        return Err(Discard::OversizedDatagram);
    }

    let mut budget = OptionBudget::new();
    if bytes.first() != Some(&wire::msg::RELAY_FORWARD) {
        return Ok(Decoded {
            message: ClientMessage::decode(bytes, &mut budget)?,
            relay: None,
        });
    }

    let chain = RelayChain::decode(bytes, &mut budget)?;
    let message = ClientMessage::decode(chain.payload(), &mut budget)?;
    Ok(Decoded {
        message,
        relay: Some(chain),
    })
}

/// Decodes only the relay levels of a datagram, whose client message may be malformed.
pub(crate) fn decode_relays(bytes: &[u8]) -> Option<RelayChain<'_>> {
    if bytes.first() != Some(&wire::msg::RELAY_FORWARD) {
        return None;
    }
    RelayChain::decode(bytes, &mut OptionBudget::new()).ok()
}
