//! Reads and writes the fields common to leases and updates, in field number order.

use crate::lease::extra::{LeaseExtra, RelayData};
use crate::lease::wire::with_later_fields;
use crate::types::{BindingKey, Duid, Iaid, LinkId, Prefix};
use crate::v1;
use prost::Message;
use prost::encoding::WireType;
use std::net::Ipv6Addr;

#[inline]
fn key(field: u8, kind: WireType) -> u64 {
    u64::from(field) << 3 | kind as u64
}

pub struct Writer<'a>(pub &'a mut Vec<u8>);

impl Writer<'_> {
    #[inline]
    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.0.push(value.to_le_bytes()[0]);
    }

    #[inline]
    pub fn number(&mut self, field: u8, value: impl Into<u64>) {
        let value = value.into();
        if value != 0 {
            self.varint(key(field, WireType::Varint));
            self.varint(value);
        }
    }

    #[inline]
    pub fn bytes(&mut self, field: u8, bytes: &[u8]) {
        self.varint(key(field, WireType::LengthDelimited));
        self.varint(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    /// Writes a nested message. Reserves one byte for the length, and shifts the body if the length needs more.
    #[inline]
    pub fn message(&mut self, field: u8, write: impl FnOnce(&mut Self)) {
        self.bytes(field, &[]);
        let start = self.0.len();
        write(self);
        let end = self.0.len();

        if let Ok(len @ ..0x80) = u8::try_from(end - start) {
            self.0[start - 1] = len;
            return;
        }

        // Append the length, move its first byte to the reserved place, and rotate its other bytes before the body.
        self.varint((end - start) as u64);
        let extra_len = self.0.len() - end - 1;
        self.0[start - 1] = self.0.remove(end);
        self.0[start..].rotate_right(extra_len);
    }

    pub fn prefix(&mut self, field: u8, prefix: Prefix) {
        self.message(field, |out| {
            out.bytes(1, &prefix.bits().to_be_bytes());
            out.number(2, prefix.len_bits());
        });
    }

    pub(super) fn binding(&mut self, field: u8, binding: &BindingKey) {
        self.message(field, |out| {
            out.number(1, binding.link.0);
            out.bytes(2, binding.duid.as_bytes());
            out.number(3, v1::IaKind::from(binding.kind) as u64);
            out.number(4, binding.iaid.0);
        });
    }

    /// The three fields `relay`, `reconfigure` and `name`.
    pub(super) fn extra(&mut self, first_field: u8, extra: Option<&LeaseExtra>) {
        let Some(extra) = extra else { return };

        if let Some(relay) = extra.relay() {
            self.message(first_field, |out| {
                out.bytes(1, &relay.peer_address.octets());
                if !relay.relay_chain.is_empty() {
                    out.bytes(2, relay.relay_chain);
                }
                if let Some((address, port)) = relay.relay_source {
                    out.bytes(3, &address.octets());
                    out.number(4, port);
                }
            });
        }

        self.number(first_field + 1, extra.reconfigure());
        if let Some(name) = extra.encoded_name() {
            self.bytes(first_field + 2, name);
        }
    }

    /// The extra fields from 30 on.
    pub(super) fn later_fields(&mut self, extra: Option<&LeaseExtra>) {
        self.number(30, LeaseExtra::interface(extra));
        self.number(31, LeaseExtra::first_binding(extra));
        let server_interface = LeaseExtra::server_interface(extra);
        if !server_interface.is_empty() {
            self.bytes(32, server_interface.as_bytes());
        }
    }
}

/// Unexpected fields are left unread, which makes [`Reader::end`] fail.
pub struct Reader<'a>(pub &'a [u8]);

fn address(bytes: &[u8]) -> Option<Ipv6Addr> {
    <[u8; 16]>::try_from(bytes).ok().map(Ipv6Addr::from)
}

impl<'a> Reader<'a> {
    /// If `field` is next, returns the varint after its key and the remaining input. Inlining makes the key a
    /// constant, and lets the processor predict each field's length separately.
    #[inline(always)]
    fn peek(&self, field: u8, kind: WireType) -> Option<(u64, &'a [u8])> {
        // Fields from 16 on have a two-byte key.
        let first = key(field, kind).to_le_bytes()[0];
        let rest = if field < 16 {
            self.0.strip_prefix(&[first])
        } else {
            self.0.strip_prefix(&[first | 0x80, field >> 4])
        }?;

        let mut value = 0;
        for (at, &byte) in rest.iter().enumerate() {
            // The tenth byte holds only the highest bit.
            if at == 9 && byte > 1 {
                break;
            }
            value |= u64::from(byte & 0x7f) << (7 * at);
            if byte < 0x80 {
                return Some((value, &rest[at + 1..]));
            }
        }
        None
    }

    /// Returns 0 if the field is absent, or `None` if the value does not fit in `N`.
    #[inline(always)]
    pub fn number<N: TryFrom<u64>>(&mut self, field: u8) -> Option<N> {
        let (value, rest) = self.peek(field, WireType::Varint).unwrap_or((0, self.0));
        self.0 = rest;
        value.try_into().ok()
    }

    #[inline(always)]
    pub fn bytes(&mut self, field: u8) -> Option<&'a [u8]> {
        let (len, rest) = self.peek(field, WireType::LengthDelimited)?;
        let (bytes, rest) = rest.split_at_checked(len.try_into().ok()?)?;
        self.0 = rest;
        Some(bytes)
    }

    #[inline]
    pub fn end<T>(self, value: T) -> Option<T> {
        self.0.is_empty().then_some(value)
    }

    pub fn prefix(&mut self, field: u8) -> Option<Prefix> {
        let mut reader = Self(self.bytes(field)?);
        let prefix = Prefix::new(address(reader.bytes(1)?)?.to_bits(), reader.number(2)?).ok()?;
        reader.end(prefix)
    }

    pub(super) fn binding(&mut self, field: u8) -> Option<BindingKey> {
        let mut reader = Self(self.bytes(field)?);
        let binding = BindingKey {
            link: LinkId(reader.number(1)?),
            duid: Duid::new(reader.bytes(2)?).ok()?,
            kind: reader.number::<i32>(3)?.try_into().ok()?,
            iaid: Iaid(reader.number(4)?),
        };
        reader.end(binding)
    }

    /// Reads `relay`, `reconfigure` and `name`. Returns `Some(None)` if all are absent.
    pub(super) fn extra(&mut self, first_field: u8) -> Option<Option<LeaseExtra>> {
        let relay = match self.bytes(first_field) {
            Some(bytes) => Some(Self(bytes).relay()?),
            None => None,
        };
        let reconfigure = self.number::<u64>(first_field + 1)? != 0;
        let name = self
            .bytes(first_field + 2)
            .map(v1::NameState::decode)
            .transpose()
            .ok()?;

        let has_any = relay.is_some() || reconfigure || name.is_some();
        Some(has_any.then(|| LeaseExtra::new(relay, reconfigure, name.as_ref())))
    }

    /// Adds the fields from 30 on to `extra`.
    pub(super) fn later_fields(&mut self, extra: Option<LeaseExtra>) -> Option<Option<LeaseExtra>> {
        let client_interface = self.number(30)?;
        let first_binding = self.number(31)?;
        let server_interface = str::from_utf8(self.bytes(32).unwrap_or_default()).ok()?;
        Some(with_later_fields(
            extra,
            client_interface,
            first_binding,
            server_interface,
        ))
    }

    fn relay(mut self) -> Option<RelayData<'a>> {
        let relay = RelayData {
            peer_address: address(self.bytes(1)?)?,
            relay_chain: self.bytes(2).unwrap_or_default(),
            relay_source: match self.bytes(3) {
                Some(source) => Some((address(source)?, self.number(4)?)),
                None => None,
            },
        };
        self.end(relay)
    }
}
