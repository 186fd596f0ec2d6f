//! Collects leases as they are at one revision, and holds the lock only for moments.
//!
//! It reads them in pieces while the replica notes which ones change. At the end it reads these again, all at once.

use super::super::replica::{SharedReplica, lock};
use super::leases::{Filter, PIECE_LOOKED_AT};
use super::reservations::leases_above;
use leasehold_proto::lease::Lease;
use leasehold_proto::v1;
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::Status;

/// Leases in the order of their prefixes. Records never change in place, so each costs only a reference.
pub(super) struct List {
    pub(super) leases: Vec<Arc<Lease>>,
    pub(super) revision: v1::Revision,
    pub(super) cluster_time_ms: u64,
}

/// While this lives, the replica notes which leases change. There must be only one at a time.
struct Noting<'r>(&'r SharedReplica);

impl Drop for Noting<'_> {
    fn drop(&mut self) {
        lock(self.0).changed_leases = None;
    }
}

/// Only one call at a time may be under way.
pub(super) async fn collect(
    replica: &SharedReplica,
    selection: &v1::ListLeasesRequest,
) -> Result<List, Status> {
    let filter = Filter::of(selection, &lock(replica).machine)?;
    let limit = if selection.limit == 0 { usize::MAX } else { selection.limit as usize };
    let _noting = Noting(replica);
    lock(replica).changed_leases = Some(BTreeSet::new());
    let (mut leases, mut after) = (Vec::new(), None);
    loop {
        {
            let machine = &lock(replica).machine;
            for (prefix, lease) in leases_above(machine, after.take()).take(PIECE_LOOKED_AT) {
                after = Some(prefix);
                leases.extend(lease.filter(|lease| filter.wants(lease, machine)));
            }
        }
        // It reads past the limit, since some of the first leases may have changed by the end.
        if after.is_none() || leases.len() >= limit.saturating_add(PIECE_LOOKED_AT) {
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
        let now =
            changed.iter().filter(|prefix| after.is_none_or(|last| **prefix <= last)).filter_map(|prefix| {
                let fixed = machine.reservation(*prefix).and_then(|reserved| machine.fixed_lease(reserved));
                fixed.or_else(|| machine.lease(*prefix).cloned()).filter(|lease| filter.wants(lease, machine))
            });
        let list = List {
            leases: now.collect(),
            revision: replica.revision(),
            cluster_time_ms: replica.time().as_millis(),
        };
        (changed, list)
    };
    if !changed.is_empty() {
        leases.retain(|lease| !changed.contains(&lease.prefix));
        leases.append(&mut list.leases);
        // The sort merges two runs that are in order.
        leases.sort_by_key(|lease| lease.prefix);
    }
    leases.truncate(limit);
    Ok(List { leases, ..list })
}
