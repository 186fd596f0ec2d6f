//! The updates that the store must still be told, and how far the store's events may be acknowledged.
//!
//! The updates form a set ordered by position, first in first out. A lease that is dirty already keeps its position,
//! so a long outage costs memory by leases and not by events. Each mark links an event to a position. The event may be
//! acknowledged once every lease that was dirty when the event was read has been put into a batch (R2: after all
//! earlier updates).

use crate::engine::leases::Leases;
use crate::engine::leases::records::NONE;
use leasehold_proto::lease::{LeaseUpdate, UpdateKind};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::LogIndex;
use std::collections::VecDeque;

/// One waiting update. Its lifetimes are read from the record when the batch is made.
#[derive(Debug, Clone, Copy)]
pub(super) struct Dirty {
    /// Number of the record; `NONE` if the update was withdrawn.
    record: u32,
    kind: UpdateKind,
    /// A second update to tell after this one: the end of a lease whose promise the store does not know yet.
    then: Option<UpdateKind>,
    /// Whether the update carries the rare fields, because they changed.
    with_extra: bool,
    /// The time up to which the store is asked to acknowledge the lease.
    ack_until: ClusterTime,
    /// The version of the record on which a Release or Decline is based.
    base_version: LogIndex,
}

/// The queue of updates, with the marks.
pub(in crate::engine::leases) struct DirtyQueue {
    /// Position of the first entry. Positions start at 1; 0 means that nothing is waiting.
    first: u64,
    queue: VecDeque<Dirty>,
    live: usize,
    /// The last position for whose commit a Reply waits.
    awaited: u64,
    marks: VecDeque<(u64, LogIndex)>,
}

impl Default for DirtyQueue {
    fn default() -> Self {
        Self { first: 1, queue: VecDeque::new(), live: 0, awaited: 0, marks: VecDeque::new() }
    }
}

impl DirtyQueue {
    /// How many updates wait.
    pub(in crate::engine::leases) fn len(&self) -> usize {
        self.live
    }

    pub(super) fn is_empty(&self) -> bool {
        self.live == 0
    }

    /// Notes that a Reply waits until the update at this position is committed.
    pub(in crate::engine::leases) fn await_up_to(&mut self, position: u64) {
        self.awaited = self.awaited.max(position);
    }

    /// Whether a Reply waits for an update that is still here.
    pub(super) fn is_awaited(&self) -> bool {
        self.awaited >= self.first
    }

    /// The records with a waiting update.
    pub(super) fn records(&self) -> impl Iterator<Item = u32> {
        self.queue.iter().map(|d| d.record).filter(|record| *record != NONE)
    }

    /// The entry at this position.
    fn get_mut(&mut self, position: u64) -> Option<&mut Dirty> {
        let at = usize::try_from(position.checked_sub(self.first)?).ok()?;
        self.queue.get_mut(at).filter(|d| d.record != NONE)
    }

    fn get(&self, position: u64) -> Option<&Dirty> {
        let at = usize::try_from(position.checked_sub(self.first)?).ok()?;
        self.queue.get(at).filter(|d| d.record != NONE)
    }

    /// Appends an entry; returns its position.
    fn push(&mut self, entry: Dirty) -> u64 {
        self.queue.push_back(entry);
        self.live += 1;
        self.end() - 1
    }

    /// Removes an entry that need not be told.
    fn withdraw(&mut self, position: u64) {
        if let Some(entry) = self.get_mut(position) {
            entry.record = NONE;
            self.live -= 1;
        }
    }

    /// Takes the next update; skips withdrawn ones.
    pub(super) fn pop(&mut self) -> Option<Dirty> {
        while let Some(entry) = self.queue.pop_front() {
            self.first += 1;
            if entry.record != NONE {
                self.live -= 1;
                return Some(entry);
            }
        }
        None
    }

    /// Notes that all events up to `index` were applied. They may be acknowledged after the updates that are waiting
    /// now.
    pub(super) fn mark(&mut self, index: LogIndex) {
        let end = self.end();
        match self.marks.back_mut() {
            // Nothing became dirty since the last mark, so the later event replaces the earlier one.
            Some((position, known)) if *position == end => *known = index,
            _ => self.marks.push_back((end, index)),
        }
    }

    /// The highest event that may be acknowledged by the batch into which the updates taken so far go. `None` if there
    /// is no new one since the last call.
    pub(super) fn acknowledgeable(&mut self) -> Option<LogIndex> {
        self.skip_withdrawn();
        let mut passed = None;
        while let Some((_, index)) = self.marks.front().filter(|(position, _)| *position <= self.first) {
            passed = Some(*index);
            self.marks.pop_front();
        }
        passed
    }

    /// All updates below this position were put into batches or withdrawn.
    pub(super) fn told_before(&self) -> u64 {
        self.first
    }

    /// Drops all updates, because the session is over. Positions go on counting, so an old position never names a new
    /// entry.
    pub(super) fn forget(&mut self) {
        *self = Self { first: self.end(), ..Self::default() };
    }

    /// The position that the next update gets.
    pub(in crate::engine::leases) fn end(&self) -> u64 {
        self.first + self.queue.len() as u64
    }

    fn skip_withdrawn(&mut self) {
        while self.queue.front().is_some_and(|d| d.record == NONE) {
            self.queue.pop_front();
            self.first += 1;
        }
    }
}

impl Leases {
    /// Queues an update for the store. A lease that is dirty already keeps its position.
    pub(in crate::engine::leases) fn make_dirty(
        &mut self,
        at: u32,
        kind: UpdateKind,
        ack_until: ClusterTime,
        with_extra: bool,
    ) {
        let Some(record) = self.records.get_mut(at) else { return };
        let base_version = if kind == UpdateKind::Promise { LogIndex(0) } else { record.version() };
        match self.dirty.get_mut(record.dirty_at()) {
            // The store must know of the lease before it can take its end.
            Some(waiting) if waiting.kind == UpdateKind::Promise && kind != UpdateKind::Promise => {
                waiting.then = Some(kind);
                waiting.base_version = base_version;
            }
            Some(waiting) => {
                waiting.kind = kind;
                waiting.then = None;
                waiting.with_extra |= with_extra;
                waiting.ack_until = waiting.ack_until.max(ack_until);
                waiting.base_version = base_version;
            }
            None => {
                let entry = Dirty { record: at, kind, then: None, with_extra, ack_until, base_version };
                record.set_dirty_at(self.dirty.push(entry));
            }
        }
    }

    /// Drops the waiting update of a record.
    pub(in crate::engine::leases) fn withdraw(&mut self, at: u32) {
        if let Some(record) = self.records.get_mut(at) {
            self.dirty.withdraw(record.dirty_at());
            record.set_dirty_at(0);
        }
    }

    /// Whether a promise of this session is dirty or in flight.
    pub(in crate::engine::leases) fn has_own_promise(&self, at: u32) -> bool {
        self.records.get(at).is_some_and(|r| {
            r.has_promise_in_flight()
                || self.dirty.get(r.dirty_at()).is_some_and(|d| d.kind == UpdateKind::Promise)
        })
    }

    /// Whether a Release or Decline of this session is dirty or in flight.
    pub(in crate::engine::leases) fn has_own_end(&self, at: u32) -> bool {
        self.records.get(at).is_some_and(|r| {
            r.has_end_in_flight()
                || self.dirty.get(r.dirty_at()).is_some_and(|d| d.kind != UpdateKind::Promise)
        })
    }

    /// Whether changed rare fields of a record wait to be told.
    pub(in crate::engine::leases) fn has_untold_extra(&self, at: u32) -> bool {
        let waiting = self.records.get(at).and_then(|record| self.dirty.get(record.dirty_at()));
        waiting.is_some_and(|dirty| dirty.with_extra)
    }

    /// The update for the batch that is being made.
    pub(super) fn update_of(&mut self, entry: Dirty) -> Option<LeaseUpdate> {
        let binding = self.records.binding_of(entry.record)?.clone();
        let record = self.records.get_mut(entry.record)?;
        record.set_dirty_at(match entry.then {
            Some(kind) => {
                let after =
                    Dirty { kind, then: None, with_extra: false, ack_until: ClusterTime::ZERO, ..entry };
                self.dirty.push(after)
            }
            None => 0,
        });
        Some(LeaseUpdate {
            ack_until: entry.ack_until,
            base_version: entry.base_version,
            ..record.update_sent(entry.kind, binding, entry.with_extra)
        })
    }
}
