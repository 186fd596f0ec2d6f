//! The rare fields of a lease, packed into one allocation. Behind relays every lease has them.
//!
//! The octets are: flags, then each part that the flags name, then the relay chain. They never leave the process. Equal
//! fields give equal octets.

use crate::v1::NameState;
use prost::Message;
use smallvec::SmallVec;
use std::fmt;
use std::net::Ipv6Addr;
use std::ops::Range;
use triomphe::ThinArc;

const RECONFIGURE: u8 = 1;
const HAS_NAME: u8 = 2;
const HAS_RELAY: u8 = 4;
const HAS_SOURCE: u8 = 8;
/// Otherwise the peer-address stands only in the chain, at [`PEER_IN_CHAIN`].
const HAS_PEER: u8 = 16;
/// Where the first Relay-forward has its peer-address (RFC 9915 §9).
const PEER_IN_CHAIN: Range<usize> = 18..34;

/// How a client can be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RelayData<'a> {
    /// The peer-address of the innermost Relay-forward. If the client was heard directly, its own address.
    pub peer_address: Ipv6Addr,
    /// The chain of Relay-forwards without the client's message. Empty if the client was heard directly on its link.
    pub relay_chain: &'a [u8],
    /// The address and UDP port to which answers for the outermost relay go. None without relays, or if they were not
    /// recorded.
    pub relay_source: Option<(Ipv6Addr, u16)>,
}

/// Rare fields of a lease. They are separate so that a plain lease stays small. Clones share them.
#[derive(Clone)]
pub struct LeaseExtra(ThinArc<(), u8>);

impl LeaseExtra {
    /// Packs the fields.
    #[must_use]
    pub fn new(relay: Option<RelayData<'_>>, reconfigure: bool, name: Option<&NameState>) -> Self {
        let mut octets = SmallVec::<[u8; 256]>::new();
        octets.push(if reconfigure { RECONFIGURE } else { 0 });
        let mut add = |flag: u8, part: &[u8]| {
            octets[0] |= flag;
            octets.extend_from_slice(part);
        };
        if let Some(name) = name {
            add(HAS_NAME, &name.encode_length_delimited_to_vec());
        }
        if let Some(relay) = relay {
            if let Some((address, port)) = relay.relay_source {
                add(HAS_SOURCE, &address.octets());
                add(HAS_SOURCE, &port.to_be_bytes());
            }
            let peer = relay.peer_address.octets();
            if relay.relay_chain.get(PEER_IN_CHAIN) != Some(&peer) {
                add(HAS_PEER, &peer);
            }
            add(HAS_RELAY, relay.relay_chain);
        }
        Self(ThinArc::from_header_and_slice((), &octets))
    }

    #[inline]
    fn has(&self, flag: u8) -> bool {
        self.0.slice.first().is_some_and(|flags| flags & flag != 0)
    }

    /// The encoded name, and the octets after it.
    #[inline]
    fn split_at_name(&self) -> Option<(&[u8], &[u8])> {
        let mut rest = self.0.slice.get(1..)?;
        let len = if self.has(HAS_NAME) { prost::decode_length_delimiter(&mut rest).ok()? } else { 0 };
        rest.split_at_checked(len)
    }

    /// How the client can be reached: recorded if it was heard through relays (LQ-07) or accepts Reconfigure (SV-406).
    #[must_use]
    #[inline]
    pub fn relay(&self) -> Option<RelayData<'_>> {
        let (_, mut rest) = self.split_at_name().filter(|_| self.has(HAS_RELAY))?;
        let address = |octets: &[u8]| <[u8; 16]>::try_from(octets).ok().map(Ipv6Addr::from);
        let mut relay_source = None;
        if self.has(HAS_SOURCE) {
            let (source, port) = rest.split_off(..18)?.split_last_chunk()?;
            relay_source = Some((address(source)?, u16::from_be_bytes(*port)));
        }
        let peer = if self.has(HAS_PEER) { rest.split_off(..16) } else { rest.get(PEER_IN_CHAIN) };
        Some(RelayData { peer_address: address(peer?)?, relay_chain: rest, relay_source })
    }

    /// Whether the client accepted Reconfigure and was given its key (SV-401). The key is derived when it is needed,
    /// and never stored.
    #[must_use]
    #[inline]
    pub fn reconfigure(&self) -> bool {
        self.has(RECONFIGURE)
    }

    /// The client's name, and which DNS updates it was promised.
    #[must_use]
    pub fn name(&self) -> Option<NameState> {
        NameState::decode(self.encoded_name()?).ok()
    }

    /// The name as Protobuf.
    #[must_use]
    #[inline]
    pub fn encoded_name(&self) -> Option<&[u8]> {
        self.split_at_name().filter(|_| self.has(HAS_NAME)).map(|(name, _)| name)
    }

    /// These fields, or empty ones, with another name.
    #[must_use]
    pub fn with_name(extra: Option<&Self>, name: &NameState) -> Self {
        Self::new(extra.and_then(Self::relay), extra.is_some_and(Self::reconfigure), Some(name))
    }

    /// A copy without the reconfigure key, for a lease that moves to another logical server. The client has no key of
    /// the new server.
    #[must_use]
    pub fn without_key(&self) -> Self {
        Self::new(self.relay(), false, self.name().as_ref())
    }

    /// The octets that the fields take.
    #[must_use]
    pub fn size(&self) -> usize {
        self.0.slice.len()
    }
}

impl PartialEq for LeaseExtra {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.0.as_ptr() == other.0.as_ptr() || self.0.slice == other.0.slice
    }
}

impl Eq for LeaseExtra {}

impl fmt::Debug for LeaseExtra {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseExtra")
            .field("relay", &self.relay())
            .field("reconfigure", &self.reconfigure())
            .field("name", &self.name())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_combinations_of_fields_come_back_and_differ() {
        let (octets, peer_address) = ([7; 3000], Ipv6Addr::from([7; 16]));
        let mut relays = vec![None];
        for relay_chain in [&octets[..0], &octets[..33], &octets[..34], &octets, &[8; 40]] {
            for relay_source in [None, Some((Ipv6Addr::UNSPECIFIED, 0)), Some((Ipv6Addr::LOCALHOST, 547))] {
                relays.push(Some(RelayData { peer_address, relay_chain, relay_source }));
            }
        }
        let long = NameState { fqdn: "n".repeat(253), flags: 1, dns_state: 2 };
        let mut seen = Vec::new();
        for relay in relays {
            for name in [None, Some(NameState::default()), Some(long.clone())] {
                for reconfigure in [false, true] {
                    let extra = LeaseExtra::new(relay, reconfigure, name.as_ref());
                    assert_eq!(
                        (extra.relay(), extra.reconfigure(), &extra.name()),
                        (relay, reconfigure, &name)
                    );
                    assert_eq!(extra.without_key(), LeaseExtra::new(relay, false, name.as_ref()));
                    assert!(!seen.contains(&extra));
                    seen.push(extra);
                }
            }
        }
    }
}
