//! Preserves this frontend's state from a lost cluster and hands it over to the restored one
//! (docs/design/safety.md#handover-from-running-frontends).

use super::session::Session;
use super::table::LeaseTable;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::session::{Handover, RangeRecord};
use leasehold_proto::types::Epoch;

/// A snapshot of an earlier session, and the progress in sending it.
#[derive(Debug)]
struct HandoverState {
    epoch: Epoch,
    network_version: u64,
    leases: Vec<LeaseUpdate>,
    ranges: Vec<RangeRecord>,
    /// Number of leases and ranges sent; `None` after the last chunk.
    sent: Option<usize>,
}

/// The snapshot, if any, that the store has yet to receive.
#[derive(Debug, Default)]
pub(super) struct PendingHandover(Option<HandoverState>);

impl PendingHandover {
    /// Snapshots a session that the store does not recognise, in case the cluster was restored.
    pub(super) fn save(&mut self, session: &Session, table: &LeaseTable) {
        if !session.is_loaded() {
            return;
        }
        let lease = |at| {
            let record = table.records().get(at).filter(|record| record.state() != LeaseState::Free)?;
            let is_active = record.state() == LeaseState::Active;
            let kind = if is_active { UpdateKind::Promise } else { UpdateKind::Release };
            let update = record.update(kind, table.records().binding_of(at)?.clone(), true);
            Some(LeaseUpdate { ack_until: record.acked_until(), ..update })
        };
        self.0 = Some(HandoverState {
            epoch: session.epoch(),
            network_version: table.network().version(),
            leases: (0..table.records().end()).filter_map(lease).collect(),
            ranges: table.ranges().owned_by_others(session.epoch()),
            sent: Some(0),
        });
    }

    /// Restarts the handover for a new session. Drops the snapshot unless the cluster was restored.
    pub(super) fn start(&mut self, epoch: Epoch) {
        self.0.take_if(|old| old.epoch.incarnation() >= epoch.incarnation());
        if let Some(old) = &mut self.0 {
            old.sent = Some(0);
        }
    }

    pub(super) fn is_pending(&self) -> bool {
        self.0.is_some()
    }

    pub(super) fn has_more(&self) -> bool {
        self.0.as_ref().is_some_and(|old| old.sent.is_some())
    }

    /// The next chunk, of at most `room` leases and ranges.
    pub(super) fn next_chunk(&mut self, room: usize) -> Option<Box<Handover>> {
        let old = self.0.as_mut()?;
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
            ..Handover::default()
        }))
    }
}
