//! Numbered lease records, so that an index needs only four bytes to refer to one.
//!
//! The numbers differ between replicas, and must never influence a decision or an order.

use super::packed::PackedLease;
use leasehold_proto::lease::Lease;
use leasehold_proto::types::Prefix;
use std::ops::Index;
use std::sync::Arc;

/// Small, because a write copies its page while a [`SharedLease`] refers to it.
const PAGE_LEN: usize = 32;

/// Boxed, because the reference counts would push a page into the allocator's next size class.
type Page = Box<[Option<PackedLease>; PAGE_LEN]>;

pub(super) type RecordId = u32;

#[derive(Debug, Default)]
pub(super) struct Slab {
    pages: Vec<Arc<Page>>,
    vacant: Vec<RecordId>,
}

impl Slab {
    pub(super) fn len(&self) -> usize {
        self.pages.len() * PAGE_LEN - self.vacant.len()
    }

    pub(super) fn insert(&mut self, record: PackedLease) -> RecordId {
        if self.vacant.is_empty() {
            let id = |page| {
                RecordId::try_from(page * PAGE_LEN).expect("fewer than 2^32 leases fit in memory")
            };
            self.vacant
                .extend((id(self.pages.len())..id(self.pages.len() + 1)).rev());
            self.pages.push(Arc::default());
        }

        let id = self.vacant.pop().expect("a page was just added");
        *self.entry(id) = Some(record);
        id
    }

    pub(super) fn remove(&mut self, id: RecordId) {
        *self.entry(id) = None;
        self.vacant.push(id);
    }

    pub(super) fn get_mut(&mut self, id: RecordId) -> &mut PackedLease {
        self.entry(id)
            .as_mut()
            .expect("indexes refer to existing records")
    }

    fn entry(&mut self, id: RecordId) -> &mut Option<PackedLease> {
        &mut Arc::make_mut(&mut self.pages[id as usize / PAGE_LEN])[id as usize % PAGE_LEN]
    }

    pub(super) fn share(&self, id: RecordId) -> SharedLease {
        SharedLease(Shared::Packed(
            Arc::clone(&self.pages[id as usize / PAGE_LEN]),
            id,
        ))
    }
}

#[inline]
fn record_in(page: &Page, id: RecordId) -> &PackedLease {
    page[id as usize % PAGE_LEN]
        .as_ref()
        .expect("indexes refer to existing records")
}

impl Index<RecordId> for Slab {
    type Output = PackedLease;

    #[inline]
    fn index(&self, id: RecordId) -> &PackedLease {
        record_in(&self.pages[id as usize / PAGE_LEN], id)
    }
}

/// A lease as it was when it was read, for long lists. It takes 16 bytes, and shares the rest with the state machine
/// until that changes.
#[derive(Debug, Clone)]
pub struct SharedLease(Shared);

#[derive(Debug, Clone)]
enum Shared {
    Packed(Arc<Page>, RecordId),
    Plain(Arc<Lease>),
}

impl SharedLease {
    #[must_use]
    pub fn prefix(&self) -> Prefix {
        match &self.0 {
            Shared::Packed(page, id) => record_in(page, *id).prefix,
            Shared::Plain(lease) => lease.prefix,
        }
    }

    #[must_use]
    pub fn unpack(&self) -> Arc<Lease> {
        match &self.0 {
            Shared::Packed(page, id) => record_in(page, *id).unpack(),
            Shared::Plain(lease) => Arc::clone(lease),
        }
    }
}

impl From<Arc<Lease>> for SharedLease {
    fn from(lease: Arc<Lease>) -> Self {
        Self(Shared::Plain(lease))
    }
}
