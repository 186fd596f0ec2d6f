//! The table of reservations, and the rounds that check the waiting ones.

use super::record::ReservationRecord;
use crate::machine::held::Before;
use crate::machine::outcome::{Applied, Audience};
use crate::machine::records::Records;
use crate::machine::rows::FromDisk;
use crate::machine::{Machine, STEP_MAX};
use leasehold_proto::convert::{self, ConvertError};
use leasehold_proto::host::{Access, FixedBounds, HostEvent, Lengths, Reservation};
use leasehold_proto::session::StoreEvent;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1;
use leasehold_proto::words::{Epoch, LogIndex, Prefix};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Deref};
use std::sync::Arc;
use std::time::Duration;

/// The pause between two rounds, per waiting reservation. Rounds then take about 1 % of the time.
const PAUSE_FOR_EACH: Duration = Duration::from_micros(100);

/// The reservations. They are read as a map. Two overlap only while one of them ends.
#[derive(Debug, Default)]
pub(in crate::machine) struct ReservationTable {
    records: Records<Prefix, ReservationRecord>,
    lengths: Lengths,
    waiting: BTreeSet<Prefix>,
    /// The fixed leases, by when they run out.
    ends: BTreeSet<(ClusterTime, Prefix)>,
    before: Before,
    /// The largest bounds that a reservation ever had.
    bounds_max: Option<FixedBounds>,
    /// The log index of the configuration in force. Not updated before the cluster's first reservation.
    network_index: LogIndex,
    /// The last reservation that the present round has looked at.
    looked_at: Option<Prefix>,
    next_round: ClusterTime,
    /// When a round may next find something to do. Not replicated: it only makes the leader send an entry.
    wanted: ClusterTime,
}

impl Deref for ReservationTable {
    type Target = BTreeMap<Prefix, ReservationRecord>;

    fn deref(&self) -> &Self::Target {
        &self.records
    }
}

impl ReservationTable {
    /// Stores a record, and tells all sessions.
    pub(super) fn put(&mut self, record: ReservationRecord, out: &mut Applied) {
        out.tell(Audience::Everyone, StoreEvent::Host(HostEvent::Reservation(Arc::clone(&record.shared))));
        self.put_untold(record);
    }

    /// Stores a record without telling the sessions.
    pub(super) fn put_untold(&mut self, record: ReservationRecord) {
        self.bounds_max = Some(record.shared.bounds.at_least(self.bounds_max.unwrap_or(FixedBounds::ZERO)));
        self.note_before(record.shared.prefix);
        self.index(&record);
        self.records.insert(record.shared.prefix, record);
    }

    pub(super) fn remove(&mut self, prefix: Prefix, out: &mut Applied) {
        self.note_before(prefix);
        if self.records.remove(&prefix).is_some() {
            self.lengths.remove(prefix);
            self.waiting.remove(&prefix);
            out.tell(Audience::Everyone, StoreEvent::Host(HostEvent::ReservationEnded(prefix)));
        }
    }

    /// Notes the fixed lease of a record that is about to change.
    fn note_before(&mut self, prefix: Prefix) {
        let lease = self.records.get(&prefix).and_then(|record| record.shared.lease.clone());
        if let Some(lease) = &lease {
            self.ends.remove(&(lease.valid_until, prefix));
        }
        self.before.push((prefix, lease));
    }

    pub(in crate::machine) fn take_before(&mut self) -> Before {
        std::mem::take(&mut self.before)
    }

    /// The fixed leases whose ends lie between two moments.
    pub(in crate::machine) fn running_out(
        &self,
        one: ClusterTime,
        other: ClusterTime,
    ) -> impl Iterator<Item = Prefix> {
        let after = (Bound::Excluded((one.min(other), Prefix::address(u128::MAX))), Bound::Unbounded);
        self.ends.range(after).take_while(move |(end, _)| *end <= one.max(other)).map(|(_, prefix)| *prefix)
    }

    fn index(&mut self, record: &ReservationRecord) {
        let prefix = record.shared.prefix;
        self.ends.extend(record.shared.lease.as_ref().map(|lease| (lease.valid_until, prefix)));
        if !self.records.contains_key(&prefix) {
            self.lengths.add(prefix);
        }
        if record.wait.is_some() {
            self.waiting.insert(prefix);
        } else {
            self.waiting.remove(&prefix);
        }
    }

    /// The reservations that have one of the addresses from `first` to `last`.
    pub(in crate::machine) fn among(
        &self,
        first: u128,
        last: u128,
    ) -> impl Iterator<Item = &ReservationRecord> {
        let around = self.lengths.around(Prefix::address(first)).filter_map(|outer| self.records.get(&outer));
        around.chain(
            self.records.range(Prefix::address(first)..=Prefix::address(last)).map(|(_, record)| record),
        )
    }

    pub(in crate::machine) fn overlapping(&self, prefix: Prefix) -> impl Iterator<Item = &ReservationRecord> {
        self.among(prefix.bits(), prefix.last_bits())
    }

    /// Whether a reservation overlaps with `prefix` that all range owners have read. No correct session can then have
    /// leased `prefix` from a pool.
    pub(in crate::machine) fn bars(&self, prefix: Prefix) -> bool {
        self.overlapping(prefix)
            .any(|record| record.wait.as_ref().is_none_or(|wait| wait.taken_from_pools.is_none()))
    }

    pub(super) fn bounds_max(&self) -> Option<FixedBounds> {
        self.bounds_max
    }

    pub(super) fn network_index(&self) -> LogIndex {
        self.network_index
    }

    pub(super) fn network_changed(&mut self, at: LogIndex) {
        self.network_index = at;
    }

    /// The reservations to check in this log entry. After `Some`, the caller must call [`ReservationTable::looked`].
    pub(super) fn next_to_look_at(&mut self, now: ClusterTime) -> Option<Vec<Prefix>> {
        if self.looked_at.is_none() {
            if self.waiting.is_empty() || now < self.next_round {
                return None;
            }
            self.wanted = ClusterTime::NEVER;
        }
        Some(self.waiting.range(above(self.looked_at)).copied().take(STEP_MAX).collect())
    }

    pub(super) fn looked(&mut self, at: &[Prefix], now: ClusterTime) {
        self.looked_at = at.get(STEP_MAX - 1).copied();
        self.next_round = now + PAUSE_FOR_EACH * u32::try_from(self.waiting.len()).unwrap_or(u32::MAX);
    }

    /// Notes that a wait may be over at this moment.
    pub(super) fn want_round(&mut self, at: ClusterTime) {
        self.wanted = self.wanted.min(at);
    }

    /// When the rounds need a log entry.
    pub(in crate::machine) fn next_due(&self, now: ClusterTime) -> Option<ClusterTime> {
        let next = Some(self.wanted.max(self.next_round))
            .filter(|at| *at < ClusterTime::NEVER && !self.waiting.is_empty());
        self.looked_at.map(|_| now).or(next)
    }

    /// The part of the cluster's row that is about reservations. A cluster that never had one has none.
    pub(in crate::machine) fn to_row(&self) -> Option<v1::ReservationsState> {
        let (autonomy_ms_max, valid_secs_max) = self.bounds_max?.to_wire();
        Some(v1::ReservationsState {
            autonomy_ms_max,
            valid_secs_max,
            network_index: self.network_index.0,
            looked_at: self.looked_at.map(Into::into),
            next_round_ms: self.next_round.as_millis(),
        })
    }

    pub(in crate::machine) fn read_state(&mut self, row: &v1::ReservationsState) -> Result<(), ConvertError> {
        self.bounds_max = Some(FixedBounds::from_wire(row.autonomy_ms_max, row.valid_secs_max));
        self.network_index = LogIndex(row.network_index);
        self.looked_at = row.looked_at.as_ref().map(convert::prefix).transpose()?;
        self.next_round = ClusterTime::from_millis(row.next_round_ms);
        Ok(())
    }

    /// Adds a record as its row has it.
    pub(in crate::machine) fn read(&mut self, row: FromDisk<v1::ReservationRow>) -> Result<(), ConvertError> {
        let row = &row.into_record();
        let record = ReservationRecord::from_row(row)?;
        self.index(&record);
        self.records.read(record.shared.prefix, record);
        Ok(())
    }

    /// Takes sessions and log indexes of an old cluster out of a record that was read.
    pub(in crate::machine) fn detach(&mut self, prefix: Prefix, applied: LogIndex) {
        let Some(mut record) = self.records.get(&prefix).cloned() else { return };
        record.given_since = record.given_since.map(|_| applied);
        if let Some(wait) = &mut record.wait {
            wait.taken_from_pools = wait.taken_from_pools.map(|_| applied);
            wait.former.iter_mut().for_each(|former| former.since = applied);
        } else if record.is_port() && record.shared.access == Access::Open {
            // A client may have claimed it after the export.
            record.stop(applied, ClusterTime::ZERO);
        }
        let shared = record.shared_mut();
        if let Some(lease) = shared.lease.as_mut().map(Arc::make_mut) {
            lease.born = if lease.born < shared.since { LogIndex(0) } else { applied };
            (lease.epoch, lease.version, lease.others_version) = (Epoch::NONE, applied, LogIndex(0));
        }
        shared.since = applied;
        self.network_index = applied;
        self.put_untold(record);
    }

    /// Errors: an index or the largest bounds do not follow from the records.
    pub(super) fn check(&self) -> Result<(), String> {
        let mut lengths = Lengths::default();
        self.keys().for_each(|prefix| lengths.add(*prefix));
        let waiting =
            self.values().filter(|record| record.wait.is_some()).map(|record| &record.shared.prefix);
        let is_covered = |bounds| self.bounds_max.is_some_and(|max| max.at_least(bounds) == max);
        let fits = lengths == self.lengths
            && waiting.eq(&self.waiting)
            && self.values().all(|r| is_covered(r.shared.bounds));
        fits.then_some(()).ok_or_else(|| "the indexes of reservations do not fit the records".to_owned())
    }

    pub(in crate::machine) fn take_changed(&mut self) -> BTreeSet<Prefix> {
        self.records.take_changed()
    }
}

fn above(prefix: Option<Prefix>) -> (Bound<Prefix>, Bound<Prefix>) {
    (prefix.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
}

impl Machine {
    /// The reservations that overlap with an address or prefix.
    pub fn reservations_at(&self, prefix: Prefix) -> impl Iterator<Item = &Arc<Reservation>> {
        self.reservations.overlapping(prefix).map(|record| &record.shared)
    }

    /// The reservation of exactly this address or prefix.
    #[must_use]
    pub fn reservation(&self, prefix: Prefix) -> Option<&Arc<Reservation>> {
        self.reservations.get(&prefix).map(|record| &record.shared)
    }

    /// The reservations above `after`, in order. The caller holds a lock, so read them in pieces.
    pub fn reservations_above(&self, after: Option<Prefix>) -> impl Iterator<Item = &Arc<Reservation>> {
        self.reservations.range(above(after)).map(|(_, record)| &record.shared)
    }

    /// Like [`Self::reservations_above`], but only those that wait to begin, to end, or to go to another client.
    pub fn waiting_reservations_above(
        &self,
        after: Option<Prefix>,
    ) -> impl Iterator<Item = &Arc<Reservation>> {
        self.reservations.waiting.range(above(after)).filter_map(|prefix| self.reservation(*prefix))
    }

    /// Whether a reservation waits to begin, to end, or to go to another client.
    #[must_use]
    pub fn reservation_waits(&self, prefix: Prefix) -> bool {
        self.reservations.waiting.contains(&prefix)
    }
}
