//! Refuses evicted or unknown sessions (docs/design/safety.md#eviction).

use super::connection::Proposal;
use super::{ConnectionId, Hub};
use crate::machine::{Audience, Event, Machine, SessionView};
use leasehold_proto::session::{RefusalReason, StoreEvent};
use leasehold_proto::words::Epoch;

impl Hub {
    /// Refuses a session that must not read what is acknowledged from now on. Its process must not open a new one while
    /// that would take the name from another.
    ///
    /// Limitation: an evicted process does not take its name back when its successor exits, and keeps answering
    /// Confirm and Information-request from its old configuration. A process that never learned it was superseded
    /// opens a new session; after a restore, that supersedes its successor.
    pub(super) fn refuse_shut_out(&mut self, id: ConnectionId, epoch: Epoch, machine: &Machine) {
        let Some(connection) = self.connections.get(&id) else { return };
        let is_successor =
            |s: &SessionView| s.current && s.frontend == connection.frontend && s.epoch > epoch;
        // A delayed Hello opens a session that no process uses. It never sends a batch.
        if machine.sessions().any(|s| is_successor(&s) && s.applied_sequence.0 > 0 && !has_ended(&s)) {
            let detail = "a newer process is running under this frontend's name: stop one of the two";
            self.refuse(id, RefusalReason::Superseded, detail);
        } else {
            let detail =
                format!("session {epoch} is unknown: it has fully expired or belongs to another cluster");
            self.refuse(id, RefusalReason::UnknownSession, &detail);
        }
    }

    /// Whether a session needs this entry although it is shut out by now: to read that it was superseded, or that its
    /// clean stop was taken. It can promise nothing by it.
    pub(super) fn needs_last_entry(&self, id: ConnectionId, epoch: Epoch, events: &[Event]) -> bool {
        let supersedes = |e: &Event| {
            e.audience == Audience::Session(epoch) && matches!(e.event, StoreEvent::Superseded { .. })
        };
        let closes = |(of, proposal): &(ConnectionId, Proposal)| {
            *of == id && matches!(proposal, Proposal::Batch { closing: true })
        };
        events.iter().any(supersedes) || self.tokens.values().any(closes)
    }
}

/// Whether a session has stopped cleanly, was declared down, or is past its deadline.
pub(super) fn has_ended(session: &SessionView) -> bool {
    session.closed || session.ended || session.declared_down.is_some()
}
