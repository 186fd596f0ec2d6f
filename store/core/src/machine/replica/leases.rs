//! Reads pool leases. Each result is unpacked into an allocation of its own, so long lists use [`SharedLease`].

use super::Machine;
use crate::machine::rules::held;
use crate::machine::tables::SharedLease;
use leasehold_proto::lease::Lease;
use leasehold_proto::types::{Duid, LinkId, Prefix};
use std::ops::Bound;
use std::sync::Arc;

impl Machine {
    /// The number of pool leases, in any state.
    #[must_use]
    pub fn lease_count(&self) -> usize {
        self.leases.len()
    }

    /// A lease by address or prefix.
    #[must_use]
    pub fn lease(&self, prefix: Prefix) -> Option<Arc<Lease>> {
        self.leases.get(&prefix)
    }

    /// The lease whose address or prefix contains an address.
    #[must_use]
    pub fn lease_covering(&self, address: u128) -> Option<Arc<Lease>> {
        self.leases.covering(address)
    }

    /// Leases starting at `from`, in prefix order. Read them in chunks to avoid holding the lock for long.
    pub fn leases_from(&self, from: Bound<Prefix>) -> impl Iterator<Item = Arc<Lease>> {
        self.leases
            .range((from, Bound::Unbounded))
            .map(|lease| lease.unpack())
    }

    /// Every lease of one client on one link.
    pub fn leases_of_client(&self, link: LinkId, duid: &Duid) -> impl Iterator<Item = Arc<Lease>> {
        self.leases.of_client(link, duid)
    }

    /// The pool lease or fixed lease that a client may be using at an address or prefix.
    pub(super) fn held_lease(&self, prefix: Prefix) -> Option<Arc<Lease>> {
        held::held_at(
            &self.cluster,
            &self.sessions,
            &self.leases,
            &self.reservations,
            prefix,
        )
    }

    /// All leases that clients may be using, in unspecified order.
    #[must_use]
    pub fn all_held(&self) -> Vec<SharedLease> {
        held::all(
            &self.cluster,
            &self.sessions,
            &self.leases,
            &self.reservations,
        )
    }

    /// The compact form of a pool lease or fixed lease that was read since the last apply.
    #[must_use]
    pub fn share(&self, lease: Arc<Lease>) -> SharedLease {
        // A fixed lease has no pool.
        let record = self
            .leases
            .share(lease.prefix..=lease.prefix, |record| {
                record.pool == lease.pool
            })
            .next();
        record.unwrap_or_else(|| lease.into())
    }
}
