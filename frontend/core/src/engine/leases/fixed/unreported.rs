//! Fixed lease updates not yet sent to the store. A reservation has at most one per [`Step`], so memory use in a long
//! outage is bounded by the number of reservations.

use leasehold_proto::lease::{LeaseUpdate, UpdateKind};
use leasehold_proto::types::Prefix;
use std::collections::BTreeMap;

/// A reservation's updates are sent in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Promise,
    End,
    Claim,
}

#[derive(Debug, Default)]
pub(super) struct UpdateQueue(BTreeMap<(Prefix, Step), LeaseUpdate>);

impl UpdateQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn get(&self, prefix: Prefix, step: Step) -> Option<&LeaseUpdate> {
        self.0.get(&(prefix, step))
    }

    pub(super) fn get_mut(&mut self, prefix: Prefix, step: Step) -> Option<&mut LeaseUpdate> {
        self.0.get_mut(&(prefix, step))
    }

    pub(super) fn add(&mut self, mut update: LeaseUpdate) {
        let step = match update.kind {
            UpdateKind::Promise => Step::Promise,
            UpdateKind::Release | UpdateKind::Decline => Step::End,
            UpdateKind::Adopt => Step::Claim,
        };
        if step == Step::Promise {
            self.0.remove(&(update.prefix, Step::End));
            // Keep the longer promise: the Reply with the shorter one may be lost (R2).
            if let Some(earlier) = self.get(update.prefix, step) {
                update.valid_until = update.valid_until.max(earlier.valid_until);
                update.valid = update.valid.max(earlier.valid);
                // A promise to another DUID or IAID of the host stays valid if this one releases the lease.
                let is_same = earlier.binding == update.binding;
                update.ack_until =
                    update.ack_until.max(if is_same { earlier.ack_until } else { earlier.valid_until });
            }
        }
        self.0.insert((update.prefix, step), update);
    }

    pub(super) fn take(&mut self, room: usize) -> Vec<LeaseUpdate> {
        std::iter::from_fn(|| self.0.pop_first()).map(|(_, update)| update).take(room).collect()
    }
}
