//! Evicts a superseded session after a long period without contact (docs/design/safety.md#eviction).
//!
//! While a session can receive acknowledgements, every renewal in the cluster postpones its full expiry and deletion.
//! The session manager refuses an evicted session, so it receives no more.

use crate::machine::rules::deadlines::sessions::full_expiry;
use crate::machine::rules::membership::pools_of;
use crate::machine::tables::{Cluster, LeaseTable, PoolTable, Session, SessionTable};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Epoch;
use std::time::Duration;

/// A superseded process that is still running sends a batch every two minutes. It is not evicted, so that it follows
/// the configuration and can take its name back.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// When a session is evicted: once it is idle and no new lease would be accepted from it (R4).
pub(super) fn eviction_time(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    session: &Session,
) -> ClusterTime {
    let may_read =
        session.superseded_by.is_some() && !session.closed && session.knows_until.is_none();
    if !may_read || !cluster.format.evicts_sessions() {
        return ClusterTime::NEVER;
    }

    pools_of(sessions, pools, &session.frontend)
        .map(|pool| full_expiry(cluster, session, pool, ClusterTime::ZERO))
        .fold(session.last_batch_at + IDLE_TIMEOUT, ClusterTime::max)
}

/// Returns whether this call evicted the session.
pub(super) fn evict_if_due(
    cluster: &Cluster,
    sessions: &mut SessionTable,
    pools: &PoolTable,
    leases: &LeaseTable,
    epoch: Epoch,
) -> bool {
    let is_due = sessions
        .get(&epoch)
        .is_some_and(|s| cluster.time >= eviction_time(cluster, sessions, pools, s));
    if is_due && let Some(session) = sessions.get_mut(epoch) {
        session.knows_until = Some(leases.acked_until_max());
    }
    is_due
}
