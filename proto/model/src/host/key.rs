//! Host keys: message fields packed into one byte string, so that a single lookup finds the host.

use smallvec::SmallVec;
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A key field. If two hosts match a message, the one with the later field up to `Duid` wins. `Iaid` breaks ties.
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
    /// The IAID, big-endian.
    Iaid,
    /// With `LinkLayer`, its alternatives, concatenated. Each has the same length as that field. Otherwise the address
    /// of the relay to which `InterfaceId` belongs. A shape has no room for a ninth field.
    OtherLinkLayersOrRelay,
}

impl KeyField {
    /// Whether keys of this [shape](HostKey::shape) have the field.
    #[must_use]
    pub fn is_in(self, shape: u8) -> bool {
        shape >> self as u8 & 1 == 1
    }
}

/// A value for each [`KeyField`], in their order. An empty value means that the field is absent.
pub type KeyFields<'a> = [&'a [u8]; 8];

type KeyBuffer = SmallVec<u8, 256>;

/// The shape, then length and value of each field that is present. Keys are stored on disk, so this form must not
/// change.
#[derive(Clone)]
pub struct HostKey(Repr);

/// The longest key stored inline. Most keys of a link name and a DUID or MAC address fit.
const INLINE_MAX: usize = 30;

#[derive(Clone)]
enum Repr {
    Inline { len: u8, bytes: [u8; INLINE_MAX] },
    Heap(Arc<[u8]>),
}

impl HostKey {
    /// Whether this client matches the key, or `None` if that depends on relay data. `hardware` is the link-layer
    /// address without the type, or empty if unknown.
    #[must_use]
    pub fn matches(&self, client: &leasehold_proto::types::Duid, hardware: &[u8]) -> Option<bool> {
        let [_, port @ .., link_layer, duid, _, _] = self.fields();
        let client = client.as_bytes();
        let addresses = || self.link_layers().filter_map(|typed| typed.get(2..));
        let is_in_duid = matches!(client, [0, 1 | 3, ..])
            && addresses().any(|address| client.ends_with(address));

        let is_machine = if !duid.is_empty() {
            duid == client
        } else if hardware.is_empty() || link_layer.is_empty() {
            if !is_in_duid {
                return None;
            }
            true
        } else {
            let is_same = addresses().any(|address| address == hardware);
            // A cloned machine shares its DUID with the original. Only relay data can distinguish them.
            if is_in_duid && !is_same {
                return None;
            }
            is_same
        };

        let has_port = port.iter().any(|field| !field.is_empty());
        if is_machine && has_port {
            return None;
        }
        Some(is_machine)
    }

    /// The host's link-layer addresses, each with its hardware type.
    pub fn link_layers(&self) -> impl Iterator<Item = &[u8]> {
        let [.., first, _, _, others] = self.fields();
        let others = if first.is_empty() { &[] } else { others };
        [first, others]
            .into_iter()
            .flat_map(move |field| field.chunks(first.len().max(1)))
    }

    #[must_use]
    pub fn has_several_link_layers(&self) -> bool {
        KeyField::OtherLinkLayersOrRelay.is_in(self.shape())
            && KeyField::LinkLayer.is_in(self.shape())
    }

    /// The address of the relay that has the host's port. Empty if the key names none.
    #[must_use]
    pub fn relay(&self) -> &[u8] {
        match self.fields() {
            [.., [], _, _, relay] => relay,
            _ => &[],
        }
    }

    /// The keys of the ports with this name behind all relays of a link.
    #[must_use]
    pub fn of_namesakes(link: &str, interface_id: &[u8]) -> RangeInclusive<Self> {
        let behind = |relay: [u8; 16]| {
            let mut fields: KeyFields<'_> = Default::default();
            fields[KeyField::Link as usize] = link.as_bytes();
            fields[KeyField::InterfaceId as usize] = interface_id;
            fields[KeyField::OtherLinkLayersOrRelay as usize] = &relay;
            Self::new(&fields)
        };
        behind([0; 16])..=behind([u8::MAX; 16])
    }

    /// The keys under which the host is indexed: this one and, if it has several link-layer addresses, one for each.
    /// No two hosts may share any of them.
    pub fn variants(&self) -> impl Iterator<Item = Self> {
        std::iter::once(self.clone()).chain(self.alternatives().map(|fields| Self::new(&fields)))
    }

    /// Whether `key` is the variant for one of several link-layer addresses.
    pub(super) fn has_variant(&self, key: &[u8]) -> bool {
        self.alternatives()
            .any(|fields| Self::encode(&fields).as_slice() == key)
    }

    fn alternatives(&self) -> impl Iterator<Item = KeyFields<'_>> {
        let several = self.has_several_link_layers().then(|| self.link_layers());
        several.into_iter().flatten().map(|link_layer| {
            let mut fields = self.fields();
            fields[KeyField::LinkLayer as usize] = link_layer;
            fields[KeyField::OtherLinkLayersOrRelay as usize] = &[];
            fields
        })
    }

    #[must_use]
    #[inline]
    pub fn iaid(&self) -> Option<u32> {
        if !KeyField::Iaid.is_in(self.shape()) {
            return None;
        }
        let field = self.fields()[KeyField::Iaid as usize];
        field.try_into().ok().map(u32::from_be_bytes)
    }

    /// Orders shapes by ascending precedence.
    #[must_use]
    pub fn precedence(shape: u8) -> u8 {
        shape.rotate_right(KeyField::Iaid as u32)
    }

    /// Maximum field length in bytes.
    pub(crate) const FIELD_LEN_MAX: usize = 255;

    pub(crate) fn new(fields: &KeyFields<'_>) -> Self {
        Self::copy_of(&Self::encode(fields))
    }

    fn copy_of(key: &[u8]) -> Self {
        let mut bytes = [0; INLINE_MAX];
        match (bytes.get_mut(..key.len()), u8::try_from(key.len())) {
            (Some(inline), Ok(len)) => {
                inline.copy_from_slice(key);
                Self(Repr::Inline { len, bytes })
            }
            _ => Self(Repr::Heap(key.into())),
        }
    }

    fn encode(fields: &KeyFields<'_>) -> KeyBuffer {
        let mut bytes = KeyBuffer::new();
        Self::write(Self::shape_of(fields), fields, |part| {
            bytes.extend_from_slice_copy(part)
        });
        bytes
    }

    /// The shape of a key with these fields. Fields that are empty or too long are left out.
    #[must_use]
    pub fn shape_of(fields: &KeyFields<'_>) -> u8 {
        let is_present = |value: &[u8]| (1..=Self::FIELD_LEN_MAX).contains(&value.len());
        fields
            .iter()
            .rev()
            .fold(0, |shape, value| shape << 1 | u8::from(is_present(value)))
    }

    /// Encodes a key. `shape` must be a subset of [`HostKey::shape_of`] for these fields.
    pub fn write(shape: u8, fields: &KeyFields<'_>, mut out: impl FnMut(&[u8])) {
        out(&[shape]);
        for (_, value) in fields
            .iter()
            .enumerate()
            .filter(|(at, _)| shape >> at & 1 == 1)
        {
            out(&[u8::try_from(value.len()).unwrap_or(u8::MAX)]);
            out(value);
        }
    }

    /// Wraps an encoded key. Returns `None` if it is empty.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        (!bytes.is_empty()).then(|| Self::copy_of(bytes))
    }

    #[must_use]
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Repr::Inline { len, bytes } => &bytes[..usize::from(*len)],
            Repr::Heap(bytes) => bytes,
        }
    }

    /// Bit mask of the fields present.
    #[must_use]
    pub fn shape(&self) -> u8 {
        self.as_bytes().first().copied().unwrap_or_default()
    }

    /// Whether the key identifies a port rather than a machine, having neither a DUID nor a link-layer address.
    /// Several clients may match it.
    #[must_use]
    pub fn is_port(&self) -> bool {
        !KeyField::Duid.is_in(self.shape()) && !KeyField::LinkLayer.is_in(self.shape())
    }

    /// Whether the key has none of the identifiers that relays add.
    #[must_use]
    pub fn is_without_port(&self) -> bool {
        let port = [
            KeyField::InterfaceId,
            KeyField::RemoteId,
            KeyField::SubscriberId,
        ];
        !port.iter().any(|field| field.is_in(self.shape()))
    }

    /// The link name, or empty if the host applies to all links.
    #[must_use]
    pub fn link(&self) -> &str {
        str::from_utf8(self.fields()[KeyField::Link as usize]).unwrap_or_default()
    }

    #[must_use]
    pub fn fields(&self) -> KeyFields<'_> {
        let mut rest = self.as_bytes().get(1..).unwrap_or_default();
        std::array::from_fn(|at| {
            let is_present = self.shape() >> at & 1 == 1;
            if is_present
                && let Some((len, tail)) = rest.split_first()
                && let Some((value, after)) = tail.split_at_checked(usize::from(*len))
            {
                rest = after;
                value
            } else {
                &[][..]
            }
        })
    }
}

impl Borrow<[u8]> for HostKey {
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl PartialEq for HostKey {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for HostKey {}

impl Ord for HostKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl PartialOrd for HostKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for HostKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}

impl fmt::Debug for HostKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HostKey").field(&self.as_bytes()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_encoding_is_stable_and_round_trips() {
        let fields: KeyFields<'_> = [b"lan", b"p1", b"", b"s", b"", b"", b"", b""];
        let key = HostKey::new(&fields);
        assert_eq!(key.as_bytes(), b"\x0b\x03lan\x02p1\x01s");
        assert_eq!(
            (key.fields(), key.link(), key.is_port()),
            (fields, "lan", true)
        );
    }
}
