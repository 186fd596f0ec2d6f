//! Addresses that are never assigned to a new client: reserved interface ids (SV-213), the subnet-router anycast address
//! of each on-link prefix, whatever its length, and the addresses of known servers and relays. A client that already has
//! one keeps it.
//!
//! A /127 or /128 has no reserved or anycast addresses, because it is a link between two routers or a single host.
//! See RFC 4291 §2.6.1, RFC 5453 §3 and its IANA registry, and RFC 6164 §5.

use crate::engine::leases::taken::TakenAddresses;
use leasehold_model::pool::Pool;
use leasehold_proto::types::{IaKind, Prefix};

/// Reserved interface ids: subnet-router anycast; reserved subnet anycast; the block under IANA's Ethernet OUI.
const RESERVED: [(u64, u64); 3] = [
    (0, 0),
    (0xfdff_ffff_ffff_ff80, 0xfdff_ffff_ffff_ffff),
    (0x0200_5eff_fe00_0000, 0x0200_5eff_feff_ffff),
];
/// Prefixes of this length or longer have no special addresses.
const SMALL_BITS: u8 = 127;

/// The special addresses of one pool. Delegated prefixes have none, since they have no interface ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::engine::leases) struct SpecialAddresses {
    kind: IaKind,
    /// The anycast and taken addresses inside the pool, sorted.
    listed: Vec<u128>,
    /// On-link prefixes without special addresses.
    small: Vec<Prefix>,
}

impl SpecialAddresses {
    #[cfg(test)]
    pub(super) fn none() -> Self {
        Self {
            kind: IaKind::Pd,
            listed: Vec::new(),
            small: Vec::new(),
        }
    }

    /// The special addresses of a pool. `on_link`: the prefixes of its link.
    pub(in crate::engine::leases) fn of(
        pool: &Pool,
        on_link: &[Prefix],
        taken: &TakenAddresses,
    ) -> Self {
        let mut special = Self {
            kind: pool.kind,
            listed: Vec::new(),
            small: Vec::new(),
        };
        if pool.kind == IaKind::Pd {
            return special;
        }

        let first = pool.geometry.first_bits();
        let last = pool.geometry.last_bits();
        for prefix in on_link
            .iter()
            .filter(|p| p.bits() <= last && first <= p.last_bits())
        {
            if prefix.len_bits() >= SMALL_BITS {
                special.small.push(*prefix);
            } else if prefix.bits() >= first {
                special.listed.push(prefix.bits());
            }
        }

        special.listed.extend(taken.within(first..=last));
        special.listed.sort_unstable();
        special.listed.dedup();
        special
    }

    pub(super) fn add(&mut self, address: u128) {
        if let Err(at) = self.listed.binary_search(&address) {
            self.listed.insert(at, address);
        }
    }

    pub(in crate::engine::leases) fn contains(&self, prefix: Prefix) -> bool {
        const IID: u128 = u64::MAX as u128;
        if self.kind == IaKind::Pd {
            return false;
        }

        // The mask leaves 64 bits, so this never fails.
        let iid = u64::try_from(prefix.bits() & IID).unwrap_or(0);
        self.listed.binary_search(&prefix.bits()).is_ok()
            || (RESERVED
                .iter()
                .any(|(first, last)| (*first..=*last).contains(&iid))
                && !self.small.iter().any(|small| small.contains(prefix)))
    }
}
