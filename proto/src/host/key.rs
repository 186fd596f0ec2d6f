//! The key that identifies a host: some fields of a message, written as one string of octets, so that one look-up finds
//! the host.

use std::borrow::Borrow;
use std::sync::Arc;

/// A field of a key. If two hosts fit a message, the host whose key has the later field in this list wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyField {
    /// The name of the link.
    Link,
    /// Interface-Id.
    InterfaceId,
    /// Remote-Id, with its enterprise number.
    RemoteId,
    /// Subscriber-Id.
    SubscriberId,
    /// Hardware type and address.
    LinkLayer,
    /// The client's DUID.
    Duid,
}

impl KeyField {
    /// Whether keys of this [shape](HostKey::shape) have the field.
    #[must_use]
    pub fn is_in(self, shape: u8) -> bool {
        shape >> self as u8 & 1 == 1
    }
}

/// A value for each [`KeyField`], in their order. An empty value means that the field is absent.
pub type KeyFields<'a> = [&'a [u8]; 6];

/// The shape, then length and value of each field that is present. Keys are stored on disk, so this form must not
/// change.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostKey(Arc<[u8]>);

impl HostKey {
    /// Whether a client with this DUID is the host. `hardware` is its link-layer address without the type, or empty if
    /// that is not known. `None` if it depends on what relays say.
    #[must_use]
    pub fn fits(&self, client: &crate::words::Duid, hardware: &[u8]) -> Option<bool> {
        let [_, port @ .., link_layer, duid] = self.fields();
        let (client, address) = (client.as_bytes(), link_layer.get(2..));
        let is_in_duid =
            address.is_some_and(|address| matches!(client, [0, 1 | 3, ..]) && client.ends_with(address));
        let is_machine = if !duid.is_empty() {
            duid == client
        } else if hardware.is_empty() {
            is_in_duid.then_some(true)?
        } else {
            // A cloned machine has the DUID of another, and only relays tell the two apart.
            Some(address? == hardware).filter(|is_same| *is_same || !is_in_duid)?
        };
        (!is_machine || port.iter().all(|field| field.is_empty())).then_some(is_machine)
    }

    /// The longest value of a field, in octets.
    pub const FIELD_LEN_MAX: usize = 255;

    pub(super) fn new(fields: &KeyFields<'_>) -> Self {
        let mut octets = Vec::new();
        Self::write(Self::shape_of(fields), fields, |part| octets.extend_from_slice(part));
        Self(octets.into())
    }

    /// The shape of a key with these fields. Fields that are empty or too long are left out.
    #[must_use]
    pub fn shape_of(fields: &KeyFields<'_>) -> u8 {
        let is_there = |value: &[u8]| (1..=Self::FIELD_LEN_MAX).contains(&value.len());
        fields.iter().rev().fold(0, |shape, value| shape << 1 | u8::from(is_there(value)))
    }

    /// Writes the octets of a key. `shape` must have no other fields than [`HostKey::shape_of`] finds.
    pub fn write(shape: u8, fields: &KeyFields<'_>, mut out: impl FnMut(&[u8])) {
        out(&[shape]);
        for (_, value) in fields.iter().enumerate().filter(|(at, _)| shape >> at & 1 == 1) {
            out(&[u8::try_from(value.len()).unwrap_or(u8::MAX)]);
            out(value);
        }
    }

    /// A key as it was stored or sent; `None` if there are no octets.
    #[must_use]
    pub fn from_octets(octets: &[u8]) -> Option<Self> {
        (!octets.is_empty()).then(|| Self(octets.into()))
    }

    /// The octets.
    #[must_use]
    pub fn octets(&self) -> &[u8] {
        &self.0
    }

    /// Which fields it has: a bit for each.
    #[must_use]
    pub fn shape(&self) -> u8 {
        self.0.first().copied().unwrap_or_default()
    }

    /// Whether the key names a port and not a machine: it has no DUID and no link-layer address. Several clients may
    /// fit it.
    #[must_use]
    pub fn is_port(&self) -> bool {
        !KeyField::Duid.is_in(self.shape()) && !KeyField::LinkLayer.is_in(self.shape())
    }

    /// The name of the link; empty if the host is known on all links.
    #[must_use]
    pub fn link(&self) -> &str {
        str::from_utf8(self.fields()[KeyField::Link as usize]).unwrap_or_default()
    }

    /// The values.
    #[must_use]
    pub fn fields(&self) -> KeyFields<'_> {
        let mut rest = self.0.get(1..).unwrap_or_default();
        std::array::from_fn(|at| {
            let there = rest.split_first().filter(|_| self.shape() >> at & 1 == 1);
            let split = there.and_then(|(len, after)| after.split_at_checked(usize::from(*len)));
            let (value, after) = split.unwrap_or((&[], rest));
            rest = after;
            value
        })
    }
}

impl Borrow<[u8]> for HostKey {
    fn borrow(&self) -> &[u8] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_its_stored_form_and_gives_its_fields_back() {
        let fields: KeyFields<'_> = [b"lan", b"p1", b"", b"s", b"", b""];
        let key = HostKey::new(&fields);
        assert_eq!(key.octets(), b"\x0b\x03lan\x02p1\x01s");
        assert_eq!((key.fields(), key.link(), key.is_port()), (fields, "lan", true));
    }
}
