//! Evicts a superseded session after a long period without contact (docs/design/safety.md#eviction).
//!
//! As long as a session can read acknowledgements, each renewal in the cluster puts off its certain death, and its row
//! stays. A session that is shut out reads nothing more: the hub refuses it.

use super::Session;
use crate::machine::Machine;
use crate::machine::command::FORMAT_WAITS_END;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::Epoch;
use std::time::Duration;

/// A superseded process that still runs sends a batch every two minutes. It is left in, so that it follows the
/// configuration and can take its name back.
const SILENT_FOR: Duration = Duration::from_secs(600);

impl Machine {
    /// Whether a session must be told nothing more, although its process may still run. So must one that is forgotten.
    #[must_use]
    pub fn is_shut_out(&self, epoch: Epoch) -> bool {
        let session = self.sessions.get(&epoch);
        session
            .is_none_or(|s| s.superseded_by.is_some() && s.knows_until.is_some() && s.proven_gone.is_none())
    }

    /// When a session is shut out: it is silent, and the store takes no new lease from it any more (R4).
    pub(super) fn shut_out_moment(&self, session: &Session) -> ClusterTime {
        let may_read = session.superseded_by.is_some() && !session.closed && session.knows_until.is_none();
        if !may_read || self.format < FORMAT_WAITS_END {
            return ClusterTime::NEVER;
        }
        self.pools_of(&session.frontend)
            .map(|pool| self.dead_moment(session, pool, ClusterTime::ZERO))
            .fold(session.told_at + SILENT_FOR, ClusterTime::max)
    }

    /// Returns whether the session is shut out now, and was not before.
    pub(super) fn shut_out_if_due(&mut self, epoch: Epoch) -> bool {
        let is_due = self.sessions.get(&epoch).is_some_and(|s| self.time >= self.shut_out_moment(s));
        if is_due && let Some(session) = self.sessions.change(epoch) {
            session.knows_until = Some(self.leases.acked_until_max());
        }
        is_due
    }
}
