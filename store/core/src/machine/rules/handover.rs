//! Handover of state from a lost cluster's frontends to the restored cluster
//! (docs/design/safety.md#handover-from-running-frontends).
//!
//! A running session knows all its promises, and a terminated one assigned new leases only from its own ranges (R1).
//! Once every frontend has handed over, any address in use therefore has a record or lies in a terminated session's
//! range, and all other addresses can be granted. Old leases and those ranges still wait the full time.
//!
//! Until then, only the ranges that an autonomous session owned are granted (R11).

use crate::machine::error::InvalidRow;
use crate::machine::format::{FORMAT_HANDOVER, FORMAT_RECOVERY};
use crate::machine::outcome::Outcome;
use crate::machine::tables::{
    Cluster, DataLoss, OldFrontend, OldFrontends, PoolTable, RangeTable, RangeUse, RowKey, Session,
    SessionTable, UNRELATED,
};
use leasehold_model::network::Network;
use leasehold_model::session::{Handover, HandoverHeader, RangeRecord};
use leasehold_proto::lease::{Confirmation, Lease, LeaseState};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Epoch, FrontendId, LogIndex, RangeId};
use leasehold_proto::v1::{self, HostChange};
use prost::Message;

/// Awaits whichever session a frontend has.
const ANY_SESSION: Epoch = Epoch(1);

/// Converts the lost cluster's times, given one moment on both clocks.
#[derive(Clone, Copy)]
pub(crate) struct TimeShift {
    pub(crate) from: ClusterTime,
    pub(crate) to: ClusterTime,
}

impl TimeShift {
    pub(crate) fn apply(self, time: ClusterTime) -> ClusterTime {
        if time == ClusterTime::ZERO || time == ClusterTime::NEVER {
            return time;
        }
        ClusterTime::from_millis(
            time.as_millis()
                .saturating_add(self.to.as_millis())
                .saturating_sub(self.from.as_millis()),
        )
    }
}

/// Processes the exported cluster row, before its identity and log index are cleared.
pub(crate) fn record_old_cluster(cluster: &mut Cluster) {
    if cluster.format >= FORMAT_RECOVERY {
        cluster.old_frontends.succession.predecessors = vec![cluster.id()];
        cluster.old_frontends.succession.rows_index = cluster.applied;
        cluster.touch(RowKey::Handover);
    }
}

/// Processes the exported state of an earlier handover.
pub(crate) fn record_old_predecessors(cluster: &mut Cluster, row: &[u8]) -> Result<(), InvalidRow> {
    if cluster.format >= FORMAT_RECOVERY {
        let row = v1::HandoverRow::decode(row)?;
        let earlier = row.succession.unwrap_or_default().predecessors;
        cluster
            .old_frontends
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
    if cluster.format >= FORMAT_HANDOVER {
        let session = Session::from_row(&v1::SessionRow::decode(row)?)?;
        if !session.is_terminated() && !session.closed {
            cluster
                .old_frontends
                .by_name
                .insert(session.frontend, OldFrontend::awaiting(epoch));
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
    let is_awaited = |owner| {
        cluster
            .old_frontends
            .by_name
            .values()
            .any(|old| old.newest == owner)
    };
    let is_closed = match ranges.get(&range).map(|state| state.used) {
        Some(RangeUse::Granted(owner)) => !is_awaited(owner),
        Some(RangeUse::Closed(_)) => true,
        _ => false,
    };
    if is_closed && cluster.format >= FORMAT_HANDOVER {
        close_old_range(cluster, pools, range);
    }
}

/// Returns false if the range is not known here.
fn close_old_range(cluster: &mut Cluster, pools: &PoolTable, range: RangeId) -> bool {
    let Some(geometry) = pools.get(&range.pool).map(|state| state.pool.geometry) else {
        return false;
    };
    let Some((first, last)) = geometry.slots_of(range.index) else {
        return false;
    };
    cluster.old_frontends.closed.add(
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
    may_end_wait: bool,
) {
    let (Some(network), Some(identity)) = (&cluster.network, &cluster.identity) else {
        return;
    };
    if cluster.format < FORMAT_HANDOVER {
        return;
    }
    let later = Epoch::new(
        identity.incarnation.saturating_sub(1),
        sessions.epoch_counter + 1,
    );
    // A session that the rows show as ended may still be running, and reports whether it was superseded.
    let later = if may_end_wait || cluster.format < FORMAT_RECOVERY {
        later
    } else {
        ANY_SESSION
    };
    for name in network.listed_frontends() {
        cluster
            .old_frontends
            .by_name
            .entry(name)
            .or_insert(OldFrontend::awaiting(later));
    }
    cluster.old_frontends.network_version = network.version;
    cluster.old_frontends.may_end_wait = may_end_wait && !cluster.old_frontends.by_name.is_empty();
    cluster.touch(RowKey::Handover);
}

/// Records a handed-over range. If it is open, its owner must hand over too. Returns false if the range or owner
/// is unknown.
pub(crate) fn apply_handover_range(
    cluster: &mut Cluster,
    pools: &PoolTable,
    record: &RangeRecord,
) -> bool {
    if record.closed {
        return close_old_range(cluster, pools, record.range);
    }
    let old = record
        .frontend
        .as_ref()
        .and_then(|name| cluster.old_frontends.by_name.get_mut(name));
    let Some(old) = old else { return false };
    old.newest = old.newest.max(record.owner);
    cluster.touch(RowKey::Handover);
    true
}

/// Completes [`await_old_frontends`]: determines which cluster was lost, and whether the rows are a true state of it.
pub(crate) fn succeed(
    cluster: &mut Cluster,
    named: &[ClusterId],
    lost: &[DataLoss],
    until: ClusterTime,
) {
    let old = &mut cluster.old_frontends;
    let succession = &mut old.succession;
    let of_rows = std::mem::take(&mut succession.predecessors);
    let reported = lost
        .iter()
        .flat_map(|record| [record.session.cluster, record.session.handover_from]);
    for id in named
        .iter()
        .copied()
        .chain(reported)
        .chain(of_rows.iter().copied())
    {
        if !id.is_none() && !succession.predecessors.contains(&id) {
            succession.predecessors.push(id);
        }
    }
    if succession.predecessors.is_empty() {
        // The list is what marks a restored cluster.
        succession.predecessors.push(ClusterId::NONE);
    }
    let first = succession.predecessors.first();
    if first == of_rows.first() {
        succession.witnesses = lost
            .iter()
            .map(|record| (record.frontend.clone(), record.session.epoch))
            .collect();
    }
    if first != of_rows.first() || !lost.is_empty() {
        succession.rows_index = succession.rows_index.min(UNRELATED);
    }
    succession.is_same_network = old.may_end_wait && succession.rows_index > UNRELATED;
    old.may_end_wait = lost
        .iter()
        .all(|record| Some(&record.session.cluster) == first);
    (succession.restored_at, succession.accepts_until) = (cluster.time, until);
    succession.uncovered = cluster
        .network
        .iter()
        .flat_map(|n| &n.relationships)
        .map(|r| r.id)
        .collect();
    cluster.touch(RowKey::Handover);
}

/// Protects what an operator changes from handovers that arrive later.
pub(crate) fn record_edit(cluster: &mut Cluster, outcome: &Outcome) {
    if !cluster.accepts_handover() {
        return;
    }
    let is_change = |result: &v1::HostResult| {
        !matches!(result.change(), HostChange::Unchanged | HostChange::Refused)
    };
    let succession = &mut cluster.old_frontends.succession;
    match outcome {
        Outcome::NetworkApplied { .. } => succession.is_network_edited = true,
        Outcome::Hosts(results) => succession.are_hosts_edited |= results.iter().any(is_change),
        _ => return,
    }
    cluster.touch(RowKey::Handover);
}

/// The lost cluster's log index that a handover reflects. [`UNRELATED`] if its session was opened by another cluster,
/// or may have been opened after a rollback.
pub(crate) fn index_of(old: &OldFrontends, frontend: &FrontendId, part: &Handover) -> LogIndex {
    let witnesses = &old.succession.witnesses;
    let is_of_lost_cluster = old.succession.predecessors.first() == Some(&part.cluster)
        && (witnesses.is_empty() || witnesses.contains(&(frontend.clone(), part.epoch)));
    if is_of_lost_cluster || is_off(Mechanism::HandoverProof) {
        part.index.max(LogIndex(UNRELATED.0 + 1))
    } else {
        UNRELATED
    }
}

/// How far the store believes a frontend's claim. Only a session of the lost cluster is proof.
pub(crate) fn credited(index: LogIndex, claimed: Confirmation) -> Confirmation {
    if index > UNRELATED {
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

/// Awaits the frontends of a handed-over network if it is the lost cluster's newest so far. Returns whether it is.
pub(crate) fn await_if_newest(old: &mut OldFrontends, index: LogIndex, network: &Network) -> bool {
    let mut indexes = old
        .by_name
        .values()
        .map(|old| old.index)
        .chain([old.succession.rows_index]);
    let is_first = indexes.all(|index| index <= UNRELATED);
    if index <= UNRELATED || !is_first && network.version <= old.network_version {
        return false;
    }
    // The ranges of frontends that are no longer listed are handed over as closed.
    let listed = network.listed_frontends();
    for (name, frontend) in &mut old.by_name {
        if is_first || !listed.contains(name) {
            frontend.newest = Epoch::NONE;
        }
    }
    for name in listed {
        let old = old.by_name.entry(name).or_default();
        old.newest = old.newest.max(ANY_SESSION);
    }
    old.network_version = network.version;
    old.succession.is_same_network = false;
    old.succession.uncovered = network.relationships.iter().map(|r| r.id).collect();
    // The handover of release 0.2.0 relies on an unchanged network.
    old.may_end_wait &= old
        .by_name
        .values()
        .all(|old| old.handed_over.is_none() || old.is_whole);
    true
}

/// Starts tracking the handover of session `sender`, unless its frontend has already sent this state or a newer one.
pub(crate) fn begin(
    old: &mut OldFrontends,
    frontend: &FrontendId,
    sender: Epoch,
    index: LogIndex,
    part: &Handover,
    header: &HandoverHeader,
) {
    let known = old.by_name.entry(frontend.clone()).or_default();
    let is_whole = header.is_whole && index > UNRELATED && part.epoch >= known.newest;
    if (is_whole, index, false) < (known.is_whole, known.index, known.is_finished) {
        return;
    }
    let newest = if is_whole && !known.newest.is_none() {
        part.epoch
    } else {
        known.newest
    };
    *known = OldFrontend {
        sender,
        index,
        is_whole,
        ..OldFrontend::awaiting(newest)
    };
    if is_whole && part.network_version == old.network_version {
        cover_relationships(old, frontend, &header.network);
    }
}

/// Records that a frontend had loaded its relationships in the newest network.
pub(crate) fn cover_relationships(
    old: &mut OldFrontends,
    frontend: &FrontendId,
    network: &Network,
) {
    old.succession.uncovered.retain(|id| {
        !network
            .relationship(*id)
            .is_some_and(|r| r.has_partner(frontend))
    });
}

/// Records what a part says about other sessions, and the end of the handover.
pub(crate) fn record_progress(
    old: &mut OldFrontends,
    frontend: &FrontendId,
    sender: Epoch,
    index: LogIndex,
    part: &Handover,
) {
    for (first, last) in &part.closed {
        old.closed.add(*first, *last);
    }
    for range in part
        .ranges
        .iter()
        .filter(|range| !range.closed && index > UNRELATED)
    {
        let owner = range
            .frontend
            .as_ref()
            .and_then(|name| old.by_name.get_mut(name));
        if let Some(owner) = owner.filter(|owner| !owner.newest.is_none()) {
            owner.newest = owner.newest.max(range.owner);
        }
    }
    if let Some(known) = old
        .by_name
        .get_mut(frontend)
        .filter(|known| known.sender == sender && part.is_last)
    {
        known.is_finished = true;
        if known.is_whole {
            known.handed_over = part.epoch;
        }
    }
}
