//! The form of [`LeaseExtra`] that lease tables keep.
//!
//! The relay chains of one relay's clients are rarely equal, but differ in only a few bytes: the peer-address, a port
//! number, a hardware address. A lease therefore stores those bytes, and shares the rest with an earlier lease.

use super::extra::{Fields, LeaseExtra, RelayData};
use crate::v1::NameState;
use prost::Message;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv6Addr;

/// Room for an interface identifier, a port number and a hardware address.
const INLINE_LEN: usize = 23;
/// Together, these bound the memory of references that no lease uses any more.
const REFERENCES_MAX: usize = 16_384;
const REFERENCE_LEN_MAX: usize = 512;

type Buffer = SmallVec<u8, 256>;

/// A sequence of runs, each consisting of the number of bytes to keep, the number to replace, and their replacement.
#[derive(Clone)]
enum Patch {
    /// Padded with zeros, which are empty runs.
    Inline([u8; INLINE_LEN]),
    Heap(Box<[u8]>),
}

impl Patch {
    /// The patch that turns `old` into `new`, of the same length. `None` if it would save too little.
    fn between(old: &[u8], new: &[u8]) -> Option<Self> {
        let mut runs = Buffer::new();
        let mut at = 0;
        while let Some(kept) = old[at..]
            .iter()
            .zip(&new[at..])
            .position(|(old, new)| old != new)
        {
            let kept = u8::try_from(kept).unwrap_or(u8::MAX);
            let start = at + usize::from(kept);

            // Two equal bytes cost no more than starting another run.
            let differs_soon =
                |from: usize| (from..new.len().min(from + 3)).any(|at| old[at] != new[at]);
            let len = (0..u8::MAX)
                .find(|len| !differs_soon(start + usize::from(*len)))
                .unwrap_or(u8::MAX);

            at = start + usize::from(len);
            runs.push(kept);
            runs.push(len);
            runs.extend_from_slice_copy(&new[start..at]);
        }

        if runs.len() > INLINE_LEN {
            return (runs.len() <= new.len() / 2).then(|| Self::Heap(runs[..].into()));
        }

        let mut inline = [0; INLINE_LEN];
        inline[..runs.len()].copy_from_slice(&runs);
        Some(Self::Inline(inline))
    }

    fn apply(&self, bytes: &mut [u8]) {
        let mut runs: &[u8] = match self {
            Self::Inline(runs) => runs,
            Self::Heap(runs) => runs,
        };

        let mut at = 0;
        while let [kept, len, rest @ ..] = runs
            && (*kept, *len) != (0, 0)
        {
            let (replacement, rest) = rest.split_at(usize::from(*len));
            let start = at + usize::from(*kept);
            at = start + replacement.len();
            bytes[start..at].copy_from_slice(replacement);
            runs = rest;
        }
    }
}

/// A [`LeaseExtra`] that usually has no allocation of its own. It outlives the [`ExtraPacker`] that made it.
#[derive(Clone)]
pub struct StoredExtra {
    /// Has the same [`Shape`].
    reference: LeaseExtra,
    patch: Patch,
}

const _: () = assert!(size_of::<Option<StoredExtra>>() <= 32);

impl StoredExtra {
    fn with_bytes<T>(&self, read: impl FnOnce(&[u8]) -> T) -> T {
        let mut bytes = Buffer::from(self.reference.as_bytes());
        self.patch.apply(&mut bytes);
        read(&bytes)
    }

    /// Allocates, so prefer the other methods.
    #[must_use]
    pub fn unpack(&self) -> LeaseExtra {
        self.with_bytes(LeaseExtra::from_bytes)
    }

    /// Whether this unpacks to `extra`.
    #[must_use]
    pub fn matches(&self, extra: &LeaseExtra) -> bool {
        self.with_bytes(|bytes| bytes == extra.as_bytes())
    }

    /// See [`LeaseExtra::reconfigure`].
    #[must_use]
    #[inline]
    pub fn reconfigure(&self) -> bool {
        self.reference.reconfigure()
    }

    /// See [`LeaseExtra::name`].
    #[must_use]
    pub fn name(&self) -> Option<NameState> {
        self.reference.encoded_name()?;
        self.with_bytes(|bytes| NameState::decode(Fields(bytes).encoded_name()?).ok())
    }

    /// See [`LeaseExtra::first_binding`].
    #[must_use]
    #[inline]
    pub fn first_binding(&self) -> u64 {
        if LeaseExtra::first_binding(Some(&self.reference)) == 0 {
            return 0;
        }
        self.with_bytes(|bytes| Fields(bytes).first_binding())
    }

    /// Whether [`LeaseExtra::server_interface`] is `name`.
    #[must_use]
    #[inline]
    pub fn has_server_interface(&self, name: &str) -> bool {
        if LeaseExtra::server_interface(Some(&self.reference)).is_empty() {
            return name.is_empty();
        }
        self.with_bytes(|bytes| Fields(bytes).server_interface() == name)
    }

    /// Reads [`LeaseExtra::relay`], if there is one.
    pub fn with_relay<T>(&self, read: impl FnOnce(RelayData<'_>) -> T) -> Option<T> {
        self.with_bytes(|bytes| Fields(bytes).relay().map(read))
    }

    /// The address of the outermost relay.
    #[must_use]
    pub fn relay_address(&self) -> Option<Ipv6Addr> {
        relay_address(&self.reference)
    }
}

/// Keeps the allocation.
impl From<LeaseExtra> for StoredExtra {
    fn from(reference: LeaseExtra) -> Self {
        Self {
            reference,
            patch: Patch::Inline([0; INLINE_LEN]),
        }
    }
}

impl fmt::Debug for StoredExtra {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.unpack().fmt(f)
    }
}

fn relay_address(extra: &LeaseExtra) -> Option<Ipv6Addr> {
    Some(extra.relay()?.relay_source?.0)
}

/// Values that agree in this are likely to have their fields at the same offsets.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    relay: u128,
    len: usize,
    flags: u8,
}

/// Chooses the references. Its state affects how much memory a value takes, never what it unpacks to.
#[derive(Debug, Clone, Default)]
pub struct ExtraPacker {
    references: BTreeMap<Shape, LeaseExtra>,
}

impl ExtraPacker {
    pub fn pack(&mut self, extra: &LeaseExtra) -> StoredExtra {
        let bytes = extra.as_bytes();
        let relay = relay_address(extra).map_or(0, Ipv6Addr::to_bits);
        let shape = Shape {
            relay,
            len: bytes.len(),
            flags: bytes[0],
        };

        if let Some(reference) = self.references.get(&shape)
            && let Some(patch) = Patch::between(reference.as_bytes(), bytes)
        {
            return StoredExtra {
                reference: reference.clone(),
                patch,
            };
        }

        if bytes.len() <= REFERENCE_LEN_MAX {
            if self.references.len() == REFERENCES_MAX {
                self.references.clear();
            }
            self.references.insert(shape, extra.clone());
        }
        extra.clone().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn relayed(relay: u128, relay_chain: &[u8], reconfigure: bool) -> LeaseExtra {
        let peer = relay_chain
            .get(18..)
            .and_then(<[u8]>::first_chunk::<16>)
            .copied()
            .unwrap_or_default();
        let relay_source = Some((Ipv6Addr::from_bits(relay), 547));
        LeaseExtra::new(
            Some(RelayData {
                peer_address: peer.into(),
                relay_chain,
                relay_source,
            }),
            reconfigure,
            None,
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn unpacks_to_what_was_packed(
            len in 0..600_usize,
            values in vec((0..2_u128, any::<bool>(), vec((0..600_usize, 0..10_u32, any::<u8>()), 0..6)), 12),
        ) {
            let mut packer = ExtraPacker::default();
            let mut previous = LeaseExtra::new(None, false, None);
            for (relay, reconfigure, edits) in values {
                let mut chain = vec![0; len];
                for (at, len_bits, value) in edits {
                    for byte in chain.iter_mut().skip(at).take(1 << len_bits) {
                        *byte = value;
                    }
                }
                let mut extra = relayed(relay, &chain, reconfigure);
                if let Some(letter @ 1..) = chain.last() {
                    let name = NameState { fqdn: letter.to_string(), ..NameState::default() };
                    extra = LeaseExtra::with_name(Some(&extra), &name);
                }
                let stored = packer.pack(&extra);
                assert_eq!((&stored.unpack(), stored.name()), (&extra, extra.name()));
                assert_eq!(stored.with_relay(|relay| Some(relay) == extra.relay()), Some(true));
                assert_eq!((stored.matches(&extra), stored.matches(&previous)), (true, extra == previous));
                assert_eq!((stored.reconfigure(), stored.relay_address()), (reconfigure, Some(relay.into())));
                previous = extra;
            }
        }
    }

    #[test]
    fn clients_on_different_ports_share_one_allocation() {
        let mut packer = ExtraPacker::default();
        let [first, second] = [1, 2].map(|client| {
            let mut chain = [0; 100];
            for field in [26..34, 50..53, 80..86] {
                chain[field].fill(client);
            }
            packer.pack(&relayed(1, &chain, false))
        });
        assert!(first.reference == second.reference && matches!(second.patch, Patch::Inline(_)));
    }

    #[test]
    fn references_are_bounded() {
        let mut packer = ExtraPacker::default();
        for relay in 0..=REFERENCES_MAX {
            packer.pack(&relayed(relay as u128, &[], false));
        }
        assert!(packer.references.len() <= REFERENCES_MAX);
    }
}
