//! The reservation table, and the scan rounds that check waiting reservations.

use super::reservation_record::ReservationRecord;
use crate::machine::error::IndexError;
use crate::machine::format::STEP_MAX;
use crate::machine::outcome::{Applied, Audience};
use leasehold_model::host::{Access, FixedBounds, HostEvent, PrefixLengths, Reservation};
use leasehold_model::session::StoreEvent;
use leasehold_proto::convert::{self, ConvertError};
use leasehold_proto::lease::{Confirmation, Lease};
use leasehold_proto::sorted_table::SortedTable;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, LogIndex, Prefix};
use leasehold_proto::v1;
use std::collections::BTreeSet;
use std::ops::{Bound, Deref};
use std::sync::Arc;
use std::time::Duration;

/// The pause between two rounds, per waiting reservation. Rounds then take about 1 % of the time.
const PAUSE_PER_RESERVATION: Duration = Duration::from_micros(100);

/// Dereferences to a read-only table. Two reservations overlap only while one is ending.
#[derive(Debug, Default)]
pub(crate) struct ReservationTable {
    records: SortedTable<ReservationRecord>,
    /// The records that were changed, added or removed since [`ReservationTable::take_changed`].
    changed: BTreeSet<Prefix>,
    lengths: PrefixLengths,
    waiting: BTreeSet<Prefix>,
    unconfirmed: BTreeSet<(Confirmation, Prefix)>,
    /// Fixed leases ordered by expiry.
    by_expiry: BTreeSet<(ClusterTime, Prefix)>,
    previous: PreviousLeases,
    /// The largest bounds that a reservation ever had.
    bounds_max: Option<FixedBounds>,
    /// The log index of the current configuration. Not updated before the cluster's first reservation.
    network_index: LogIndex,
    /// The last reservation checked by the round in progress.
    cursor: Option<Prefix>,
    next_round: ClusterTime,
    /// When a round may next have work. Not replicated: it only prompts the leader to propose an entry.
    requested_at: ClusterTime,
}

impl Deref for ReservationTable {
    type Target = SortedTable<ReservationRecord>;

    fn deref(&self) -> &Self::Target {
        &self.records
    }
}

impl ReservationTable {
    /// Stores a record and notifies all sessions.
    pub(crate) fn put(&mut self, record: ReservationRecord, out: &mut Applied) {
        out.emit(
            Audience::Everyone,
            StoreEvent::Host(HostEvent::Reservation(Arc::new(record.shared.clone()))),
        );
        self.put_silently(record);
    }

    /// Stores a record without notifying sessions.
    pub(crate) fn put_silently(&mut self, record: ReservationRecord) {
        let bounds_max = self.bounds_max.unwrap_or(FixedBounds::ZERO);
        self.bounds_max = Some(record.shared.bounds.at_least(bounds_max));

        let new = record.shared.clone();
        let is_waiting = record.is_waiting();
        self.changed.insert(new.prefix);
        match self.records.append(record) {
            Some(old) => self.unindex(&old),
            None => {
                self.lengths.add(new.prefix);
                if new.lease.is_some() {
                    self.previous.push((new.prefix, None));
                }
            }
        }
        self.index(&new, is_waiting);
    }

    pub(crate) fn remove(&mut self, prefix: Prefix, out: &mut Applied) {
        if let Some(old) = self.records.remove(&prefix) {
            self.changed.insert(prefix);
            self.lengths.remove(prefix);
            self.unindex(&old);
            out.emit(
                Audience::Everyone,
                StoreEvent::Host(HostEvent::ReservationEnded(prefix)),
            );
        }
    }

    /// Drops the index entries of a replaced or removed record, and saves its fixed lease.
    fn unindex(&mut self, old: &ReservationRecord) {
        let Reservation {
            prefix,
            confirmation,
            ref lease,
            ..
        } = old.shared;

        self.waiting.remove(&prefix);
        self.unconfirmed.remove(&(confirmation, prefix));
        if let Some(lease) = lease {
            self.by_expiry.remove(&(lease.valid_until, prefix));
        }

        self.previous.push((prefix, lease.clone()));
    }

    pub(crate) fn take_previous(&mut self) -> PreviousLeases {
        std::mem::take(&mut self.previous)
    }

    /// The fixed leases that expire between two times, given in either order.
    pub(crate) fn expiring_between(
        &self,
        one: ClusterTime,
        other: ClusterTime,
    ) -> impl Iterator<Item = Prefix> {
        let after = (
            Bound::Excluded((one.min(other), Prefix::address(u128::MAX))),
            Bound::Unbounded,
        );
        self.by_expiry
            .range(after)
            .take_while(move |(end, _)| *end <= one.max(other))
            .map(|(_, prefix)| *prefix)
    }

    fn index(&mut self, reservation: &Reservation, is_waiting: bool) {
        let Reservation {
            prefix,
            confirmation,
            ref lease,
            ..
        } = *reservation;
        if let Some(lease) = lease {
            self.by_expiry.insert((lease.valid_until, prefix));
        }
        if !confirmation.is_confirmed() {
            self.unconfirmed.insert((confirmation, prefix));
        }
        if is_waiting {
            self.waiting.insert(prefix);
        }
    }

    /// The reservations that intersect `first..=last`.
    pub(crate) fn intersecting(
        &self,
        first: u128,
        last: u128,
    ) -> impl Iterator<Item = &ReservationRecord> {
        let around = self
            .lengths
            .enclosing(Prefix::address(first))
            .filter_map(|outer| self.records.get(&outer));
        let inside = self
            .records
            .iter_from(Bound::Included(&Prefix::address(first)));
        around.chain(inside.take_while(move |record| record.shared.prefix.bits() <= last))
    }

    pub(crate) fn overlapping(&self, prefix: Prefix) -> impl Iterator<Item = &ReservationRecord> {
        self.intersecting(prefix.bits(), prefix.last_bits())
    }

    /// Whether `prefix` overlaps a reservation that all range owners have seen. If so, no correct session can have
    /// leased it from a pool.
    pub(crate) fn blocks(&self, prefix: Prefix) -> bool {
        self.overlapping(prefix).any(|record| {
            record
                .wait
                .as_ref()
                .is_none_or(|wait| wait.taken_from_pools.is_none())
        })
    }

    /// The unconfirmed reservations, least doubtful first.
    pub(crate) fn unconfirmed(&self) -> &BTreeSet<(Confirmation, Prefix)> {
        &self.unconfirmed
    }

    pub(crate) fn bounds_max(&self) -> Option<FixedBounds> {
        self.bounds_max
    }

    pub(crate) fn network_index(&self) -> LogIndex {
        self.network_index
    }

    pub(crate) fn network_changed(&mut self, at: LogIndex) {
        self.network_index = at;
    }

    /// The reservations to check in this log entry. After `Some`, the caller must call
    /// [`ReservationTable::finish_scan`].
    pub(crate) fn next_scan(&mut self, now: ClusterTime) -> Option<Vec<Prefix>> {
        if self.cursor.is_none() {
            if self.waiting.is_empty() || now < self.next_round {
                return None;
            }
            self.requested_at = ClusterTime::NEVER;
        }

        Some(
            self.waiting
                .range(above(self.cursor))
                .copied()
                .take(STEP_MAX)
                .collect(),
        )
    }

    pub(crate) fn finish_scan(&mut self, scanned: &[Prefix], now: ClusterTime) {
        // The round continues in the next entry only if this step was full.
        self.cursor = scanned.get(STEP_MAX - 1).copied();
        self.next_round =
            now + PAUSE_PER_RESERVATION * u32::try_from(self.waiting.len()).unwrap_or(u32::MAX);
    }

    /// Requests a round at `at`, when a wait may end.
    pub(crate) fn request_round(&mut self, at: ClusterTime) {
        self.requested_at = self.requested_at.min(at);
    }

    /// When scanning next needs a log entry.
    pub(crate) fn next_due(&self, now: ClusterTime) -> Option<ClusterTime> {
        if self.cursor.is_some() {
            return Some(now);
        }

        let next = self.requested_at.max(self.next_round);
        (next < ClusterTime::NEVER && !self.waiting.is_empty()).then_some(next)
    }

    /// The reservation state in the cluster row, or `None` if there has never been a reservation.
    pub(crate) fn to_row(&self) -> Option<v1::ReservationsState> {
        let (autonomy_ms_max, valid_secs_max) = self.bounds_max?.to_wire();
        Some(v1::ReservationsState {
            autonomy_ms_max,
            valid_secs_max,
            network_index: self.network_index.0,
            looked_at: self.cursor.map(Into::into),
            next_round_ms: self.next_round.as_millis(),
        })
    }

    pub(crate) fn load_state(&mut self, row: &v1::ReservationsState) -> Result<(), ConvertError> {
        self.bounds_max = Some(FixedBounds::from_wire(
            row.autonomy_ms_max,
            row.valid_secs_max,
        ));
        self.network_index = LogIndex(row.network_index);
        self.cursor = row.looked_at.as_ref().map(convert::prefix).transpose()?;
        self.next_round = ClusterTime::from_millis(row.next_round_ms);
        Ok(())
    }

    pub(crate) fn load(&mut self, row: v1::ReservationRow) -> Result<(), ConvertError> {
        let record = ReservationRecord::from_row(&row)?;
        if self.records.get(&record.shared.prefix).is_some() {
            self.waiting.remove(&record.shared.prefix);
        } else {
            self.lengths.add(record.shared.prefix);
        }

        self.index(&record.shared, record.is_waiting());
        self.records.append(record);
        Ok(())
    }

    /// Clears the old cluster's sessions and log indexes from a restored record.
    pub(crate) fn detach(&mut self, prefix: Prefix, applied: LogIndex) {
        let Some(mut record) = self.records.get(&prefix).cloned() else {
            return;
        };

        record.assigned_since = record.assigned_since.map(|_| applied);
        if let Some(wait) = &mut record.wait {
            wait.taken_from_pools = wait.taken_from_pools.map(|_| applied);
            if let Some(former) = &mut wait.former {
                former.since = applied;
            }
        } else if record.is_port() && record.shared.access == Access::Open {
            // A client may have claimed it after the export.
            record.stop_at(applied, ClusterTime::ZERO, false);
        }

        let shared = &mut record.shared;
        if let Some(lease) = shared.lease.as_mut().map(Arc::make_mut) {
            lease.created = if lease.created < shared.since {
                LogIndex(0)
            } else {
                applied
            };
            lease.epoch = Epoch::NONE;
            lease.version = applied;
            lease.others_version = LogIndex(0);
        }

        shared.since = applied;
        self.network_index = applied;
        self.put_silently(record);
    }

    /// Checks the indexes and `bounds_max` against the records.
    pub(crate) fn check(&self) -> Result<(), IndexError> {
        let mut lengths = PrefixLengths::default();
        for record in self.iter() {
            lengths.add(record.shared.prefix);
        }

        let waiting = self
            .iter()
            .filter(|record| record.is_waiting())
            .map(|record| &record.shared.prefix);
        let is_covered = |bounds| {
            self.bounds_max
                .is_some_and(|max| max.at_least(bounds) == max)
        };

        let consistent = lengths == self.lengths
            && waiting.eq(&self.waiting)
            && self.iter().all(|r| is_covered(r.shared.bounds));
        if consistent {
            Ok(())
        } else {
            Err(IndexError::Reservations)
        }
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<Prefix> {
        std::mem::take(&mut self.changed)
    }

    /// The reservations that overlap `prefix`, as sent to frontends.
    pub(crate) fn at(&self, prefix: Prefix) -> impl Iterator<Item = &Reservation> {
        self.overlapping(prefix).map(|record| &record.shared)
    }

    /// The reservation of exactly this prefix, as sent to frontends.
    pub(crate) fn shared(&self, prefix: Prefix) -> Option<&Reservation> {
        self.get(&prefix).map(|record| &record.shared)
    }

    pub(crate) fn above(&self, after: Option<Prefix>) -> impl Iterator<Item = &Reservation> {
        self.iter_from(above(after).0.as_ref())
            .map(|record| &record.shared)
    }

    pub(crate) fn waiting_above(
        &self,
        after: Option<Prefix>,
    ) -> impl Iterator<Item = &Reservation> {
        self.waiting
            .range(above(after))
            .filter_map(|prefix| self.shared(*prefix))
    }

    pub(crate) fn unconfirmed_above(&self, after: Option<Prefix>, limit: usize) -> Vec<Prefix> {
        use Confirmation::{Disputed, HandedOver, Outdated, Restored};

        // The index is ordered by doubt first, so each doubt has its own run.
        let mut found = Vec::new();
        for doubt in [HandedOver, Restored, Outdated, Disputed] {
            // No reservation contains the unspecified address.
            let from = Bound::Excluded((doubt, after.unwrap_or(Prefix::address(0))));
            let rest = self.unconfirmed.range((from, Bound::Unbounded));
            let run = rest.take_while(|(other, _)| *other == doubt);
            found.extend(run.take(limit).map(|(_, prefix)| *prefix));
        }

        found.sort_unstable();
        found.truncate(limit);
        found
    }

    pub(crate) fn is_waiting(&self, prefix: Prefix) -> bool {
        self.waiting.contains(&prefix)
    }

    pub(crate) fn fixed_lease(&self, prefix: Prefix) -> Option<&Arc<Lease>> {
        self.shared(prefix)?.lease.as_ref()
    }
}

fn above(prefix: Option<Prefix>) -> (Bound<Prefix>, Bound<Prefix>) {
    (
        prefix.map_or(Bound::Unbounded, Bound::Excluded),
        Bound::Unbounded,
    )
}

/// The previous lease of each changed reservation, in the order of the changes.
pub(crate) type PreviousLeases = Vec<(Prefix, Option<Arc<Lease>>)>;
