//! Writes, scans and deletes changes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use leasehold_proto::v1::{Change, HistoryMark, OutgoingChanges};
use leasehold_store_raft::rocks::{DiskError, HistoryBatch, HistoryDb};
use parking_lot::Mutex;
use prost::Message;

use super::block::{self, Block};
use super::index::{self, Location, Lookup, Unsorted};
use super::keys::{ChangeId, Table, day_of};
use super::legacy;
use super::subject::Subject;
use crate::history::spans;

const MARK_KEY: &[u8] = b"mark2";
/// The mark of the `legacy` layout. The previous release also reads the position of the outgoing queue from it.
const LEGACY_MARK_KEY: &[u8] = b"mark";
const OUTGOING_KEY: &[u8] = b"outgoing";

pub(crate) struct Database {
    db: HistoryDb,
    /// `None` if unknown: at startup, and after a failed write.
    unsorted: Mutex<Option<Unsorted>>,
}

impl Database {
    /// Opens or creates the database.
    pub(crate) fn open(path: &Path) -> Result<Self, DiskError> {
        Ok(Self {
            db: HistoryDb::open(path)?,
            unsorted: Mutex::default(),
        })
    }

    pub(crate) fn mark(&self) -> Result<HistoryMark, DiskError> {
        let own = self.mark_at(MARK_KEY)?;
        let mut mark = self.mark_at(LEGACY_MARK_KEY)?;
        if own != HistoryMark::default() && mark.index == 0 {
            return Ok(HistoryMark {
                next_outgoing: mark.next_outgoing,
                ..own
            });
        }

        // The last write had the legacy layout. A node that was once downgraded has changes in both layouts.
        for span in own.recorded {
            spans::add(&mut mark.recorded, span);
        }
        for span in own.outages {
            spans::add(&mut mark.outages, span);
        }
        mark.lengths_bits
            .retain(|bits| !own.lengths_bits.contains(bits));
        mark.lengths_bits.extend(own.lengths_bits);
        Ok(mark)
    }

    fn mark_at(&self, key: &[u8]) -> Result<HistoryMark, DiskError> {
        let value = self.db.meta()?.get(key)?.unwrap_or_default();
        HistoryMark::decode(&value[..]).map_err(|_| self.db.damaged(key))
    }

    /// Writes blocks and their mark, syncing if there are any blocks, and queues `outgoing` for line output.
    pub(crate) fn write(
        &self,
        blocks: &[Block],
        outgoing: Vec<Change>,
        mark: &mut HistoryMark,
    ) -> Result<(), DiskError> {
        let meta = self.db.meta()?;
        let changes = self.db.changes()?;

        let mut batch = HistoryBatch::default();
        for block in blocks {
            batch.put(changes, &block.id.key(Table::Blocks), &block.bytes);
            for bits in &block.lengths_bits {
                if !mark.lengths_bits.contains(bits) {
                    mark.lengths_bits.push(*bits);
                }
            }
        }

        if !outgoing.is_empty() {
            let value = OutgoingChanges { changes: outgoing }.encode_to_vec();
            batch.put(meta, &outgoing_key(mark.next_outgoing), &value);
            mark.next_outgoing += 1;
        }

        // An index of 0 says that the other mark covers the legacy layout too.
        let legacy = HistoryMark {
            index: 0,
            next_outgoing: mark.next_outgoing,
            ..self.mark_at(LEGACY_MARK_KEY)?
        };
        batch.put(meta, LEGACY_MARK_KEY, &legacy.encode_to_vec());
        batch.put(meta, MARK_KEY, &mark.encode_to_vec());

        // The size stays unknown if the write fails, so that the next write sorts everything.
        let mut unsorted = self.unsorted.lock();
        let after = index::add(&self.db, &mut batch, blocks, unsorted.take())?;
        self.db.write(batch, !blocks.is_empty())?;
        *unsorted = Some(after);
        Ok(())
    }

    /// Removes the changes that are already stored, and returns the blocks that add the others.
    pub(crate) fn blocks_to_add(&self, changes: &mut Vec<Change>) -> Result<Vec<Block>, DiskError> {
        let column = self.db.changes()?;
        let mut blocks = Vec::new();
        let mut by_block = BTreeMap::<_, Vec<_>>::new();
        for change in changes.drain(..).filter(|change| change.holder.is_some()) {
            by_block
                .entry(Block::id_of(ChangeId::of(&change)))
                .or_default()
                .push(change);
        }

        for (id, offered) in by_block {
            let key = id.key(Table::Blocks);
            let known_len = changes.len();
            let mut all = self.decode(&key, &column.get(&key)?.unwrap_or_default(), None)?;
            for change in offered {
                if let Err(at) = all.binary_search_by_key(&change.place, |stored| stored.place)
                    && column
                        .get(&ChangeId::of(&change).key(Table::LegacyChanges))?
                        .is_none()
                {
                    all.insert(at, change.clone());
                    changes.push(change);
                }
            }
            if changes.len() > known_len {
                blocks.extend(Block::encode(all, |change, into| *into = change));
            }
        }
        Ok(blocks)
    }

    /// Visits the changes from `from` on, oldest first, until `visit` returns false.
    pub(crate) fn scan(
        &self,
        from: ChangeId,
        mut visit: impl FnMut(Change) -> bool,
    ) -> Result<(), DiskError> {
        let column = self.db.changes()?;
        let first = Block::id_of(from).key(Table::Blocks);
        self.each_day(from.at_unix_ms, |day| {
            let rows = column.rows(&Table::Blocks.key(day, &[]), &first);
            let blocks =
                rows.map(|row| row.and_then(|(key, value)| self.decode(&key, &value, None)));
            merge(legacy::changes(&self.db, day, from)?, blocks, |change| {
                ChangeId::of(&change) < from || visit(change)
            })
        })
    }

    /// Visits the changes of a subject from the day of `from_unix_ms` on, oldest first, until `visit` returns false.
    pub(crate) fn scan_subject(
        &self,
        subject: Subject<'_>,
        from_unix_ms: u64,
        mut visit: impl FnMut(Change) -> bool,
    ) -> Result<(), DiskError> {
        let column = self.db.changes()?;
        let lookup = Lookup::new(&self.db, subject.hash())?;
        self.each_day(from_unix_ms, |day| {
            let locations = lookup.on_day(&self.db, day)?;
            let times: BTreeSet<_> = locations
                .iter()
                .map(|location| location.ms_of_day())
                .collect();
            let rows = times
                .iter()
                .flat_map(|ms| column.rows(&Table::Blocks.key(day, &ms.to_be_bytes()), &[]));
            let blocks = rows.map(|row| {
                let (key, value) = row?;
                match ChangeId::parse(&key) {
                    Some(id) if !locations.contains(&Location::of(id)) => Ok(Vec::new()),
                    _ => self.decode(&key, &value, Some(subject)),
                }
            });
            merge(
                legacy::changes_of(&self.db, day, subject)?,
                blocks,
                &mut visit,
            )
        })
    }

    /// Visits the days that have rows, until `visit` returns false.
    fn each_day(
        &self,
        from_unix_ms: u64,
        mut visit: impl FnMut(u32) -> Result<bool, DiskError>,
    ) -> Result<(), DiskError> {
        let mut next = Some(day_of(from_unix_ms));
        while let Some(from) = next
            && let Some(day) = self.first_day(from)?
            && visit(day)?
        {
            next = day.checked_add(1);
        }
        Ok(())
    }

    fn first_day(&self, from: u32) -> Result<Option<u32>, DiskError> {
        let Some(row) = self.db.changes()?.rows(&[], &from.to_be_bytes()).next() else {
            return Ok(None);
        };
        let (key, _) = row?;
        let day = key.first_chunk().ok_or_else(|| self.db.damaged(&key))?;
        Ok(Some(u32::from_be_bytes(*day)))
    }

    fn decode(
        &self,
        key: &[u8],
        value: &[u8],
        subject: Option<Subject<'_>>,
    ) -> Result<Vec<Change>, DiskError> {
        ChangeId::parse(key)
            .and_then(|id| block::decode(id, value, subject))
            .ok_or_else(|| self.db.damaged(key))
    }

    /// Returns the oldest batch queued for line output with a number of at least `from`.
    pub(crate) fn outgoing(&self, from: u64) -> Result<Option<(u64, Vec<Change>)>, DiskError> {
        let Some(row) = self
            .db
            .meta()?
            .rows(OUTGOING_KEY, &outgoing_key(from))
            .next()
        else {
            return Ok(None);
        };

        let (key, value) = row?;
        let parts = key
            .last_chunk()
            .zip(OutgoingChanges::decode(&value[..]).ok());
        let (number, outgoing) = parts.ok_or_else(|| self.db.damaged(&key))?;
        Ok(Some((u64::from_be_bytes(*number), outgoing.changes)))
    }

    /// Removes a batch whose lines have been written.
    pub(crate) fn remove_outgoing(&self, number: u64) -> Result<(), DiskError> {
        let mut batch = HistoryBatch::default();
        batch.delete(self.db.meta()?, &outgoing_key(number));
        self.db.write(batch, false)
    }

    /// Deletes all days that ended by `unix_ms`.
    pub(crate) fn drop_before(&self, unix_ms: u64) -> Result<(), DiskError> {
        let end = day_of(unix_ms);
        if self.first_day(0)?.is_none_or(|first| first >= end) {
            return Ok(());
        }

        // Sorting moves the index entries to their days.
        let mut unsorted = self.unsorted.lock();
        let mut batch = HistoryBatch::default();
        *unsorted = None;
        index::add(&self.db, &mut batch, &[], None)?;
        self.db.write(batch, false)?;
        drop(unsorted);
        self.db.changes()?.delete_before(&end.to_be_bytes())
    }

    /// The size on disk.
    pub(crate) fn bytes(&self) -> u64 {
        self.db.bytes()
    }
}

fn outgoing_key(number: u64) -> Vec<u8> {
    [OUTGOING_KEY, &number.to_be_bytes()].concat()
}

/// Visits the changes of both formats in order. Entries that were replayed after an upgrade are in both, and are
/// visited once. Returns false as soon as `visit` does.
fn merge(
    legacy: impl Iterator<Item = Result<Change, DiskError>>,
    blocks: impl Iterator<Item = Result<Vec<Change>, DiskError>>,
    mut visit: impl FnMut(Change) -> bool,
) -> Result<bool, DiskError> {
    let mut legacy = legacy.peekable();
    for block in blocks {
        for change in block? {
            let id = ChangeId::of(&change);
            while let Some(old) =
                legacy.next_if(|old| !matches!(old, Ok(old) if ChangeId::of(old) > id))
            {
                let old = old?;
                if ChangeId::of(&old) < id && !visit(old) {
                    return Ok(false);
                }
            }
            if !visit(change) {
                return Ok(false);
            }
        }
    }

    for old in legacy {
        if !visit(old?) {
            return Ok(false);
        }
    }
    Ok(true)
}
