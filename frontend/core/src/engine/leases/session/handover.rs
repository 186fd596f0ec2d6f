//! Preserves this frontend's state from a lost cluster and hands it over to the restored one
//! (docs/design/safety.md#handover-from-running-frontends).

use crate::engine::leases::Leases;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::session::{Handover, RangeRecord};
use leasehold_proto::types::Epoch;

/// A snapshot of an earlier session, and the progress in sending it.
#[derive(Debug)]
pub(in crate::engine::leases) struct HandoverState {
    epoch: Epoch,
    network_version: u64,
    leases: Vec<LeaseUpdate>,
    ranges: Vec<RangeRecord>,
    /// Number of leases and ranges sent; `None` after the last chunk.
    sent: Option<usize>,
}

impl Leases {
    /// Snapshots a session that the store does not recognise, in case the cluster was restored.
    pub(super) fn save_for_handover(&mut self) {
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
        self.handover = Some(HandoverState {
            epoch: self.session.epoch,
            network_version: self.network.version(),
            leases: (0..self.records.end()).filter_map(lease).collect(),
            ranges: self.ranges.owned_by_others(self.session.epoch),
            sent: Some(0),
        });
    }

    /// Restarts the handover for a new session. Drops the snapshot unless the cluster was restored.
    pub(super) fn start_handover(&mut self, epoch: Epoch) {
        self.handover.take_if(|old| old.epoch.incarnation() >= epoch.incarnation());
        if let Some(old) = &mut self.handover {
            old.sent = Some(0);
        }
    }

    pub(super) fn has_more_to_hand_over(&self) -> bool {
        self.handover.as_ref().is_some_and(|old| old.sent.is_some())
    }

    /// The next chunk, of at most `room` leases and ranges.
    pub(super) fn next_handover(&mut self, room: usize) -> Option<Box<Handover>> {
        let old = self.handover.as_mut()?;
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
