//! The message data available to expressions, and helpers for parsing options.
//!
//! Truncated data counts as absent, because a message must not be dropped over an option that the server does not
//! need (RFC 9915 §16).

use super::ast::DuidPart;

/// A message and its client's state.
#[derive(Debug, Clone, Copy, Default)]
pub struct Facts<'a> {
    pub message_type: u8,
    pub transaction_id: [u8; 3],
    pub options: &'a [u8],
    /// Ordered from the server towards the client.
    pub relays: &'a [RelayFacts<'a>],
    /// Name of the receiving interface.
    pub interface: &'a str,
    pub source: [u8; 16],
    pub destination: [u8; 16],
    /// Datagram length in bytes.
    pub len: usize,
    /// The name of the client's link.
    pub link: &'a str,
    /// The client's MAC address, from the most reliable source.
    pub mac: Option<[u8; 6]>,
    /// Whether the client has a host reservation.
    pub is_known: bool,
    /// Pools in which the client has leases.
    pub pools: &'a [&'a str],
}

/// One Relay-forward level.
#[derive(Debug, Clone, Copy)]
pub struct RelayFacts<'a> {
    pub link_address: [u8; 16],
    pub peer_address: [u8; 16],
    pub options: &'a [u8],
}

impl<'a> RelayFacts<'a> {
    /// The data of the first option with this code.
    pub(crate) fn option(&self, code: u16) -> Option<&'a [u8]> {
        let mut rest = self.options;
        std::iter::from_fn(|| take_option(&mut rest))
            .find(|(found, _)| *found == code)
            .map(|(_, data)| data)
    }
}

/// Consumes an item with a two-byte length prefix.
pub(super) fn take_item<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, tail) = rest.split_first_chunk()?;
    let (item, tail) = tail.split_at_checked(u16::from_be_bytes(*len).into())?;
    *rest = tail;
    Some(item)
}

/// Consumes an option and returns its code and data.
pub(super) fn take_option<'a>(rest: &mut &'a [u8]) -> Option<(u16, &'a [u8])> {
    let (code, tail) = rest.split_first_chunk()?;
    *rest = tail;
    Some((u16::from_be_bytes(*code), take_item(rest)?))
}

/// Extracts a DUID field, if the DUID's type has it (RFC 9915 §11).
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
