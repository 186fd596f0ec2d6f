//! Keyed hashes for tables in which clients could otherwise force collisions, and for the start of a lease search.
//!
//! The caller supplies the key, because the core has no source of randomness. Inputs are hashed in a fixed order and
//! endianness, so that a simulation seed gives the same run on every platform.

use leasehold_proto::types::{IaKind, Iaid, LinkId, Prefix};
use siphasher::sip::{SipHasher13, SipHasher24};
use std::hash::Hasher;

/// Spreads numbers that differ only in their low bits over all bits: 2^64 divided by the golden ratio.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// The secret of this process.
#[derive(Clone, Copy)]
pub(in crate::engine::leases) struct HashKey([u8; 16]);

impl HashKey {
    pub(in crate::engine::leases) fn new(key: [u8; 16]) -> Self {
        Self(key)
    }

    /// The hash of a prefix in the table of records.
    pub(super) fn prefix(&self, prefix: Prefix) -> u64 {
        // Hash a single slice: incremental hashing takes twice as long.
        let mut bytes = [prefix.len_bits(); 17];
        bytes[..16].copy_from_slice(&prefix.bits().to_be_bytes());
        SipHasher13::new_with_key(&self.0).hash(&bytes)
    }

    /// The hash of a client in the table of clients.
    pub(in crate::engine::leases) fn client(&self, link: LinkId, duid: &[u8]) -> u64 {
        // The DUID's hash is secret, so the link can be mixed in afterwards, which is cheaper.
        SipHasher13::new_with_key(&self.0).hash(duid) ^ u64::from(link.0).wrapping_mul(GOLDEN_RATIO)
    }

    /// A hasher for one kind of port on a link. The caller adds the port's identifier.
    pub(super) fn port(&self, kind: u8, link: LinkId) -> SipHasher13 {
        let mut h = SipHasher13::new_with_key(&self.0);
        h.write(&[kind]);
        h.write(&link.0.to_be_bytes());
        h
    }

    /// The hash that decides which ranges are tried first for prefixes behind a relay.
    pub(in crate::engine::leases) fn relay(&self, relay: u128) -> u64 {
        let mut h = SipHasher24::new_with_key(&self.0);
        h.write(&relay.to_be_bytes());
        h.finish()
    }

    /// Where the search for a lease starts (SV-214): stable for an IA, but unpredictable from outside. `client` comes
    /// from [`HashKey::client`].
    ///
    /// All of a client's prefixes share a start, so that they are adjacent. The start moves with each declined
    /// address, because manually configured addresses tend to be adjacent too.
    pub(super) fn search_start(&self, client: u64, kind: IaKind, iaid: Iaid, declines: u32) -> u64 {
        let iaid = if kind == IaKind::Pd { 0 } else { iaid.0 };
        let mut bytes = [kind_byte(kind); 17];
        bytes[..8].copy_from_slice(&client.to_be_bytes());
        bytes[8..12].copy_from_slice(&iaid.to_be_bytes());
        bytes[12..16].copy_from_slice(&declines.to_be_bytes());
        SipHasher24::new_with_key(&self.0).hash(&bytes)
    }
}

fn kind_byte(kind: IaKind) -> u8 {
    match kind {
        IaKind::Na => 1,
        IaKind::Pd => 2,
    }
}
