//! What a test may ask about one message, and the parts of its options.
//!
//! What is cut short counts as absent, since a message must not be dropped for an option that the server does not need
//! (RFC 9915 §16).

use super::tree::DuidPart;

/// One message, and what is known of its client.
#[derive(Debug, Clone, Copy, Default)]
pub struct Facts<'a> {
    /// The type of the client's message.
    pub message_type: u8,
    /// Its transaction id.
    pub transaction_id: [u8; 3],
    /// Its options.
    pub options: &'a [u8],
    /// The relays, beginning with the one next to the server.
    pub relays: &'a [RelayFacts<'a>],
    /// The name of the interface that heard the datagram.
    pub interface: &'a str,
    /// The address from which the datagram came.
    pub source: [u8; 16],
    /// The address to which it was sent.
    pub destination: [u8; 16],
    /// Its length in octets.
    pub len: usize,
    /// The name of the client's link.
    pub link: &'a str,
    /// Whether the client is a host.
    pub is_known: bool,
    /// The names of the pools from which it has leases.
    pub pools: &'a [&'a str],
}

/// One Relay-forward level.
#[derive(Debug, Clone, Copy)]
pub struct RelayFacts<'a> {
    /// Its link-address.
    pub link_address: [u8; 16],
    /// Its peer-address.
    pub peer_address: [u8; 16],
    /// Its options.
    pub options: &'a [u8],
}

/// Takes the next item, which has its length in two octets before it.
pub(super) fn take_item<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, tail) = rest.split_first_chunk()?;
    let (item, tail) = tail.split_at_checked(u16::from_be_bytes(*len).into())?;
    *rest = tail;
    Some(item)
}

/// Takes the code and the data of the next option.
pub(super) fn take_option<'a>(rest: &mut &'a [u8]) -> Option<(u16, &'a [u8])> {
    let (code, tail) = rest.split_first_chunk()?;
    *rest = tail;
    Some((u16::from_be_bytes(*code), take_item(rest)?))
}

/// A part of a DUID, if DUIDs of its type have it. Source: RFC 9915 §11.
pub(super) fn duid_part(duid: &[u8], part: DuidPart) -> Option<&[u8]> {
    match (u16::from_be_bytes(*duid.first_chunk()?), part) {
        (_, DuidPart::Type) => duid.get(..2),
        (1 | 3, DuidPart::HardwareType) => duid.get(2..4),
        (1, DuidPart::Time) => duid.get(4..8),
        (1, DuidPart::LinkLayer) => duid.get(8..),
        (3, DuidPart::LinkLayer) => duid.get(4..),
        (2, DuidPart::Enterprise) => duid.get(2..6),
        (2, DuidPart::Identifier) => duid.get(6..),
        (4, DuidPart::Identifier) => duid.get(2..),
        _ => None,
    }
}
