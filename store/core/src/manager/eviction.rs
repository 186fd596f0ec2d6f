//! Refuses evicted or unknown sessions (docs/design/safety.md#eviction).

use super::connection::{ConnectionId, Proposal};
use super::state::SessionManager;
use crate::machine::{Audience, Event, Machine, SessionView};
use leasehold_model::session::{RefusalReason, StoreEvent};
use leasehold_proto::types::Epoch;

impl SessionManager {
    /// Refuses a session that must not see further acknowledgements. Its process must not open a new session while
    /// another process is using the name.
    ///
    /// Limitation: an evicted process does not take its name back when its successor exits, and keeps answering
    /// Confirm and Information-request from its old configuration. A process that never learned it was superseded
    /// opens a new session; after a restore, that supersedes its successor.
    pub(super) fn refuse_evicted(&mut self, id: ConnectionId, epoch: Epoch, machine: &Machine) {
        let Some(connection) = self.connections.get(&id) else {
            return;
        };

        let is_successor =
            |s: &SessionView| s.current && s.frontend == connection.frontend && s.epoch > epoch;
        // A delayed Hello opens a session that no process uses. It never sends a batch.
        let has_running_successor = machine
            .sessions()
            .any(|s| is_successor(&s) && s.applied_sequence.0 > 0 && !has_ended(&s));

        if has_running_successor {
            let detail =
                "a newer process is running under this frontend's name: stop one of the two";
            self.refuse(id, RefusalReason::Superseded, detail);
        } else {
            let detail = format!(
                "session {epoch} is unknown: it has fully expired or belongs to another cluster"
            );
            self.refuse(id, RefusalReason::UnknownSession, &detail);
        }
    }

    /// Whether an evicted session still needs this entry, to learn that it was superseded or that its closing batch
    /// was applied. The entry does not let it extend any lease.
    pub(super) fn needs_last_entry(
        &self,
        id: ConnectionId,
        epoch: Epoch,
        events: &[Event],
    ) -> bool {
        let supersedes = |e: &Event| {
            e.audience == Audience::Session(epoch)
                && matches!(e.event, StoreEvent::Superseded { .. })
        };
        let closes = |(connection, proposal): &(ConnectionId, Proposal)| {
            *connection == id && matches!(proposal, Proposal::Batch { closing: true })
        };
        events.iter().any(supersedes) || self.tokens.values().any(closes)
    }
}

/// Whether a session has stopped cleanly, was declared down, or is past its deadline.
pub(super) fn has_ended(session: &SessionView) -> bool {
    session.closed || session.ended || session.declared_down.is_some()
}
