//! Packed copies of leases, for readers that cannot hold the state machine's lock.

use super::addresses::AddressIndex;
use super::packed::PackedLease;
use super::slab::{SharedLease, Slab};
use leasehold_proto::lease::{ExtraPacker, Lease};
use leasehold_proto::types::Prefix;
use std::ops::RangeBounds;
use std::sync::Arc;

/// Leases by address or prefix.
#[derive(Debug, Default)]
pub struct LeaseCopies {
    records: Slab,
    packer: ExtraPacker,
    by_address: AddressIndex,
}

impl LeaseCopies {
    /// Inserts or replaces a lease.
    pub fn insert(&mut self, lease: &Lease) {
        self.remove(lease.prefix);
        let extra = lease.extra.as_ref().map(|extra| self.packer.pack(extra));
        let id = self.records.insert(PackedLease::new(lease, extra));
        self.by_address.insert(id, &self.records);
    }

    pub fn remove(&mut self, prefix: Prefix) -> Option<Arc<Lease>> {
        let id = self.by_address.get(prefix, &self.records)?;
        let lease = self.records[id].unpack();
        self.by_address.remove(prefix, &self.records);
        self.records.remove(id);
        Some(lease)
    }

    #[must_use]
    pub fn get(&self, prefix: Prefix) -> Option<SharedLease> {
        self.by_address
            .get(prefix, &self.records)
            .map(|id| self.records.share(id))
    }

    pub fn range(
        &self,
        bounds: impl RangeBounds<Prefix>,
    ) -> impl DoubleEndedIterator<Item = SharedLease> {
        self.by_address
            .range(bounds, &self.records)
            .map(|id| self.records.share(id))
    }
}
