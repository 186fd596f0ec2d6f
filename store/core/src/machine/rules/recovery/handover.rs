//! Handover of state from a lost cluster's frontends to the restored cluster
//! (docs/design/safety.md#handover-from-running-frontends).
//!
//! A running session knows all its promises, and a terminated one assigned new leases only from its own ranges (R1).
//! Once every frontend has handed over, any address in use therefore has a record or lies in a terminated session's
//! range, and all other addresses can be granted. Old leases and those ranges still wait the full time.
//!
//! Until then, only the ranges that an autonomous session owned are granted (R11).

use super::leases::SHIFT_TOLERANCE;
use super::succession::{ANY_SESSION, close_old_range};
use crate::machine::outcome::Outcome;
use crate::machine::tables::{
    AsOf, Authority, Cluster, Coverage, LostCluster, LostClusterFrontend, NetworkEvidence,
    PoolTable, Progress, RowKey, WaitEnd,
};
use leasehold_model::network::Network;
use leasehold_model::session::{Handover, HandoverHeader, RangeRecord};
use leasehold_proto::lease::{Confirmation, Lease, LeaseState};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId, LogIndex};
use leasehold_proto::v1::{self, HostChange};
use std::cmp::Ordering;
use std::time::Duration;

/// Records a handed-over range. If it is open, its owner must hand over too. Returns false if the range or owner
/// is unknown.
pub(crate) fn apply_handover_range(
    cluster: &mut Cluster,
    pools: &PoolTable,
    record: &RangeRecord,
) -> bool {
    if record.closed {
        let mut ranges = record.ranges.iter();
        return ranges.all(|range| close_old_range(cluster, pools, range));
    }

    let old = record
        .frontend
        .as_ref()
        .and_then(|name| cluster.lost_cluster.frontends.get_mut(name));
    let Some(old) = old else { return false };
    old.awaited = old.awaited.max(record.owner.known());
    cluster.touch(RowKey::Handover);
    true
}

/// Protects what an operator changes from handovers that arrive later.
pub(crate) fn record_edit(cluster: &mut Cluster, outcome: &Outcome) {
    if !cluster.accepts_handover() {
        return;
    }

    let is_change = |result: &v1::HostResult| {
        !matches!(result.change(), HostChange::Unchanged | HostChange::Refused)
    };

    let succession = &mut cluster.lost_cluster.succession;
    match outcome {
        Outcome::NetworkApplied { .. } => succession.network_authority = Authority::Operator,
        Outcome::Hosts(results) => {
            if results.iter().any(is_change) {
                succession.hosts_authority = Authority::Operator;
            }
        }
        _ => return,
    }
    cluster.touch(RowKey::Handover);
}

/// The state that a handover reflects. It is unrelated if its session was opened by another cluster,
/// or may have been opened after a rollback.
pub(crate) fn as_of(old: &LostCluster, frontend: &FrontendId, part: &Handover) -> AsOf {
    if is_of_lost_cluster(old, frontend, part) {
        AsOf::Index(part.index.max(AsOf::INDEX_MIN))
    } else {
        AsOf::Unrelated
    }
}

/// R11: whether a session is known to be from the lost cluster. Any other knows nothing of that
/// cluster's leases, so it cannot prove that an address is free.
fn is_of_lost_cluster(old: &LostCluster, frontend: &FrontendId, part: &Handover) -> bool {
    let witnesses = &old.succession.witnesses;
    let is_original = old.succession.predecessors.first() == Some(&part.cluster)
        && (witnesses.is_empty() || witnesses.contains(&(frontend.clone(), part.epoch)));
    is_original || is_off(Mechanism::HandoverProof)
}

/// How far the store believes a frontend's claim. Only a session of the lost cluster is proof.
pub(crate) fn credited(as_of: AsOf, claimed: Confirmation) -> Confirmation {
    if as_of.is_of_lost_cluster() {
        claimed
    } else {
        claimed.max(Confirmation::HandedOver)
    }
}

/// Whether a record is proven, or was written by a session of this cluster. An override confirms without proving.
pub(crate) fn is_certain(cluster: &Cluster, lease: &Lease) -> bool {
    let is_proven =
        lease.confirmation.is_confirmed() && cluster.old_promises_may_hold_at(lease.prefix);
    lease.state != LeaseState::Free
        && (is_proven || lease.created > LogIndex(0) || !lease.epoch.is_none())
}

/// Whether the client released a lease at one partner after its last contact with the other. Both must be handed
/// over, because the times in restored rows are not converted.
pub(crate) fn is_later_release(cluster: &Cluster, released: &Lease, active: &Lease) -> bool {
    let margin = cluster.timing().margin(Duration::ZERO);
    let is_later = released.client_last_contact > active.client_last_contact + margin;

    // Times before this cluster's zero all look alike. A later promise would still have moved the expiry, unless R3
    // had capped it.
    let saw_last_promise = active.client_last_contact == ClusterTime::ZERO
        && active.valid_until < active.acked_until
        && active.valid_until <= released.valid_until + SHIFT_TOLERANCE;

    cluster.format.orders_handed_over_releases()
        && released.state == LeaseState::Released
        && active.state == LeaseState::Active
        && released.binding == active.binding
        && (is_later || saw_last_promise)
}

/// Awaits the frontends of a handed-over network if it is the lost cluster's newest so far. Returns whether it is.
pub(crate) fn await_if_newest(old: &mut LostCluster, as_of: AsOf, network: &Network) -> bool {
    // Only versions from the lost cluster can be compared with each other.
    let is_first = !old.succession.rows.is_of_lost_cluster()
        && old
            .frontends
            .values()
            .all(|old| !old.as_of.is_of_lost_cluster());
    if !as_of.is_of_lost_cluster() || (!is_first && network.version <= old.network_version) {
        return false;
    }

    // The ranges of frontends that are no longer listed are handed over as closed.
    let listed = network.listed_frontends();
    for (name, frontend) in &mut old.frontends {
        if is_first || !listed.contains(name) {
            frontend.awaited = None;
        }
    }
    for name in listed {
        let old = old.frontends.entry(name).or_default();
        old.awaited.get_or_insert(ANY_SESSION);
    }

    old.network_version = network.version;
    old.succession.network_evidence = NetworkEvidence::Unknown;
    old.succession.uncovered = network.relationships.iter().map(|r| r.id).collect();

    // A handover that names no cluster relies on an unchanged network.
    let names_no_cluster =
        |old: &LostClusterFrontend| old.handed_over.is_some() && old.coverage == Coverage::Partial;
    if old.frontends.values().any(names_no_cluster) {
        old.wait_ends = WaitEnd::Expiry;
    }
    true
}

/// Starts tracking the handover of session `sender`, unless its frontend has already sent this state or a newer one.
pub(crate) fn begin(
    old: &mut LostCluster,
    frontend: &FrontendId,
    sender: Epoch,
    as_of: AsOf,
    part: &Handover,
    header: &HandoverHeader,
) {
    let known = old.frontends.entry(frontend.clone()).or_default();

    // A superseded session does not know what its successor has promised.
    let is_whole =
        header.is_whole && as_of.is_of_lost_cluster() && part.epoch.known() >= known.awaited;
    let coverage = if is_whole {
        Coverage::Whole
    } else {
        Coverage::Partial
    };

    // A whole state beats a newer partial one. An equal one only restarts a handover that has broken off.
    let is_better = match coverage.cmp(&known.coverage).then(as_of.cmp(&known.as_of)) {
        Ordering::Greater => true,
        Ordering::Equal => !known.is_finished(),
        Ordering::Less => false,
    };
    if !is_better {
        return;
    }

    let awaited = if is_whole && known.awaited.is_some() {
        Some(part.epoch)
    } else {
        known.awaited
    };
    *known = LostClusterFrontend {
        awaited,
        progress: Progress::Receiving(sender),
        coverage,
        as_of,
        ..LostClusterFrontend::default()
    };

    if is_whole && part.network_version == old.network_version {
        cover_relationships(old, frontend, &header.network);
    }
}

/// Records that a frontend had loaded its relationships in the newest network.
pub(crate) fn cover_relationships(old: &mut LostCluster, frontend: &FrontendId, network: &Network) {
    old.succession.uncovered.retain(|id| {
        !network
            .relationship(*id)
            .is_some_and(|r| r.has_partner(frontend))
    });
}

/// Records what a part says about other sessions, and the end of the handover.
pub(crate) fn record_progress(
    old: &mut LostCluster,
    frontend: &FrontendId,
    sender: Epoch,
    as_of: AsOf,
    part: &Handover,
) {
    for (first, last) in &part.closed {
        old.closed.add(*first, *last);
    }

    // A partner's ranges can reveal that it has opened a newer session.
    for range in part
        .ranges
        .iter()
        .filter(|range| !range.closed && as_of.is_of_lost_cluster())
    {
        let owner = range
            .frontend
            .as_ref()
            .and_then(|name| old.frontends.get_mut(name));
        if let Some(awaited) = owner.and_then(|owner| owner.awaited.as_mut()) {
            *awaited = range.owner.max(*awaited);
        }
    }

    if let Some(known) = old
        .frontends
        .get_mut(frontend)
        .filter(|known| known.sender() == Some(sender) && part.is_last)
    {
        known.progress = Progress::Finished(Some(sender));
        if known.coverage == Coverage::Whole {
            known.handed_over = part.epoch.known();
        }
    }
}
