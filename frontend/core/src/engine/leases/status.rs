//! Statistics for metrics and the status command.

use super::claims::Claims;
use super::session::Session;
use super::shared_lines::SharedLines;
use super::table::LeaseTable;
use leasehold_model::session::UpdateRefusal;
use leasehold_proto::histogram::Histogram;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Epoch, LogIndex, PoolId, Prefix};
use std::sync::Arc;
use std::time::Duration;

/// Current state, and counters since the process started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeasesStatus {
    /// The session; `Epoch::NONE` before the first.
    pub epoch: Epoch,
    /// The store has accepted the current connection.
    pub is_connected: bool,
    /// All leases are loaded.
    pub is_loaded: bool,
    /// A newer session of this frontend exists (R6).
    pub is_superseded: bool,
    /// A clean shutdown has started. Nothing new is promised.
    pub is_stopping: bool,
    /// The frontend is returning its ranges and deferring its clients to its partners.
    pub is_draining: bool,
    /// Position in the store's stream: all events up to here were applied.
    pub log_index: LogIndex,
    /// Lease records in memory, free ones included.
    pub known_leases: u64,
    /// Updates not yet sent.
    pub dirty_leases: u64,
    /// Updates sent but not yet answered.
    pub updates_in_flight: u64,
    /// The queue position of the next update.
    pub updates_queued: u64,
    /// The store has decided all updates below this position.
    pub updates_decided: u64,
    /// Round-trip times of batches.
    pub acknowledgements: Histogram,
    /// Updates that the store refused, by reason.
    pub refused: Vec<(UpdateRefusal, u64)>,
    /// Leases promised here that the store has recorded for another client (R8).
    pub conflicts: u64,
    /// Leases adopted at this frontend's request (R7).
    pub adopted: u64,
    /// Declined addresses that were not quarantined because the client had reached its decline limit (SEC-02).
    pub declines_over_limit: u64,
    /// Adoptions that are queued or awaiting a decision.
    pub adoptions_in_flight: u64,
    /// Recent renewals of leases that no frontend has assigned (R11).
    pub unknown_renewals: u64,
    /// Leases that two clients on one line renew in turn.
    pub shared_by_line: Vec<Prefix>,
    /// Each of this frontend's pools, by id.
    pub pools: Arc<[PoolStatus]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolStatus {
    pub pool: PoolId,
    pub ranges_owned: u64,
    pub slots_owned: u64,
    /// Free slots in usable ranges.
    pub slots_free: u64,
    /// The store last reported that it has no range to grant.
    pub is_exhausted: bool,
    /// Time until the autonomy deadline. Zero past it or before the session was first extended; `Duration::MAX` if
    /// autonomy is unlimited.
    pub autonomy_left: Duration,
}

/// The pools with this id or a higher one.
pub(super) fn pool_statuses(
    session: &Session,
    table: &LeaseTable,
    now: LocalTime,
    first: PoolId,
) -> impl Iterator<Item = PoolStatus> {
    table.ranges().pools_from(first).map(move |(id, ranges)| {
        let pool = table.network().pool(id);
        let autonomy_left = match pool.and_then(|pool| session.time().deadline(pool)) {
            None => Duration::ZERO,
            Some(LocalTime::NEVER) => Duration::MAX,
            Some(deadline) => deadline.saturating_since(now),
        };

        PoolStatus {
            pool: id,
            ranges_owned: ranges.count(),
            slots_owned: ranges.slots(),
            slots_free: ranges.free(),
            is_exhausted: ranges.demand.is_exhausted(),
            autonomy_left,
        }
    })
}

pub(super) fn status_of(
    session: &Session,
    table: &LeaseTable,
    claims: &Claims,
    shared_lines: &SharedLines,
    pools: Arc<[PoolStatus]>,
    now: LocalTime,
) -> LeasesStatus {
    LeasesStatus {
        epoch: session.epoch(),
        is_connected: session.is_connected(),
        is_loaded: session.is_loaded(),
        is_superseded: session.is_superseded(),
        is_stopping: session.is_stopping(),
        is_draining: session.is_draining(),
        log_index: session.events_read(),
        known_leases: table.records().len() as u64,
        dirty_leases: table.dirty().len() as u64,
        updates_in_flight: session.updates_in_flight() as u64,
        updates_queued: table.dirty().end(),
        updates_decided: session.decided_before(),
        acknowledgements: session.round_trips().clone(),
        refused: table
            .counts()
            .refused
            .iter()
            .map(|(reason, n)| (*reason, *n))
            .collect(),
        conflicts: table.counts().conflicts,
        adopted: table.counts().adopted,
        declines_over_limit: table.counts().declines_over_limit,
        adoptions_in_flight: claims.adoptions.outstanding(),
        unknown_renewals: claims.unknown.recent(now),
        shared_by_line: shared_lines.recent(now),
        pools,
    }
}
