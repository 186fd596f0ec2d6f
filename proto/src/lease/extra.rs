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
const HAS_FIRST_BINDING: u8 = 64;
const HAS_SERVER_INTERFACE: u8 = 128;
/// The parts that come first, in their order. Each is a length byte and a value.
const LEADING: [u8; 3] = [HAS_INTERFACE, HAS_FIRST_BINDING, HAS_SERVER_INTERFACE];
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

impl RelayData<'static> {
    /// For a client about whose route nothing is known.
    pub const NONE: Self = Self {
        peer_address: Ipv6Addr::UNSPECIFIED,
        relay_chain: &[],
        relay_source: None,
    };
}

/// Reads the layout.
#[derive(Clone, Copy)]
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    #[inline]
    fn has(self, flag: u8) -> bool {
        self.0.first().is_some_and(|flags| flags & flag != 0)
    }

    /// Returns the values of the [`LEADING`] parts, which are empty if absent, and the bytes after them.
    #[inline]
    fn split_leading(self) -> ([&'a [u8]; 3], &'a [u8]) {
        let mut values = [&[][..]; 3];
        let mut rest = self.0.get(1..).unwrap_or_default();
        for (value, flag) in values.iter_mut().zip(LEADING) {
            if self.has(flag)
                && let Some((len, after)) = rest.split_first()
            {
                (*value, rest) = after
                    .split_at_checked(usize::from(*len))
                    .unwrap_or_default();
            }
        }
        (values, rest)
    }

    #[inline]
    pub(super) fn first_binding(self) -> u64 {
        let ([_, value, _], _) = self.split_leading();
        value.try_into().map_or(0, u64::from_be_bytes)
    }

    #[inline]
    pub(super) fn server_interface(self) -> &'a str {
        let ([_, _, name], _) = self.split_leading();
        str::from_utf8(name).unwrap_or_default()
    }

    /// Returns the encoded name and the bytes after it.
    #[inline]
    fn split_at_name(self) -> Option<(&'a [u8], &'a [u8])> {
        let (_, mut rest) = self.split_leading();
        let len = if self.has(HAS_NAME) {
            prost::decode_length_delimiter(&mut rest).ok()?
        } else {
            0
        };
        rest.split_at_checked(len)
    }

    #[inline]
    pub(super) fn relay(self) -> Option<RelayData<'a>> {
        if !self.has(HAS_RELAY) {
            return None;
        }

        let (_, mut rest) = self.split_at_name()?;
        let address = |bytes: &[u8]| <[u8; 16]>::try_from(bytes).ok().map(Ipv6Addr::from);

        let mut relay_source = None;
        if self.has(HAS_SOURCE) {
            let (source, port) = rest.split_off(..18)?.split_last_chunk()?;
            relay_source = Some((address(source)?, u16::from_be_bytes(*port)));
        }

        let peer = if self.has(HAS_PEER) {
            rest.split_off(..16)
        } else {
            rest.get(PEER_IN_CHAIN)
        };
        Some(RelayData {
            peer_address: address(peer?)?,
            relay_chain: rest,
            relay_source,
        })
    }

    #[inline]
    pub(super) fn encoded_name(self) -> Option<&'a [u8]> {
        if !self.has(HAS_NAME) {
            return None;
        }
        self.split_at_name().map(|(name, _)| name)
    }
}

/// Optional lease fields, stored separately to keep plain leases small. Clones share the allocation.
#[derive(Clone)]
pub struct LeaseExtra(ThinArc<(), u8>);

impl LeaseExtra {
    #[must_use]
    pub fn new(relay: Option<RelayData<'_>>, reconfigure: bool, name: Option<&NameState>) -> Self {
        let mut bytes = SmallVec::<u8, 256>::new();
        bytes.push(if reconfigure { RECONFIGURE } else { 0 });
        let mut add = |flag: u8, part: &[u8]| {
            bytes[0] |= flag;
            bytes.extend_from_slice_copy(part);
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
        let Some(extra) = extra else { return 0 };
        let ([value, ..], _) = extra.fields().split_leading();
        value.try_into().map_or(0, u64::from_be_bytes)
    }

    /// `extra` with the interface replaced, or `None` if that leaves no field.
    #[must_use]
    #[inline]
    pub fn with_interface(extra: Option<Self>, interface: u64) -> Option<Self> {
        if Self::interface(extra.as_ref()) == interface {
            return extra;
        }
        Self::with_number(extra.as_ref(), HAS_INTERFACE, interface)
    }

    /// The [id](crate::types::BindingKey::id) of the binding to which the lease was first assigned. 0 unless it has
    /// passed to another client on its line.
    #[must_use]
    #[inline]
    pub fn first_binding(extra: Option<&Self>) -> u64 {
        extra.map_or(0, |extra| extra.fields().first_binding())
    }

    /// `extra` with the first binding replaced, or `None` if that leaves no field.
    #[must_use]
    #[inline]
    pub fn with_first_binding(extra: Option<Self>, id: u64) -> Option<Self> {
        if Self::first_binding(extra.as_ref()) == id {
            return extra;
        }
        Self::with_number(extra.as_ref(), HAS_FIRST_BINDING, id)
    }

    /// The frontend's interface on which a directly attached router was heard. Empty for other clients.
    #[must_use]
    #[inline]
    pub fn server_interface(extra: Option<&Self>) -> &str {
        extra.map_or("", |extra| extra.fields().server_interface())
    }

    /// `extra` with the server's interface replaced, or `None` if that leaves no field.
    #[must_use]
    #[inline]
    pub fn with_server_interface(extra: Option<Self>, name: &str) -> Option<Self> {
        if Self::server_interface(extra.as_ref()) == name {
            return extra;
        }
        Self::with_leading(extra.as_ref(), HAS_SERVER_INTERFACE, name.as_bytes())
    }

    fn with_number(extra: Option<&Self>, flag: u8, number: u64) -> Option<Self> {
        let bytes = number.to_be_bytes();
        Self::with_leading(extra, flag, if number == 0 { &[] } else { &bytes })
    }

    fn with_leading(extra: Option<&Self>, flag: u8, value: &[u8]) -> Option<Self> {
        let fields = extra.map_or(Fields(&[0]), Self::fields);
        let (mut values, _) = fields.split_leading();
        for (old, part) in values.iter_mut().zip(LEADING) {
            if part == flag {
                *old = value;
            }
        }

        let joined = Self::join(values, fields);
        let has_any_field = joined.fields().has(u8::MAX);
        has_any_field.then_some(joined)
    }

    /// Combines leading values with the other parts of `fields`. Omits values that are too long for their length byte.
    fn join(values: [&[u8]; 3], fields: Fields<'_>) -> Self {
        let mut bytes = SmallVec::<u8, 256>::from(&fields.0[..1]);
        for (value, flag) in values.into_iter().zip(LEADING) {
            bytes[0] &= !flag;
            if let Ok(len @ 1..) = u8::try_from(value.len()) {
                bytes[0] |= flag;
                bytes.push(len);
                bytes.extend_from_slice_copy(value);
            }
        }

        bytes.extend_from_slice_copy(fields.split_leading().1);
        Self::from_bytes(&bytes)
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
        let named = Self::new(
            extra.and_then(Self::relay),
            extra.is_some_and(Self::reconfigure),
            Some(name),
        );
        match extra {
            Some(extra) if LEADING.iter().any(|flag| extra.fields().has(*flag)) => {
                Self::join(extra.fields().split_leading().0, named.fields())
            }
            _ => named,
        }
    }

    /// A copy with the reconfigure flag.
    #[must_use]
    pub fn with_key(&self) -> Self {
        let flagged = Self::new(self.relay(), true, self.name().as_ref());
        Self::join(self.fields().split_leading().0, flagged.fields())
    }

    /// A copy without the reconfigure flag, for a lease moving to another logical server, whose key the client does
    /// not have.
    #[must_use]
    pub fn without_key(&self) -> Self {
        // The client's interface is dropped too, because log entries of released formats must keep their effect.
        let ([_, first_binding, server_interface], _) = self.fields().split_leading();
        let keyless = Self::new(self.relay(), false, self.name().as_ref());
        Self::join([&[], first_binding, server_interface], keyless.fields())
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
            .field("first_binding", &Self::first_binding(Some(self)))
            .field("server_interface", &Self::server_interface(Some(self)))
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_field_combinations_round_trip_and_are_distinct() {
        let bytes = [7; 3000];
        let peer_address = Ipv6Addr::from([7; 16]);
        let mut relays = vec![None];
        for relay_chain in [&bytes[..0], &bytes[..33], &bytes[..34], &bytes, &[8; 40]] {
            for relay_source in [
                None,
                Some((Ipv6Addr::UNSPECIFIED, 0)),
                Some((Ipv6Addr::LOCALHOST, 547)),
            ] {
                relays.push(Some(RelayData {
                    peer_address,
                    relay_chain,
                    relay_source,
                }));
            }
        }

        let long = NameState {
            fqdn: "n".repeat(253),
            flags: 1,
            dns_state: 2,
        };

        let mut seen = Vec::new();
        for relay in relays {
            for name in [None, Some(NameState::default()), Some(long.clone())] {
                for reconfigure in [false, true] {
                    let extra = LeaseExtra::new(relay, reconfigure, name.as_ref());
                    assert_eq!(
                        (extra.relay(), extra.reconfigure(), &extra.name()),
                        (relay, reconfigure, &name)
                    );
                    assert_eq!(
                        extra.without_key(),
                        LeaseExtra::new(relay, false, name.as_ref())
                    );
                    let fixed = LeaseExtra::with_interface(Some(extra.clone()), 7);
                    let fixed = LeaseExtra::with_server_interface(fixed, "ppp0");
                    let fixed = LeaseExtra::with_first_binding(fixed, 9);
                    let renamed = LeaseExtra::with_name(fixed.as_ref(), &long);
                    assert_eq!(LeaseExtra::first_binding(Some(&renamed.without_key())), 9);
                    assert_eq!(LeaseExtra::server_interface(Some(&renamed)), "ppp0");
                    assert_eq!(
                        (LeaseExtra::interface(Some(&renamed)), renamed.relay()),
                        (7, relay)
                    );
                    assert!(!seen.contains(&extra));
                    seen.push(extra);
                }
            }
        }
    }
}
