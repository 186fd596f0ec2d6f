//! Hands this frontend's state from a lost cluster over to the restored one
//! (docs/design/safety.md#handover-from-running-frontends).
//!
//! Until the store has all of it, the new session may see outdated hosts, pools and leases, so no client is answered.

use super::snapshot::{Kept, Snapshot};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::{Handover, Welcome};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::ClusterId;

/// The snapshot, if any, that the store has yet to receive.
#[derive(Debug, Default)]
pub(super) struct PendingHandover {
    pub(super) kept: Kept,
    transfer: Option<Transfer>,
}

#[derive(Debug)]
struct Transfer {
    snapshot: Snapshot,
    successor: Option<ClusterId>,
    /// The successor may have granted ranges on the strength of this snapshot.
    is_spent: bool,
    /// The lost cluster's time when the current session was opened.
    time: ClusterTime,
    /// The numbers of parts sent and applied in the current session.
    sent: usize,
    applied: usize,
}

impl PendingHandover {
    /// Keeps the snapshot of a session that the store does not recognise, in case the cluster was restored.
    pub(super) fn save(&mut self, snapshot: Snapshot) {
        self.transfer = Some(Transfer {
            snapshot,
            successor: None,
            is_spent: false,
            time: ClusterTime::ZERO,
            sent: 0,
            applied: 0,
        });
    }

    /// Restarts the handover for a new session. Drops the snapshot unless the cluster was replaced.
    pub(super) fn start(&mut self, now: LocalTime, welcome: &Welcome) {
        self.kept = Kept::default();
        self.transfer.take_if(|transfer| !transfer.snapshot.predates(welcome));
        let Some(transfer) = &mut self.transfer else { return };
        let is_second =
            transfer.successor.replace(welcome.cluster).is_some_and(|first| first != welcome.cluster);
        if is_second
            && (transfer.is_spent || now >= transfer.snapshot.autonomous_until)
            && !is_off(Mechanism::HandoverProof)
        {
            transfer.snapshot.void_proof();
        }
        (transfer.time, transfer.sent, transfer.applied) = (transfer.snapshot.time_at(now), 0, 0);
    }

    #[inline]
    pub(super) fn is_pending(&self) -> bool {
        self.transfer.is_some()
    }

    /// Whether a part can be sent now. The first one travels alone, because it holds the network.
    pub(super) fn has_more(&self) -> bool {
        self.transfer
            .as_ref()
            .is_some_and(|t| t.sent < t.snapshot.parts.len() && (t.sent, t.applied) != (1, 0))
    }

    pub(super) fn next_part(&mut self) -> Option<Box<Handover>> {
        let has_more = self.has_more();
        let transfer = self.transfer.as_mut().filter(|_| has_more)?;
        let part = transfer.snapshot.parts.get(transfer.sent)?;
        transfer.sent += 1;
        transfer.is_spent |= part.is_last || !part.owned.is_empty();
        Some(Box::new(Handover { time: transfer.time, ..part.clone() }))
    }

    pub(super) fn on_part_applied(&mut self) {
        self.transfer.iter_mut().for_each(|transfer| transfer.applied += 1);
    }

    /// Ends the handover if the store has all parts. The session must be loaded, so that it has them back.
    pub(super) fn finish(&mut self) {
        self.transfer.take_if(|transfer| transfer.applied == transfer.snapshot.parts.len());
    }
}
