//! Packed lease records, by address, by binding and by deadline.

use super::addresses::AddressIndex;
use super::bindings::BindingIndex;
use super::deadlines::Deadlines;
use super::packed::PackedLease;
use super::slab::{RecordId, SharedLease, Slab};
use leasehold_proto::lease::{Confirmation, ExtraPacker, Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{BindingKey, Duid, LinkId, Prefix};
use std::ops::RangeBounds;
use std::sync::Arc;

/// A record, unpacked.
type Found = (RecordId, Arc<Lease>);

#[derive(Debug, Default)]
pub(crate) struct LeaseMap {
    records: Slab,
    packer: ExtraPacker,
    by_address: AddressIndex,
    by_binding: BindingIndex,
    deadlines: Deadlines,
    /// The result of [`LeaseMap::get_for_update`], until the next write.
    selected: Option<(Prefix, Option<Found>)>,
}

impl LeaseMap {
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn get(&self, prefix: &Prefix) -> Option<Arc<Lease>> {
        self.packed(*prefix).map(PackedLease::unpack)
    }

    pub(crate) fn packed(&self, prefix: Prefix) -> Option<&PackedLease> {
        self.by_address
            .get(prefix, &self.records)
            .map(|id| &self.records[id])
    }

    /// The records in a range of addresses, in order.
    pub(crate) fn range(
        &self,
        bounds: impl RangeBounds<Prefix>,
    ) -> impl DoubleEndedIterator<Item = &PackedLease> {
        self.by_address
            .range(bounds, &self.records)
            .map(|id| &self.records[id])
    }

    /// Records do not overlap each other, so those that overlap a prefix are the last ones before its end.
    pub(crate) fn overlapping(&self, prefix: Prefix) -> impl Iterator<Item = Arc<Lease>> {
        let before_end = self.range(..=Prefix::address(prefix.last_bits())).rev();
        before_end
            .take_while(move |other| other.prefix.overlaps(prefix))
            .map(PackedLease::unpack)
    }

    pub(crate) fn covering(&self, address: u128) -> Option<Arc<Lease>> {
        self.overlapping(Prefix::address(address)).next()
    }

    /// The records in a range of addresses that `selects` accepts, in order.
    pub(crate) fn share(
        &self,
        bounds: impl RangeBounds<Prefix>,
        selects: impl Fn(&PackedLease) -> bool,
    ) -> impl Iterator<Item = SharedLease> {
        let ids = self.by_address.range(bounds, &self.records);
        ids.filter(move |id| selects(&self.records[*id]))
            .map(|id| self.records.share(id))
    }

    /// The active leases of one binding, in address order.
    pub(crate) fn active_of_binding(
        &self,
        binding: &BindingKey,
    ) -> impl Iterator<Item = Arc<Lease>> {
        let candidates = self.by_binding.binding_candidates(binding);
        let active = candidates.filter(|id| self.records[*id].state == LeaseState::Active);
        self.sorted(active, |other| other == binding).into_iter()
    }

    /// Every lease of one client on one link, in the order of bindings and addresses.
    pub(crate) fn of_client(&self, link: LinkId, duid: &Duid) -> impl Iterator<Item = Arc<Lease>> {
        let candidates = self.by_binding.client_candidates(link, duid);
        self.sorted(candidates, |binding| {
            binding.link == link && binding.duid == *duid
        })
        .into_iter()
    }

    fn sorted(
        &self,
        ids: impl Iterator<Item = RecordId>,
        matches: impl Fn(&BindingKey) -> bool,
    ) -> Vec<Arc<Lease>> {
        let mut leases: Vec<_> = ids
            .map(|id| self.records[id].unpack())
            .filter(|l| matches(&l.binding))
            .collect();
        leases.sort_unstable_by_key(|lease| (lease.binding.kind, lease.binding.iaid, lease.prefix));
        leases.dedup_by_key(|lease| lease.prefix);
        leases
    }

    /// Like [`LeaseMap::get`], but saves the write that follows from finding and unpacking the record again.
    pub(crate) fn get_for_update(&mut self, prefix: Prefix) -> Option<Arc<Lease>> {
        let found = self.find(prefix);
        let lease = found.as_ref().map(|(_, lease)| Arc::clone(lease));
        self.selected = Some((prefix, found));
        lease
    }

    /// Finds a record that is about to change, and so clears `selected`.
    fn find(&mut self, prefix: Prefix) -> Option<Found> {
        match self.selected.take() {
            Some((selected, found)) if selected == prefix => found,
            _ => self
                .by_address
                .get(prefix, &self.records)
                .map(|id| (id, self.records[id].unpack())),
        }
    }

    /// Inserts or replaces a record and its timer.
    pub(super) fn put(&mut self, lease: &Lease, deadline: ClusterTime) {
        let found = self.find(lease.prefix);
        let mut pack_extra = || lease.extra.as_ref().map(|extra| self.packer.pack(extra));

        let id = if let Some((id, old)) = found {
            let record = self.records.get_mut(id);
            let extra = if old.extra == lease.extra {
                record.extra.take()
            } else {
                pack_extra()
            };
            *record = PackedLease::new(lease, extra);
            if old.binding != lease.binding {
                self.by_binding.remove(&old.binding, id);
                self.by_binding.insert(&lease.binding, id);
            }
            id
        } else {
            let id = self.records.insert(PackedLease::new(lease, pack_extra()));
            self.by_address.insert(id, &self.records);
            self.by_binding.insert(&lease.binding, id);
            id
        };

        self.deadlines.set(id, lease.prefix, deadline);
    }

    /// Inserts or replaces a record without a timer, fastest in address order. Lookups by binding may miss it until
    /// [`LeaseMap::finish_loading`].
    pub(crate) fn load(&mut self, lease: &Lease) {
        if !self.by_address.is_past_end(lease.prefix, &self.records) {
            return self.put(lease, ClusterTime::NEVER);
        }

        self.selected = None;
        let extra = lease.extra.as_ref().map(|extra| self.packer.pack(extra));
        let id = self.records.insert(PackedLease::new(lease, extra));
        self.by_address.insert(id, &self.records);
        self.by_binding.load(&lease.binding, id);
    }

    pub(super) fn finish_loading(&mut self) {
        self.by_binding.finish_loading();
    }

    pub(super) fn remove(&mut self, prefix: Prefix) -> Option<Arc<Lease>> {
        let (id, lease) = self.find(prefix)?;
        self.by_address.remove(prefix, &self.records);
        self.by_binding.remove(&lease.binding, id);
        self.deadlines.set(id, prefix, ClusterTime::NEVER);
        self.records.remove(id);
        Some(lease)
    }

    /// Sets the confirmations of restored records, which have not been counted yet. Returns those that changed, whose
    /// rows the caller must rewrite.
    pub(crate) fn set_confirmations(
        &mut self,
        confirmation_of: impl Fn(&Lease) -> Confirmation,
    ) -> Vec<Prefix> {
        self.selected = None;
        let ids: Vec<_> = self.by_address.range(.., &self.records).collect();

        let mut changed = Vec::new();
        for id in ids {
            let record = self.records.get_mut(id);
            let confirmation = confirmation_of(&record.without_extra());
            if record.confirmation != confirmation {
                record.confirmation = confirmation;
                changed.push(record.prefix);
            }
        }
        changed
    }

    /// No lease's timer is earlier than this.
    pub(crate) fn earliest_timer(&self) -> Option<ClusterTime> {
        self.deadlines.earliest()
    }

    pub(crate) fn first_due(&mut self, now: ClusterTime) -> Option<(ClusterTime, Prefix)> {
        self.deadlines.first_due(now, &self.records)
    }

    pub(crate) fn schedule(&mut self, prefix: Prefix, deadline: ClusterTime) {
        if let Some(id) = self.by_address.get(prefix, &self.records) {
            self.deadlines.set(id, prefix, deadline);
        }
    }

    /// Sets the timers of all records, in address order.
    pub(crate) fn schedule_all(&mut self, deadlines: Vec<ClusterTime>) {
        for (id, deadline) in self.by_address.range(.., &self.records).zip(deadlines) {
            self.deadlines.set(id, self.records[id].prefix, deadline);
        }
    }

    /// Whether the indexes contain exactly the records.
    pub(super) fn is_consistent(&self) -> bool {
        let is_indexed = |id: &RecordId| {
            let binding = self.records[*id].without_extra().binding;
            self.by_binding
                .binding_candidates(&binding)
                .any(|found| found == *id)
        };
        self.by_address
            .range(.., &self.records)
            .filter(is_indexed)
            .count()
            == self.len()
            && self.by_binding.len() == self.len()
    }
}
