//! The queues of leases that ended and wait to become free (R2), one pair for each relationship.

use leasehold_proto::words::{LogIndex, Prefix, RelationshipId};
use std::collections::{BTreeMap, BTreeSet};

/// A lease in a queue: the log index at which it ended, which is the version of its record, and its address or prefix.
type Ended = (LogIndex, Prefix);

#[derive(Debug, Default)]
pub(in crate::machine::leases) struct FreeingQueues {
    /// Leases that become free as sessions acknowledge their end. As far as they were looked through, no gone session
    /// holds them back.
    awaiting: BTreeMap<RelationshipId, BTreeSet<Ended>>,
    /// Leases that gone sessions hold back. Each has a reminder for the moment at which these are dead for certain.
    held_back: BTreeMap<RelationshipId, BTreeSet<Ended>>,
    /// The log index up to which `awaiting` was searched for leases that gone sessions hold back.
    looked: BTreeMap<RelationshipId, LogIndex>,
}

impl FreeingQueues {
    /// Has a lease wait for acknowledgements. If it ended before leases that were searched already, these are searched
    /// again.
    pub(super) fn enter(&mut self, relationship: RelationshipId, ended: Ended) {
        self.awaiting.entry(relationship).or_default().insert(ended);
        let before = LogIndex(ended.0.0.saturating_sub(1));
        if let Some(looked) = self.looked.get_mut(&relationship) {
            *looked = before.min(*looked);
        }
    }

    pub(super) fn leave(&mut self, relationship: RelationshipId, ended: Ended) {
        for queues in [&mut self.awaiting, &mut self.held_back] {
            if let Some(queue) = queues.get_mut(&relationship) {
                queue.remove(&ended);
            }
        }
    }

    /// Has a lease wait until the gone sessions that hold it back are dead for certain.
    pub(in crate::machine::leases) fn hold_back(&mut self, relationship: RelationshipId, ended: Ended) {
        self.leave(relationship, ended);
        self.held_back.entry(relationship).or_default().insert(ended);
    }

    /// Has a lease that was held back wait for acknowledgements, and be looked at again once they are there.
    pub(in crate::machine::leases) fn await_again(&mut self, relationship: RelationshipId, ended: Ended) {
        self.leave(relationship, ended);
        self.enter(relationship, ended);
    }

    /// The relationships that have leases waiting for acknowledgements.
    pub(in crate::machine::leases) fn relationships(&self) -> Vec<RelationshipId> {
        self.awaiting.keys().copied().collect()
    }

    /// The first lease to become free, if its end is acknowledged up to this log index.
    pub(in crate::machine::leases) fn next(
        &self,
        relationship: RelationshipId,
        acknowledged: LogIndex,
    ) -> Option<Prefix> {
        let &(index, prefix) = self.awaiting.get(&relationship)?.first()?;
        (index <= acknowledged).then_some(prefix)
    }

    /// The leases whose end is acknowledged up to this log index, and that were not searched yet. They count as
    /// searched from now on.
    pub(in crate::machine::leases) fn search(
        &mut self,
        relationship: RelationshipId,
        acknowledged: LogIndex,
    ) -> Vec<Prefix> {
        let looked = self.looked.get(&relationship).copied().unwrap_or_default();
        let Some(queue) = self.awaiting.get(&relationship).filter(|_| acknowledged > looked) else {
            return Vec::new();
        };
        let after = (LogIndex(looked.0.saturating_add(1)), Prefix::address(0));
        let passed: Vec<Ended> =
            queue.range(after..).take_while(|(index, _)| *index <= acknowledged).copied().collect();
        if let Some((last, _)) = passed.last() {
            self.looked.insert(relationship, *last);
        }
        passed.into_iter().map(|(_, prefix)| prefix).collect()
    }

    /// Has the leases of a relationship searched again.
    pub(in crate::machine::leases) fn search_again(&mut self, relationship: RelationshipId) {
        self.looked.remove(&relationship);
        if let Some(held) = self.held_back.remove(&relationship) {
            self.awaiting.entry(relationship).or_default().extend(held);
        }
    }

    /// Has all leases searched again.
    pub(in crate::machine::leases) fn search_all_again(&mut self) {
        self.looked.clear();
        for (relationship, held) in std::mem::take(&mut self.held_back) {
            self.awaiting.entry(relationship).or_default().extend(held);
        }
    }

    pub(in crate::machine::leases) fn drop_if_empty(&mut self, relationship: RelationshipId) {
        if self.awaiting.get(&relationship).is_some_and(BTreeSet::is_empty) {
            self.awaiting.remove(&relationship);
        }
    }

    /// The number of leases in all queues.
    pub(super) fn len(&self) -> usize {
        self.awaiting.values().chain(self.held_back.values()).map(BTreeSet::len).sum()
    }

    /// Whether a lease is in exactly one queue.
    pub(super) fn has(&self, relationship: RelationshipId, ended: Ended) -> bool {
        let queues = self.awaiting.get(&relationship).into_iter().chain(self.held_back.get(&relationship));
        queues.filter(|queue| queue.contains(&ended)).count() == 1
    }
}
