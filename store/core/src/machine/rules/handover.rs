//! Handover of state from a lost cluster's frontends to the restored cluster
//! (docs/design/safety.md#handover-from-running-frontends).
//!
//! A running session knows all its promises, and a terminated one assigned new leases only from its own ranges (R1).
//! Once every frontend has handed over, any address in use therefore has a record or lies in a terminated session's
//! range, and all other addresses can be granted. Old leases and those ranges still wait the full time.

use super::deadlines::fixed::max_fixed_expiry_from_now;
use crate::machine::format::FORMAT_HANDOVER;
use crate::machine::tables::{
    Cluster, LeaseTable, OldFrontend, PoolTable, RangeTable, RangeUse, ReservationTable, RowKey, Session,
    SessionTable,
};
use leasehold_proto::lifetimes::t1_t2;
use leasehold_proto::session::RangeRecord;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId, RangeId};
use prost::Message;
use std::time::Duration;

/// Processes an exported session. If it was still running, its frontend's handover is awaited.
pub(crate) fn record_old_session(cluster: &mut Cluster, epoch: Epoch, row: &[u8]) -> Result<(), String> {
    if cluster.format >= FORMAT_HANDOVER {
        let session = Session::from_row(&Message::decode(row).map_err(|error| error.to_string())?)?;
        if !session.is_terminated() && !session.closed {
            cluster.old_frontends.by_name.insert(session.frontend, OldFrontend::awaiting(epoch));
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
    let is_awaited = |owner| cluster.old_frontends.by_name.values().any(|old| old.newest == owner);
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
    let Some((first, last)) = geometry.slots_of(range.index) else { return false };
    cluster.old_frontends.closed.add(geometry.prefix_at(first).bits(), geometry.prefix_at(last).last_bits());
    cluster.touch(RowKey::Handover);
    true
}

/// Runs after the export is read. Awaits a handover from every frontend of the network: a frontend without a
/// session in the export may have opened one since.
pub(crate) fn await_old_frontends(cluster: &mut Cluster, sessions: &SessionTable, may_end_wait: bool) {
    let (Some(network), Some(identity)) = (&cluster.network, &cluster.identity) else { return };
    if cluster.format < FORMAT_HANDOVER {
        return;
    }
    let later = Epoch::new(identity.incarnation.saturating_sub(1), sessions.epoch_counter + 1);
    let partners = network.relationships.iter().flat_map(|r| [Some(&r.primary), r.secondary.as_ref()]);
    let listed = cluster.written.iter().flat_map(|written| &written.auto).flat_map(|auto| &auto.frontends);
    for name in partners.flatten().cloned().chain(listed.filter_map(|name| FrontendId::new(name).ok())) {
        cluster.old_frontends.by_name.entry(name).or_insert(OldFrontend::awaiting(later));
    }
    cluster.old_frontends.network_version = network.version;
    cluster.old_frontends.may_end_wait = may_end_wait && !cluster.old_frontends.by_name.is_empty();
    cluster.touch(RowKey::Handover);
}

/// Records a handed-over range. If it is open, its owner must hand over too. Returns false if the range or owner
/// is unknown.
pub(crate) fn apply_handover_range(cluster: &mut Cluster, pools: &PoolTable, record: &RangeRecord) -> bool {
    if record.closed {
        return close_old_range(cluster, pools, record.range);
    }
    let old = record.frontend.as_ref().and_then(|name| cluster.old_frontends.by_name.get_mut(name));
    let Some(old) = old else { return false };
    old.newest = old.newest.max(record.owner);
    cluster.touch(RowKey::Handover);
    true
}

/// When every promise of an old session, reported or not, has run out (docs/design/safety.md#after-a-restore).
pub(crate) fn old_promises_expiry(
    cluster: &Cluster,
    pools: &PoolTable,
    leases: &LeaseTable,
    reservations: &ReservationTable,
) -> ClusterTime {
    let expiries = pools.values().map(|state| {
        let valid = state.pool.valid_bounds.1.as_duration();
        let t1 = t1_t2(state.pool.preferred_bounds.1, state.pool.timers).0.as_duration();
        let limits = state.worst_case_limits();
        if [limits.autonomy, valid, t1].contains(&Duration::MAX) {
            return ClusterTime::NEVER;
        }
        let duration = limits.autonomy.saturating_add(t1).saturating_add(valid).saturating_add(limits.mclt);
        cluster.time + duration + cluster.timing().margin(duration)
    });
    // A disconnected frontend may keep renewing a lease until `acked_until`, which may stem from a longer
    // lifetime than is configured now (R4).
    let mclt = pools.values().map(|state| state.worst_case_limits().mclt).max().unwrap_or_default();
    let acknowledged = leases.values().map(|lease| lease.acked_until).filter(|a| *a < ClusterTime::NEVER);
    let acknowledged = acknowledged.max().map(|until| {
        let until = until + mclt;
        until + cluster.timing().margin(until.saturating_since(cluster.time))
    });
    expiries
        .chain(acknowledged)
        .max()
        .unwrap_or(cluster.time)
        .max(max_fixed_expiry_from_now(cluster, reservations))
}
