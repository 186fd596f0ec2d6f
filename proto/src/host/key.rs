//! Host keys: message fields packed into one byte string, so that a single lookup finds the host.

use std::borrow::Borrow;
use std::sync::Arc;

/// A key field, in ascending order of precedence. If two hosts match a message, the one with the later field wins.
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
    /// Whether this client matches the key, or `None` if that depends on relay data. `hardware` is the link-layer
    /// address without the type, or empty if unknown.
    #[must_use]
    pub fn matches(&self, client: &crate::types::Duid, hardware: &[u8]) -> Option<bool> {
        let [_, port @ .., link_layer, duid] = self.fields();
        let (client, address) = (client.as_bytes(), link_layer.get(2..));
        let is_in_duid =
            address.is_some_and(|address| matches!(client, [0, 1 | 3, ..]) && client.ends_with(address));
        let is_machine = if !duid.is_empty() {
            duid == client
        } else if hardware.is_empty() {
            is_in_duid.then_some(true)?
        } else {
            // A cloned machine shares its DUID with the original. Only relay data can distinguish them.
            Some(address? == hardware).filter(|is_same| *is_same || !is_in_duid)?
        };
        (!is_machine || port.iter().all(|field| field.is_empty())).then_some(is_machine)
    }

    /// Maximum field length in bytes.
    pub(crate) const FIELD_LEN_MAX: usize = 255;

    pub(super) fn new(fields: &KeyFields<'_>) -> Self {
        let mut bytes = Vec::new();
        Self::write(Self::shape_of(fields), fields, |part| bytes.extend_from_slice(part));
        Self(bytes.into())
    }

    /// The shape of a key with these fields. Fields that are empty or too long are left out.
    #[must_use]
    pub fn shape_of(fields: &KeyFields<'_>) -> u8 {
        let is_present = |value: &[u8]| (1..=Self::FIELD_LEN_MAX).contains(&value.len());
        fields.iter().rev().fold(0, |shape, value| shape << 1 | u8::from(is_present(value)))
    }

    /// Encodes a key. `shape` must be a subset of [`HostKey::shape_of`] for these fields.
    pub fn write(shape: u8, fields: &KeyFields<'_>, mut out: impl FnMut(&[u8])) {
        out(&[shape]);
        for (_, value) in fields.iter().enumerate().filter(|(at, _)| shape >> at & 1 == 1) {
            out(&[u8::try_from(value.len()).unwrap_or(u8::MAX)]);
            out(value);
        }
    }

    /// Wraps an encoded key. Returns `None` if it is empty.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        (!bytes.is_empty()).then(|| Self(bytes.into()))
    }

    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Bit mask of the fields present.
    #[must_use]
    pub fn shape(&self) -> u8 {
        self.0.first().copied().unwrap_or_default()
    }

    /// Whether the key identifies a port rather than a machine, having neither a DUID nor a link-layer address.
    /// Several clients may match it.
    #[must_use]
    pub fn is_port(&self) -> bool {
        !KeyField::Duid.is_in(self.shape()) && !KeyField::LinkLayer.is_in(self.shape())
    }

    /// The link name, or empty if the host applies to all links.
    #[must_use]
    pub fn link(&self) -> &str {
        str::from_utf8(self.fields()[KeyField::Link as usize]).unwrap_or_default()
    }

    #[must_use]
    pub fn fields(&self) -> KeyFields<'_> {
        let mut rest = self.0.get(1..).unwrap_or_default();
        std::array::from_fn(|at| {
            let present = rest.split_first().filter(|_| self.shape() >> at & 1 == 1);
            let split = present.and_then(|(len, after)| after.split_at_checked(usize::from(*len)));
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
    fn key_encoding_is_stable_and_round_trips() {
        let fields: KeyFields<'_> = [b"lan", b"p1", b"", b"s", b"", b""];
        let key = HostKey::new(&fields);
        assert_eq!(key.as_bytes(), b"\x0b\x03lan\x02p1\x01s");
        assert_eq!((key.fields(), key.link(), key.is_port()), (fields, "lan", true));
    }
}
