//! Determines from the restored rows which cluster was lost, and whose handover to wait for.

use crate::machine::error::InvalidRow;
use crate::machine::tables::{
    AsOf, Cluster, DataLoss, LostClusterFrontend, NetworkEvidence, PoolTable, RangeTable, RangeUse,
    RowKey, Session, SessionTable, WaitEnd,
};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Epoch, RangeId};
use leasehold_proto::v1;
use prost::Message;

/// Below every real epoch, so that whichever session a frontend has is new enough.
pub(super) const ANY_SESSION: Epoch = Epoch(1);

/// Processes the exported cluster row, before its identity and log index are cleared.
pub(crate) fn record_old_cluster(cluster: &mut Cluster) {
    if cluster.format.tracks_predecessors() {
        cluster.lost_cluster.succession.predecessors = vec![cluster.id()];
        cluster.lost_cluster.succession.rows = cluster.applied.into();
        cluster.touch(RowKey::Handover);
    }
}

/// Processes the exported state of an earlier handover.
pub(crate) fn record_old_predecessors(cluster: &mut Cluster, row: &[u8]) -> Result<(), InvalidRow> {
    if cluster.format.tracks_predecessors() {
        let row = v1::HandoverRow::decode(row)?;
        let earlier = row.succession.unwrap_or_default().predecessors;
        cluster
            .lost_cluster
            .succession
            .predecessors
            .extend(earlier.into_iter().map(ClusterId));
        cluster.touch(RowKey::Handover);
    }
    Ok(())
}

/// Processes an exported session. If it was still running, its frontend's handover is awaited.
pub(crate) fn record_old_session(
    cluster: &mut Cluster,
    epoch: Epoch,
    row: &[u8],
) -> Result<(), InvalidRow> {
    if cluster.format.has_handover() {
        let session = Session::from_row(&v1::SessionRow::decode(row)?)?;
        if !session.is_terminated() && !session.closed {
            cluster
                .lost_cluster
                .frontends
                .insert(session.frontend, LostClusterFrontend::awaiting(epoch));
            cluster.touch(RowKey::Handover);
        }
    }
    Ok(())
}

/// Processes an exported range before its owner is cleared. Closes its addresses unless the owner's handover is
/// awaited.
pub(crate) fn record_old_range(
    cluster: &mut Cluster,
    pools: &PoolTable,
    ranges: &RangeTable,
    range: RangeId,
) {
    let is_awaited = |owner: Epoch| {
        cluster
            .lost_cluster
            .frontends
            .values()
            .any(|old| old.awaited == owner.known())
    };
    let is_closed = match ranges.get(&range).map(|state| state.used) {
        Some(RangeUse::Granted(owner)) => !is_awaited(owner),
        Some(RangeUse::Closed(_)) => true,
        _ => false,
    };

    if is_closed && cluster.format.has_handover() {
        close_old_range(cluster, pools, range);
    }
}

/// Returns false if the range is not known here.
pub(super) fn close_old_range(cluster: &mut Cluster, pools: &PoolTable, range: RangeId) -> bool {
    let Some(geometry) = pools.get(&range.pool).map(|state| state.pool.geometry) else {
        return false;
    };
    let Some((first, last)) = geometry.slots_of(range.index) else {
        return false;
    };

    cluster.lost_cluster.closed.add(
        geometry.prefix_at(first).bits(),
        geometry.prefix_at(last).last_bits(),
    );
    cluster.touch(RowKey::Handover);
    true
}

/// Runs after the export is read. Awaits a handover from every frontend of the network: a frontend without a
/// session in the export may have opened one since.
pub(crate) fn await_old_frontends(
    cluster: &mut Cluster,
    sessions: &SessionTable,
    is_same_network: bool,
) {
    let (Some(network), Some(identity)) = (&cluster.network, &cluster.identity) else {
        return;
    };
    if !cluster.format.has_handover() {
        return;
    }

    let later = Epoch::new(
        identity.incarnation.saturating_sub(1),
        sessions.epoch_counter + 1,
    );
    // A session that the rows show as ended may still be running, and reports whether it was superseded.
    let later = if is_same_network || !cluster.format.tracks_predecessors() {
        later
    } else {
        ANY_SESSION
    };

    for name in network.listed_frontends() {
        cluster
            .lost_cluster
            .frontends
            .entry(name)
            .or_insert(LostClusterFrontend::awaiting(later));
    }

    cluster.lost_cluster.network_version = network.version;
    if is_same_network && !cluster.lost_cluster.frontends.is_empty() {
        cluster.lost_cluster.wait_ends = WaitEnd::Handover;
    }
    cluster.touch(RowKey::Handover);
}

/// Completes [`await_old_frontends`]: determines which cluster was lost, and whether the rows are a true state of it.
///
/// `named` comes from `recover`, and `reports` are the sessions that the rows' cluster could not account for.
pub(crate) fn identify_lost_cluster(
    cluster: &mut Cluster,
    named: &[ClusterId],
    reports: &[DataLoss],
    until: ClusterTime,
) {
    let old = &mut cluster.lost_cluster;
    let succession = &mut old.succession;
    let of_rows = std::mem::take(&mut succession.predecessors);
    succession.predecessors = predecessors(named, reports, &of_rows);
    let lost = succession.predecessors.first();

    // Rows of the lost cluster that contain reports are from a reverted copy. That copy has reused epochs, so only the
    // reported sessions are known to be original.
    let is_same_cluster = lost == of_rows.first();
    if is_same_cluster {
        succession.witnesses = reports
            .iter()
            .map(|record| (record.frontend.clone(), record.session.epoch))
            .collect();
    }
    if !is_same_cluster || !reports.is_empty() {
        succession.rows = succession.rows.min(AsOf::Unrelated);
    }

    // Up to here, only `--same-network` lets a handover end the wait. It says nothing about unrelated rows.
    if old.wait_ends == WaitEnd::Handover && succession.rows.is_of_lost_cluster() {
        succession.network_evidence = NetworkEvidence::Vouched;
    }

    // A further cluster has leases that the lost one's frontends cannot know.
    let has_further_cluster = reports
        .iter()
        .any(|record| Some(&record.session.cluster) != lost);
    old.wait_ends = if has_further_cluster {
        WaitEnd::Expiry
    } else {
        WaitEnd::Handover
    };

    succession.restored_at = cluster.time;
    succession.accepts_until = until;
    succession.uncovered = cluster
        .network
        .iter()
        .flat_map(|network| &network.relationships)
        .map(|relationship| relationship.id)
        .collect();
    cluster.touch(RowKey::Handover);
}

/// Lists every known cluster once, by the best evidence first. The rows come last, because they may be from a cluster
/// that was bootstrapped by mistake.
fn predecessors(
    named: &[ClusterId],
    reports: &[DataLoss],
    of_rows: &[ClusterId],
) -> Vec<ClusterId> {
    let reported = reports
        .iter()
        .flat_map(|record| [&record.session.cluster, &record.session.handover_from]);

    let mut all = Vec::new();
    for id in named.iter().chain(reported).chain(of_rows) {
        if !id.is_none() && !all.contains(id) {
            all.push(*id);
        }
    }

    // The list is what marks a restored cluster.
    if all.is_empty() {
        all.push(ClusterId::NONE);
    }
    all
}
