//! Evicts a superseded session after a long period without contact (docs/design/safety.md#eviction).
//!
//! While a session can receive acknowledgements, every renewal in the cluster postpones its full expiry and deletion.
//! The session manager refuses an evicted session, so it receives no more.

use super::Session;
use crate::machine::Machine;
use crate::machine::command::FORMAT_WAITS_END;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Epoch;
use std::time::Duration;

/// A superseded process that is still running sends a batch every two minutes. It is not evicted, so that it follows
/// the configuration and can take its name back.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

impl Machine {
    /// Whether a session must receive no more events, although its process may still be running. Also true for
    /// deleted sessions.
    #[must_use]
    pub fn is_evicted(&self, epoch: Epoch) -> bool {
        let session = self.sessions.get(&epoch);
        session.is_none_or(|s| {
            s.superseded_by.is_some() && s.knows_until.is_some() && s.proven_terminated.is_none()
        })
    }

    /// When a session is evicted: once it is idle and no new lease would be accepted from it (R4).
    pub(super) fn eviction_time(&self, session: &Session) -> ClusterTime {
        let may_read = session.superseded_by.is_some() && !session.closed && session.knows_until.is_none();
        if !may_read || self.format < FORMAT_WAITS_END {
            return ClusterTime::NEVER;
        }
        self.pools_of(&session.frontend)
            .map(|pool| self.full_expiry(session, pool, ClusterTime::ZERO))
            .fold(session.last_batch_at + IDLE_TIMEOUT, ClusterTime::max)
    }

    /// Returns whether this call evicted the session.
    pub(super) fn evict_if_due(&mut self, epoch: Epoch) -> bool {
        let is_due = self.sessions.get(&epoch).is_some_and(|s| self.time >= self.eviction_time(s));
        if is_due && let Some(session) = self.sessions.get_mut(epoch) {
            session.knows_until = Some(self.leases.acked_until_max());
        }
        is_due
    }
}
