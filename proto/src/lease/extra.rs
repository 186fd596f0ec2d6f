//! A lease's optional fields, packed into one allocation. Every relayed lease has them.
//!
//! The layout is a flags byte, each flagged part, then the relay chain. It never leaves the process. Equal fields
//! produce equal bytes.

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
/// If unset, the peer-address is stored only in the chain, at [`PEER_IN_CHAIN`].
const HAS_PEER: u8 = 16;
const HAS_INTERFACE: u8 = 32;
/// Position of the first Relay-forward's peer-address (RFC 9915 §9).
const PEER_IN_CHAIN: Range<usize> = 18..34;

/// How a client can be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RelayData<'a> {
    /// The innermost peer-address, or the source address of a direct message.
    pub peer_address: Ipv6Addr,
    /// The Relay-forward chain without the client's message. Empty for a direct message.
    pub relay_chain: &'a [u8],
    /// Reply address and UDP port of the outermost relay. `None` for a direct message, or if not recorded.
    pub relay_source: Option<(Ipv6Addr, u16)>,
}

/// Reads the layout.
#[derive(Clone, Copy)]
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    #[inline]
    fn has(self, flag: u8) -> bool {
        self.0.first().is_some_and(|flags| flags & flag != 0)
    }

    #[inline]
    fn after_interface(self) -> &'a [u8] {
        self.0.get(if self.has(HAS_INTERFACE) { 9 } else { 1 }..).unwrap_or_default()
    }

    /// Returns the encoded name and the bytes after it.
    #[inline]
    fn split_at_name(self) -> Option<(&'a [u8], &'a [u8])> {
        let mut rest = self.after_interface();
        let len = if self.has(HAS_NAME) { prost::decode_length_delimiter(&mut rest).ok()? } else { 0 };
        rest.split_at_checked(len)
    }

    #[inline]
    pub(super) fn relay(self) -> Option<RelayData<'a>> {
        let (_, mut rest) = self.split_at_name().filter(|_| self.has(HAS_RELAY))?;
        let address = |bytes: &[u8]| <[u8; 16]>::try_from(bytes).ok().map(Ipv6Addr::from);
        let mut relay_source = None;
        if self.has(HAS_SOURCE) {
            let (source, port) = rest.split_off(..18)?.split_last_chunk()?;
            relay_source = Some((address(source)?, u16::from_be_bytes(*port)));
        }
        let peer = if self.has(HAS_PEER) { rest.split_off(..16) } else { rest.get(PEER_IN_CHAIN) };
        Some(RelayData { peer_address: address(peer?)?, relay_chain: rest, relay_source })
    }

    #[inline]
    pub(super) fn encoded_name(self) -> Option<&'a [u8]> {
        self.split_at_name().filter(|_| self.has(HAS_NAME)).map(|(name, _)| name)
    }
}

/// Optional lease fields, stored separately to keep plain leases small. Clones share the allocation.
#[derive(Clone)]
pub struct LeaseExtra(ThinArc<(), u8>);

impl LeaseExtra {
    #[must_use]
    pub fn new(relay: Option<RelayData<'_>>, reconfigure: bool, name: Option<&NameState>) -> Self {
        let mut bytes = SmallVec::<[u8; 256]>::new();
        bytes.push(if reconfigure { RECONFIGURE } else { 0 });
        let mut add = |flag: u8, part: &[u8]| {
            bytes[0] |= flag;
            bytes.extend_from_slice(part);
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
        Self(ThinArc::from_header_and_slice((), &bytes))
    }

    /// `bytes` must come from [`LeaseExtra::as_bytes`].
    #[must_use]
    #[inline]
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self(ThinArc::from_header_and_slice((), bytes))
    }

    #[must_use]
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0.slice
    }

    #[inline]
    fn fields(&self) -> Fields<'_> {
        Fields(&self.0.slice)
    }

    /// Identifies the client interface that has the lease. 0 if unknown.
    #[must_use]
    #[inline]
    pub fn interface(extra: Option<&Self>) -> u64 {
        let bytes = extra
            .filter(|extra| extra.fields().has(HAS_INTERFACE))
            .and_then(|extra| extra.0.slice[1..].first_chunk());
        bytes.map_or(0, |bytes| u64::from_be_bytes(*bytes))
    }

    /// `extra` with the interface replaced, or `None` if that leaves no field.
    #[must_use]
    #[inline]
    pub fn with_interface(extra: Option<Self>, interface: u64) -> Option<Self> {
        if Self::interface(extra.as_ref()) == interface {
            return extra;
        }
        Some(Self::replace_interface(extra.as_ref(), interface)).filter(|extra| extra.fields().has(u8::MAX))
    }

    fn replace_interface(extra: Option<&Self>, interface: u64) -> Self {
        let mut bytes = SmallVec::<[u8; 256]>::new();
        bytes.push(extra.map_or(0, |extra| extra.0.slice[0] & !HAS_INTERFACE));
        if interface != 0 {
            bytes[0] |= HAS_INTERFACE;
            bytes.extend_from_slice(&interface.to_be_bytes());
        }
        bytes.extend_from_slice(extra.map(|extra| extra.fields().after_interface()).unwrap_or_default());
        Self(ThinArc::from_header_and_slice((), &bytes))
    }

    /// The route to the client. Recorded if the client is behind relays (LQ-07) or accepts Reconfigure (SV-406).
    #[must_use]
    #[inline]
    pub fn relay(&self) -> Option<RelayData<'_>> {
        self.fields().relay()
    }

    /// Whether the client accepted Reconfigure and was given its key (SV-401). The key is derived when it is needed,
    /// and never stored.
    #[must_use]
    #[inline]
    pub fn reconfigure(&self) -> bool {
        self.fields().has(RECONFIGURE)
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
        self.fields().encoded_name()
    }

    /// A copy of `extra`, or an empty value, with the name replaced.
    #[must_use]
    pub fn with_name(extra: Option<&Self>, name: &NameState) -> Self {
        let named = Self::new(extra.and_then(Self::relay), extra.is_some_and(Self::reconfigure), Some(name));
        match Self::interface(extra) {
            0 => named,
            interface => Self::replace_interface(Some(&named), interface),
        }
    }

    /// A copy without the reconfigure flag, for a lease moving to another logical server, whose key the client does
    /// not have.
    #[must_use]
    pub fn without_key(&self) -> Self {
        Self::new(self.relay(), false, self.name().as_ref())
    }

    /// Packed size in bytes.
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
            .field("interface", &Self::interface(Some(self)))
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_field_combinations_round_trip_and_are_distinct() {
        let (bytes, peer_address) = ([7; 3000], Ipv6Addr::from([7; 16]));
        let mut relays = vec![None];
        for relay_chain in [&bytes[..0], &bytes[..33], &bytes[..34], &bytes, &[8; 40]] {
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
                    let fixed = LeaseExtra::with_interface(Some(extra.clone()), 7);
                    let renamed = LeaseExtra::with_name(fixed.as_ref(), &long);
                    assert_eq!((LeaseExtra::interface(Some(&renamed)), renamed.relay()), (7, relay));
                    assert!(!seen.contains(&extra));
                    seen.push(extra);
                }
            }
        }
    }
}
