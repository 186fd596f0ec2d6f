//! A byte-level builder for valid and malformed messages (RFC 9915 §8, §9, §21).
//!
//! It writes exactly the bytes requested.

use std::net::Ipv6Addr;

use super::{code, kind};
use crate::netns::Prefix;

/// A message builder.
#[derive(Clone, Debug)]
pub struct Message(Vec<u8>);

impl Message {
    /// A header without options. Only the low 24 bits of the transaction id are used.
    #[must_use]
    pub fn new(kind: u8, transaction_id: u32) -> Self {
        let [_, id @ ..] = transaction_id.to_be_bytes();
        Self([&[kind][..], &id].concat())
    }

    /// A Relay-forward level around `inner`.
    #[must_use]
    pub fn relayed(level: &Level, inner: &Self) -> Self {
        let mut bytes = vec![kind::RELAY_FORWARD, level.hop_count];
        bytes.extend(level.link.octets());
        bytes.extend(level.peer.octets());
        bytes.extend(&level.options);
        Self(bytes).option(code::RELAY_MESSAGE, &inner.0)
    }

    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self(bytes.to_vec())
    }

    #[must_use]
    pub fn option(self, code: u16, data: impl AsRef<[u8]>) -> Self {
        self.raw(option(code, data))
    }

    /// Appends arbitrary bytes.
    #[must_use]
    pub fn raw(mut self, bytes: impl AsRef<[u8]>) -> Self {
        self.0.extend(bytes.as_ref());
        self
    }

    /// Adds the Client Identifier, and the Server Identifier if this type of message needs it (RFC 9915 §16).
    #[must_use]
    pub fn identifiers(self, client_id: &[u8], server_id: &[u8]) -> Self {
        let message = self.option(code::CLIENT_ID, client_id);
        match message.0[0] {
            kind::REQUEST | kind::RENEW | kind::RELEASE | kind::DECLINE => {
                message.option(code::SERVER_ID, server_id)
            }
            _ => message,
        }
    }

    /// Adds an Option Request.
    #[must_use]
    pub fn oro(self, codes: &[u16]) -> Self {
        self.option(code::ORO, codes_data(codes))
    }

    /// Adds an IA_NA with these addresses and all times 0.
    #[must_use]
    pub fn na(self, iaid: u32, addresses: &[Prefix]) -> Self {
        let inner: Vec<u8> = addresses
            .iter()
            .flat_map(|address| ia_address(*address, 0, 0))
            .collect();
        self.option(code::IA_NA, ia_data(iaid, 0, 0, &inner))
    }

    /// Adds an IA_PD with these prefixes and all times 0.
    #[must_use]
    pub fn pd(self, iaid: u32, prefixes: &[Prefix]) -> Self {
        let inner: Vec<u8> = prefixes
            .iter()
            .flat_map(|prefix| ia_prefix(*prefix, 0, 0))
            .collect();
        self.option(code::IA_PD, ia_data(iaid, 0, 0, &inner))
    }

    #[must_use]
    pub fn truncate(mut self, length: usize) -> Self {
        self.0.truncate(length);
        self
    }

    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// One Relay-forward level, without its Relay Message.
#[derive(Clone, Debug)]
pub struct Level {
    hop_count: u8,
    link: Ipv6Addr,
    peer: Ipv6Addr,
    options: Vec<u8>,
}

impl Level {
    /// A level with this link-address and a fixed link-local peer-address.
    #[must_use]
    pub fn on(link: &str) -> Self {
        Self::new(link.parse().expect("a constant that is an address"), 0x77)
    }

    /// A level whose link-local peer-address ends in `peer`.
    #[must_use]
    pub fn new(link: Ipv6Addr, peer: u32) -> Self {
        let peer = Ipv6Addr::from_bits((0xfe80 << 112) | u128::from(peer));
        Self {
            hop_count: 0,
            link,
            peer,
            options: Vec::new(),
        }
    }

    /// Sets the hop-count.
    #[must_use]
    pub fn hop(mut self, hop_count: u8) -> Self {
        self.hop_count = hop_count;
        self
    }

    /// Adds an option, before the Relay Message.
    #[must_use]
    pub fn option(mut self, code: u16, data: impl AsRef<[u8]>) -> Self {
        self.options.extend(option(code, data));
        self
    }
}

/// Parses an `ADDRESS/LENGTH` literal.
///
/// # Panics
///
/// If the text is malformed.
#[must_use]
pub fn cidr(text: &str) -> Prefix {
    text.parse().expect("a constant that is a prefix")
}

/// Encodes an option.
///
/// # Panics
///
/// If the data exceeds 65535 bytes.
#[must_use]
pub fn option(code: u16, data: impl AsRef<[u8]>) -> Vec<u8> {
    let data = data.as_ref();
    let length = u16::try_from(data.len()).expect("at most 65535 bytes of option data");
    [&code.to_be_bytes()[..], &length.to_be_bytes(), data].concat()
}

/// Encodes an option with an arbitrary length field.
#[must_use]
pub fn option_claiming(code: u16, length: u16, data: &[u8]) -> Vec<u8> {
    [&code.to_be_bytes()[..], &length.to_be_bytes(), data].concat()
}

/// The data of an IA_NA or IA_PD.
#[must_use]
pub fn ia_data(iaid: u32, t1: u32, t2: u32, inner: &[u8]) -> Vec<u8> {
    [
        &iaid.to_be_bytes()[..],
        &t1.to_be_bytes(),
        &t2.to_be_bytes(),
        inner,
    ]
    .concat()
}

/// An IAADDR option.
#[must_use]
pub fn ia_address(address: Prefix, preferred: u32, valid: u32) -> Vec<u8> {
    let times = [preferred.to_be_bytes(), valid.to_be_bytes()].concat();
    option(
        code::IA_ADDR,
        [&address.address.octets()[..], &times].concat(),
    )
}

/// An IAPREFIX option.
#[must_use]
pub fn ia_prefix(prefix: Prefix, preferred: u32, valid: u32) -> Vec<u8> {
    let times = [preferred.to_be_bytes(), valid.to_be_bytes()].concat();
    option(
        code::IA_PREFIX,
        [&times[..], &[prefix.length], &prefix.address.octets()].concat(),
    )
}

/// The data of a list of option codes.
#[must_use]
pub fn codes_data(codes: &[u16]) -> Vec<u8> {
    codes.iter().flat_map(|code| code.to_be_bytes()).collect()
}
