//! Collects leases at a single revision while holding the lock only briefly.
//!
//! Leases are read in chunks while the replica tracks which ones change. Those are then reread in one step.

use super::super::replica::{SharedReplica, lock};
use super::leases::{Filter, SCAN_LIMIT};
use super::reservations::leases_above;
use leasehold_proto::lease::Lease;
use leasehold_proto::v1;
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::Status;

/// Leases in prefix order. Records are immutable, so each costs only a reference.
pub(super) struct List {
    pub(super) leases: Vec<Arc<Lease>>,
    pub(super) revision: v1::Revision,
    pub(super) cluster_time_ms: u64,
}

/// Stops the replica's tracking of changed leases on drop. Only one may exist at a time.
struct TrackingGuard<'r>(&'r SharedReplica);

impl Drop for TrackingGuard<'_> {
    fn drop(&mut self) {
        lock(self.0).changed_leases = None;
    }
}

/// Must not be called concurrently.
pub(super) async fn collect(
    replica: &SharedReplica,
    selection: &v1::ListLeasesRequest,
) -> Result<List, Status> {
    let filter = Filter::of(selection, &lock(replica).machine)?;
    let limit = if selection.limit == 0 { usize::MAX } else { selection.limit as usize };
    let _guard = TrackingGuard(replica);
    lock(replica).changed_leases = Some(BTreeSet::new());
    let (mut leases, mut after) = (Vec::new(), None);
    loop {
        {
            let machine = &lock(replica).machine;
            for (prefix, lease) in leases_above(machine, after.take()).take(SCAN_LIMIT) {
                after = Some(prefix);
                leases.extend(lease.filter(|lease| filter.matches(lease, machine)));
            }
        }
        // Read past the limit, since some leases may no longer match by the end.
        if after.is_none() || leases.len() >= limit.saturating_add(SCAN_LIMIT) {
            break;
        }
        tokio::task::yield_now().await;
    }
    let (changed, mut list) = {
        let mut replica = lock(replica);
        let changed = replica
            .changed_leases
            .take()
            .ok_or_else(|| Status::unavailable("this node reloaded its state during the request"))?;
        let machine = &replica.machine;
        let reread =
            changed.iter().filter(|prefix| after.is_none_or(|last| **prefix <= last)).filter_map(|prefix| {
                let fixed = machine.reservation(*prefix).and_then(|reserved| machine.fixed_lease(reserved));
                fixed
                    .or_else(|| machine.lease(*prefix).cloned())
                    .filter(|lease| filter.matches(lease, machine))
            });
        let list = List {
            leases: reread.collect(),
            revision: replica.revision(),
            cluster_time_ms: replica.time().as_millis(),
        };
        (changed, list)
    };
    if !changed.is_empty() {
        leases.retain(|lease| !changed.contains(&lease.prefix));
        leases.append(&mut list.leases);
        // The sort only has to merge two sorted runs.
        leases.sort_by_key(|lease| lease.prefix);
    }
    leases.truncate(limit);
    Ok(List { leases, ..list })
}
