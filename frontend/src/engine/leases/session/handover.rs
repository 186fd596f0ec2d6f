//! Keeps what this frontend knew of a lost cluster, until it is handed over to the cluster that was founded anew
//! (docs/design/safety.md#handover-from-running-frontends).

use crate::engine::leases::Leases;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::session::{Handover, RangeRecord};
use leasehold_proto::words::Epoch;

/// All that one session knew, and how much of it the present session has sent.
#[derive(Debug)]
pub(in crate::engine::leases) struct OldKnowledge {
    epoch: Epoch,
    network_version: u64,
    leases: Vec<LeaseUpdate>,
    ranges: Vec<RangeRecord>,
    /// How many leases and ranges were sent. `None`: the last part was sent.
    sent: Option<usize>,
}

impl Leases {
    /// The store does not know the session. Keeps what the session knew, since the store may have been founded anew.
    pub(super) fn keep_for_handover(&mut self) {
        if !self.is_loaded() {
            return;
        }
        let lease = |at| {
            let record = self.records.get(at).filter(|record| record.state() != LeaseState::Free)?;
            let is_active = record.state() == LeaseState::Active;
            let kind = if is_active { UpdateKind::Promise } else { UpdateKind::Release };
            let update = record.update(kind, self.records.binding_of(at)?.clone(), true);
            Some(LeaseUpdate { ack_until: record.acked_until(), ..update })
        };
        self.old_knowledge = Some(OldKnowledge {
            epoch: self.session.epoch,
            network_version: self.network.version(),
            leases: (0..self.records.end()).filter_map(lease).collect(),
            ranges: self.ranges.of_others(self.session.epoch),
            sent: Some(0),
        });
    }

    /// Restarts the handover for a new session. Drops the old knowledge unless the cluster was founded anew.
    pub(super) fn begin_handover(&mut self, epoch: Epoch) {
        self.old_knowledge.take_if(|old| old.epoch.incarnation() >= epoch.incarnation());
        if let Some(old) = &mut self.old_knowledge {
            old.sent = Some(0);
        }
    }

    pub(super) fn has_more_to_hand_over(&self) -> bool {
        self.old_knowledge.as_ref().is_some_and(|old| old.sent.is_some())
    }

    /// The next part, of at most `room` leases and ranges.
    pub(super) fn next_handover(&mut self, room: usize) -> Option<Box<Handover>> {
        let old = self.old_knowledge.as_mut()?;
        let (from, leases) = (old.sent?, old.leases.len());
        let all = leases + old.ranges.len();
        let to = all.min(from + room);
        old.sent = (to < all).then_some(to);
        Some(Box::new(Handover {
            epoch: old.epoch,
            network_version: old.network_version,
            leases: old.leases[from.min(leases)..to.min(leases)].to_vec(),
            ranges: old.ranges[from.saturating_sub(leases)..to.saturating_sub(leases)].to_vec(),
            is_last: to == all,
        }))
    }
}
