//! Per-relationship queues of ended leases waiting to be freed (R2).

use leasehold_proto::types::{LogIndex, Prefix, RelationshipId};
use std::collections::{BTreeMap, BTreeSet};

/// The log index at which a lease ended (its version), and its address or prefix.
type QueueKey = (LogIndex, Prefix);

#[derive(Debug, Default)]
pub(crate) struct FreeingQueues {
    /// Leases awaiting acknowledgements. Those up to `scanned` are not blocked by any terminated session.
    awaiting: BTreeMap<RelationshipId, BTreeSet<QueueKey>>,
    /// Leases blocked by terminated sessions. Each has a timer for their full expiry.
    blocked: BTreeMap<RelationshipId, BTreeSet<QueueKey>>,
    /// The log index up to which `awaiting` has been scanned for blocked leases.
    scanned: BTreeMap<RelationshipId, LogIndex>,
}

impl FreeingQueues {
    /// Queues a lease for acknowledgements, rewinding the scan position if necessary.
    pub(super) fn insert(&mut self, relationship: RelationshipId, key: QueueKey) {
        self.awaiting.entry(relationship).or_default().insert(key);
        let before = LogIndex(key.0.0.saturating_sub(1));
        if let Some(scanned) = self.scanned.get_mut(&relationship) {
            *scanned = before.min(*scanned);
        }
    }

    pub(super) fn remove(&mut self, relationship: RelationshipId, key: QueueKey) {
        for queues in [&mut self.awaiting, &mut self.blocked] {
            if let Some(queue) = queues.get_mut(&relationship) {
                queue.remove(&key);
            }
        }
    }

    /// Moves a lease to the blocked queue.
    pub(crate) fn block(&mut self, relationship: RelationshipId, key: QueueKey) {
        self.remove(relationship, key);
        self.blocked.entry(relationship).or_default().insert(key);
    }

    pub(crate) fn is_blocked(&self, relationship: RelationshipId, key: QueueKey) -> bool {
        self.blocked
            .get(&relationship)
            .is_some_and(|queue| queue.contains(&key))
    }

    /// Moves a blocked lease back to await acknowledgements and be rescanned.
    pub(crate) fn requeue(&mut self, relationship: RelationshipId, key: QueueKey) {
        self.remove(relationship, key);
        self.insert(relationship, key);
    }

    /// The relationships that have leases waiting for acknowledgements.
    pub(crate) fn relationships(&self) -> Vec<RelationshipId> {
        self.awaiting.keys().copied().collect()
    }

    /// The first lease to become free, if its end is acknowledged up to this log index.
    pub(crate) fn next(
        &self,
        relationship: RelationshipId,
        acknowledged: LogIndex,
    ) -> Option<Prefix> {
        let &(index, prefix) = self.awaiting.get(&relationship)?.first()?;
        (index <= acknowledged).then_some(prefix)
    }

    /// Returns the unscanned leases that ended at or before `acknowledged`, and marks them as scanned.
    pub(crate) fn scan(
        &mut self,
        relationship: RelationshipId,
        acknowledged: LogIndex,
    ) -> Vec<Prefix> {
        let scanned = self.scanned.get(&relationship).copied().unwrap_or_default();
        if acknowledged <= scanned {
            return Vec::new();
        }
        let Some(queue) = self.awaiting.get(&relationship) else {
            return Vec::new();
        };

        let after = (LogIndex(scanned.0.saturating_add(1)), Prefix::address(0));
        let passed: Vec<QueueKey> = queue
            .range(after..)
            .take_while(|(index, _)| *index <= acknowledged)
            .copied()
            .collect();

        if let Some((last, _)) = passed.last() {
            self.scanned.insert(relationship, *last);
        }
        passed.into_iter().map(|(_, prefix)| prefix).collect()
    }

    /// Requeues a relationship's blocked leases and resets its scan position.
    pub(crate) fn rescan(&mut self, relationship: RelationshipId) {
        self.scanned.remove(&relationship);
        if let Some(blocked) = self.blocked.remove(&relationship) {
            self.awaiting
                .entry(relationship)
                .or_default()
                .extend(blocked);
        }
    }

    /// Like [`Self::rescan`], for all relationships.
    pub(crate) fn rescan_all(&mut self) {
        self.scanned.clear();
        for (relationship, blocked) in std::mem::take(&mut self.blocked) {
            self.awaiting
                .entry(relationship)
                .or_default()
                .extend(blocked);
        }
    }

    pub(crate) fn drop_if_empty(&mut self, relationship: RelationshipId) {
        if self
            .awaiting
            .get(&relationship)
            .is_some_and(BTreeSet::is_empty)
        {
            self.awaiting.remove(&relationship);
        }
    }

    /// The number of leases in all queues.
    pub(super) fn len(&self) -> usize {
        self.awaiting
            .values()
            .chain(self.blocked.values())
            .map(BTreeSet::len)
            .sum()
    }

    /// Whether a lease is in exactly one queue.
    pub(super) fn contains(&self, relationship: RelationshipId, key: QueueKey) -> bool {
        let queues = self
            .awaiting
            .get(&relationship)
            .into_iter()
            .chain(self.blocked.get(&relationship));
        queues.filter(|queue| queue.contains(&key)).count() == 1
    }
}
