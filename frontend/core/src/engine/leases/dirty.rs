//! The FIFO queue of unreported updates, which also determines how far events may be acknowledged.
//!
//! An already dirty lease keeps its position, so memory use in a long outage grows with the number of leases, not
//! changes. A mark ties an event to a queue position. The event may be acknowledged once every lease that was dirty
//! when it arrived has been put into a batch (R2).

use super::changed::Changed;
use super::records::{NONE, Record, Records};
use super::session::UpdateTime;
use leasehold_proto::lease::{LeaseUpdate, UpdateKind};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::LogIndex;
use std::collections::VecDeque;

/// An outage can queue an update for every lease. Capacity above this is released afterwards.
const CAPACITY_KEPT: usize = 16_384;

/// A queued update. Its lifetimes are read from the record when the batch is built.
#[derive(Debug, Clone, Copy)]
pub(super) struct QueuedUpdate {
    /// Index of the record; `NONE` if the update was withdrawn.
    record: u32,
    kind: UpdateKind,
    /// A Release or Decline to send after this unreported promise.
    then: Option<UpdateKind>,
    /// The extra fields have changed and must be included.
    with_extra: bool,
    /// See [`LeaseUpdate::requested`].
    requested: bool,
    /// See [`LeaseUpdate::unix_secs`]. A renewal keeps the time of the unreported promise before it.
    unix_secs: u32,
    /// The same for `then`.
    then_unix_secs: u32,
    /// See [`LeaseUpdate::contact_unix_ms`].
    contact_unix_ms: u64,
    /// The expiry time for the store to acknowledge.
    ack_until: ClusterTime,
    /// The version of the record on which a Release or Decline is based.
    base_version: LogIndex,
}

impl QueuedUpdate {
    /// The Release or Decline that follows this promise.
    fn following(self) -> Option<Self> {
        Some(Self {
            kind: self.then?,
            then: None,
            unix_secs: self.then_unix_secs,
            with_extra: false,
            ack_until: ClusterTime::ZERO,
            ..self
        })
    }

    /// Fills in the fields of `update` that the record does not hold.
    fn complete(self, update: LeaseUpdate) -> LeaseUpdate {
        let requested = self.requested && self.kind == UpdateKind::Promise;
        LeaseUpdate {
            ack_until: self.ack_until,
            base_version: self.base_version,
            requested,
            unix_secs: self.unix_secs,
            contact_unix_ms: self.contact_unix_ms,
            ..update
        }
    }
}

/// The events up to `index` may be acknowledged once the updates below `position` are in batches.
struct Mark {
    position: u64,
    index: LogIndex,
}

pub(super) struct DirtyQueue {
    /// Position of the first entry. Positions start at 1, so that 0 can mean "not queued".
    first: u64,
    queue: VecDeque<QueuedUpdate>,
    /// The number of entries that were not withdrawn.
    live: usize,
    /// The highest position that a pending reply depends on.
    awaited: u64,
    /// In queue order.
    marks: VecDeque<Mark>,
    pub(super) changed: Changed,
    /// The time of the current batch of Replies.
    pub(super) time: UpdateTime,
}

impl Default for DirtyQueue {
    fn default() -> Self {
        Self {
            first: 1,
            queue: VecDeque::new(),
            live: 0,
            awaited: 0,
            marks: VecDeque::new(),
            changed: Changed::default(),
            time: UpdateTime::default(),
        }
    }
}

impl DirtyQueue {
    /// Number of queued updates, excluding withdrawn ones.
    pub(super) fn len(&self) -> usize {
        self.live
    }

    pub(super) fn is_empty(&self) -> bool {
        self.live == 0
    }

    /// Records that a Reply is waiting for the commit of the update at `position`.
    pub(super) fn await_up_to(&mut self, position: u64) {
        self.awaited = self.awaited.max(position);
    }

    /// Whether a Reply is waiting for an update that is still queued.
    pub(super) fn is_awaited(&self) -> bool {
        self.awaited >= self.first
    }

    /// The records with a queued update.
    pub(super) fn records(&self) -> impl Iterator<Item = u32> {
        self.queue
            .iter()
            .map(|d| d.record)
            .filter(|record| *record != NONE)
    }

    /// The record whose update is queued at this position.
    pub(super) fn record_at(&self, position: u64) -> Option<u32> {
        Some(self.get(position)?.record)
    }

    fn get_mut(&mut self, position: u64) -> Option<&mut QueuedUpdate> {
        let at = usize::try_from(position.checked_sub(self.first)?).ok()?;
        self.queue.get_mut(at).filter(|d| d.record != NONE)
    }

    fn get(&self, position: u64) -> Option<&QueuedUpdate> {
        let at = usize::try_from(position.checked_sub(self.first)?).ok()?;
        self.queue.get(at).filter(|d| d.record != NONE)
    }

    /// Appends an entry; returns its position.
    fn push(&mut self, entry: QueuedUpdate) -> u64 {
        self.queue.push_back(entry);
        self.live += 1;
        self.end() - 1
    }

    /// Cancels a queued update.
    fn cancel(&mut self, position: u64) {
        if let Some(entry) = self.get_mut(position) {
            entry.record = NONE;
            self.live -= 1;
        }
    }

    /// Takes the next update; skips withdrawn ones.
    pub(super) fn pop(&mut self) -> Option<QueuedUpdate> {
        while let Some(entry) = self.queue.pop_front() {
            self.first += 1;
            if entry.record != NONE {
                self.live -= 1;
                return Some(entry);
            }
        }
        None
    }

    /// Records that all events up to `index` were applied. They may be acknowledged after the currently queued
    /// updates.
    pub(super) fn mark(&mut self, index: LogIndex) {
        let end = self.end();
        match self.marks.back_mut() {
            // Nothing became dirty since the last mark, so the later event replaces the earlier one.
            Some(last) if last.position == end => last.index = index,
            _ => self.marks.push_back(Mark {
                position: end,
                index,
            }),
        }
    }

    /// The highest event that a batch with the updates popped so far may acknowledge. `None` if unchanged since the
    /// last call.
    pub(super) fn acknowledgeable(&mut self) -> Option<LogIndex> {
        self.skip_withdrawn();

        let mut passed = None;
        while let Some(mark) = self.marks.front()
            && mark.position <= self.first
        {
            passed = Some(mark.index);
            self.marks.pop_front();
        }
        passed
    }

    /// All updates below this position were put into batches or withdrawn.
    pub(super) fn sent_before(&self) -> u64 {
        self.first
    }

    /// Drops all updates at the end of a session. Positions are not reused, so an old one never refers to a new
    /// entry.
    pub(super) fn clear(&mut self) {
        *self = Self {
            first: self.end(),
            ..Self::default()
        };
    }

    /// The position of the next update.
    pub(super) fn end(&self) -> u64 {
        self.first + self.queue.len() as u64
    }

    fn skip_withdrawn(&mut self) {
        while self.queue.front().is_some_and(|d| d.record == NONE) {
            self.queue.pop_front();
            self.first += 1;
        }

        if self.queue.is_empty() {
            self.queue.shrink_to(CAPACITY_KEPT);
        }
    }

    /// Queues an update for the store. A lease that is dirty already keeps its position.
    pub(super) fn enqueue(
        &mut self,
        records: &mut Records,
        at: u32,
        kind: UpdateKind,
        ack_until: ClusterTime,
        with_extra: bool,
    ) {
        let Some(record) = records.get_mut(at) else {
            return;
        };
        self.changed.add(record.prefix());

        let base_version = if kind == UpdateKind::Promise {
            LogIndex(0)
        } else {
            record.version()
        };

        let unix_secs = self.time.unix_secs();
        match self.get_mut(record.dirty_at()) {
            // The store must receive the lease before its end.
            Some(queued) if queued.kind == UpdateKind::Promise && kind != UpdateKind::Promise => {
                queued.then = Some(kind);
                queued.then_unix_secs = unix_secs;
                queued.base_version = base_version;
            }
            Some(queued) => {
                if queued.kind != kind {
                    queued.unix_secs = unix_secs;
                }
                queued.kind = kind;
                queued.then = None;
                queued.with_extra |= with_extra;
                queued.ack_until = queued.ack_until.max(ack_until);
                queued.base_version = base_version;
            }
            None => {
                let entry = QueuedUpdate {
                    record: at,
                    kind,
                    then: None,
                    with_extra,
                    requested: false,
                    unix_secs,
                    then_unix_secs: 0,
                    contact_unix_ms: 0,
                    ack_until,
                    base_version,
                };
                record.set_dirty_at(self.push(entry));
            }
        }
    }

    /// Notes that a record's queued promise answers a message in the current batch.
    pub(super) fn mark_contact(&mut self, records: &Records, at: u32) {
        let unix_ms = self.time.unix_ms;
        if let Some(record) = records.get(at)
            && let Some(queued) = self.get_mut(record.dirty_at())
        {
            queued.contact_unix_ms = unix_ms;
        }
    }

    pub(super) fn mark_requested(&mut self, record: &Record) {
        if let Some(queued) = self.get_mut(record.dirty_at()) {
            queued.requested = true;
        }
    }

    /// Bases a record's queued Release on a later log index, as of which the record was the same.
    pub(super) fn raise_base_version(&mut self, records: &Records, at: u32, index: LogIndex) {
        if let Some(queued) = records
            .get(at)
            .and_then(|record| self.get_mut(record.dirty_at()))
        {
            queued.base_version = queued.base_version.max(index);
        }
    }

    /// What will be sent for a record, in order.
    pub(super) fn updates_of(&self, record: &Record) -> impl Iterator<Item = LeaseUpdate> {
        let queued = self.get(record.dirty_at()).copied();
        let entries = queued
            .into_iter()
            .chain(queued.and_then(QueuedUpdate::following));
        entries.map(|entry| entry.complete(record.update(entry.kind, entry.with_extra)))
    }

    /// Cancels a record's queued update.
    pub(super) fn withdraw(&mut self, records: &mut Records, at: u32) {
        if let Some(record) = records.get_mut(at)
            && record.dirty_at() != 0
        {
            self.changed.add(record.prefix());
            self.cancel(record.dirty_at());
            record.set_dirty_at(0);
        }
    }

    /// Whether a promise of this session is dirty or in flight.
    pub(super) fn has_pending_promise(&self, records: &Records, at: u32) -> bool {
        records.get(at).is_some_and(|r| {
            r.has_promise_in_flight()
                || self
                    .get(r.dirty_at())
                    .is_some_and(|d| d.kind == UpdateKind::Promise)
        })
    }

    /// Whether a Release or Decline of this session is dirty or in flight.
    pub(super) fn has_pending_end(&self, records: &Records, at: u32) -> bool {
        records.get(at).is_some_and(|r| {
            r.has_end_in_flight()
                || self
                    .get(r.dirty_at())
                    .is_some_and(|d| d.kind != UpdateKind::Promise)
        })
    }

    /// Whether a change to the record's extra fields is queued.
    pub(super) fn has_unreported_extra(&self, records: &Records, at: u32) -> bool {
        let queued = records
            .get(at)
            .and_then(|record| self.get(record.dirty_at()));
        queued.is_some_and(|dirty| dirty.with_extra)
    }

    /// Converts a dequeued entry into an update for the next batch.
    pub(super) fn update_of(
        &mut self,
        records: &mut Records,
        entry: QueuedUpdate,
    ) -> Option<LeaseUpdate> {
        let record = records.get_mut(entry.record)?;
        self.changed.add(record.prefix());

        // A batch carries one update per lease, so a Release or Decline that follows is queued again.
        let position = match entry.following() {
            Some(following) => self.push(following),
            None => 0,
        };
        record.set_dirty_at(position);

        Some(entry.complete(record.start_update(entry.kind, entry.with_extra)))
    }
}
