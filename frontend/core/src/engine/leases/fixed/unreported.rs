//! Fixed lease updates not yet sent to the store. A reservation has at most one per [`Step`], so memory use in a long
//! outage is bounded by the number of reservations.

use crate::engine::leases::changed::Changed;
use leasehold_proto::lease::{LeaseUpdate, UpdateKind};
use leasehold_proto::types::Prefix;
use std::collections::{BTreeMap, BTreeSet};

/// A reservation's updates are sent in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Promise,
    End,
    Claim,
}

#[derive(Debug, Default)]
pub(in crate::engine::leases) struct UpdateQueue {
    updates: BTreeMap<(Prefix, Step), LeaseUpdate>,
    pub(in crate::engine::leases) changed: Changed,
}

impl UpdateQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.updates.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.updates.len()
    }

    pub(super) fn get(&self, prefix: Prefix, step: Step) -> Option<&LeaseUpdate> {
        self.updates.get(&(prefix, step))
    }

    pub(super) fn get_mut(&mut self, prefix: Prefix, step: Step) -> Option<&mut LeaseUpdate> {
        self.changed.add(prefix);
        self.updates.get_mut(&(prefix, step))
    }

    pub(in crate::engine::leases) fn prefixes(&self) -> BTreeSet<Prefix> {
        self.updates.keys().map(|(prefix, _)| *prefix).collect()
    }

    /// A reservation's updates, in order.
    pub(in crate::engine::leases) fn updates_of(
        &self,
        prefix: Prefix,
    ) -> impl Iterator<Item = &LeaseUpdate> {
        self.updates
            .range((prefix, Step::Promise)..=(prefix, Step::Claim))
            .map(|(_, update)| update)
    }

    pub(super) fn add(&mut self, mut update: LeaseUpdate) {
        let step = match update.kind {
            UpdateKind::Promise => Step::Promise,
            UpdateKind::Release | UpdateKind::Decline => Step::End,
            UpdateKind::Adopt => Step::Claim,
        };

        if step == Step::Promise {
            self.updates.remove(&(update.prefix, Step::End));

            // Keep the longer promise: the Reply with the shorter one may be lost (R2).
            if let Some(earlier) = self.get(update.prefix, step) {
                update.valid_until = update.valid_until.max(earlier.valid_until);
                update.valid = update.valid.max(earlier.valid);

                // A promise to another DUID or IAID of the host stays valid if this one releases the lease.
                let is_same = earlier.binding == update.binding;
                update.requested |= is_same && earlier.requested;
                if is_same {
                    update.unix_secs = earlier.unix_secs;
                }
                update.ack_until = update.ack_until.max(if is_same {
                    earlier.ack_until
                } else {
                    earlier.valid_until
                });
            }
        }

        self.changed.add(update.prefix);
        self.updates.insert((update.prefix, step), update);
    }

    pub(super) fn take(&mut self, room: usize) -> Vec<LeaseUpdate> {
        let mut taken = Vec::new();
        while taken.len() < room
            && let Some((_, update)) = self.updates.pop_first()
        {
            self.changed.add(update.prefix);
            taken.push(update);
        }
        taken
    }
}
