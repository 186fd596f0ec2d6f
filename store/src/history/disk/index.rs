//! The index from a subject's hash to the blocks that contain it.
//!
//! Each write appends its entries as one unsorted row. Once enough have accumulated, they are sorted into one row per
//! bucket of hashes. A lookup reads the unsorted rows, and one bucket per day.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_store_raft::rocks::{DiskError, HistoryBatch, HistoryDb};

use super::block::Block;
use super::keys::{ChangeId, DAY_MS, Table, day_of};

const UNSORTED_KEY: &[u8] = b"index";
/// Limits on the unsorted rows, which every lookup reads.
const UNSORTED_WRITES_MAX: u8 = 64;
const UNSORTED_ENTRIES_MAX: usize = 1 << 17;
/// With a million leases that renew twice a day, a bucket grows by 32 KiB a day.
const BUCKET_BITS: u32 = 10;
const BLOCK_BITS: u32 = 5;
const _: () = assert!(DAY_MS << BLOCK_BITS <= 1 << u32::BITS);

/// A hash and a [`Location`], both big-endian.
type Entry = [u8; 8];

/// A block's millisecond of the day, and the low bits of its number within the log entry. Blocks can share a location.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Location(u32);

impl Location {
    pub(super) fn of(block: ChangeId) -> Self {
        Self(block.ms_of_day() << BLOCK_BITS | (block.place / Block::LEN_MAX % (1 << BLOCK_BITS)))
    }

    pub(super) fn ms_of_day(self) -> u32 {
        self.0 >> BLOCK_BITS
    }
}

fn entry(hash: u32, location: Location) -> Entry {
    (u64::from(hash) << u32::BITS | u64::from(location.0)).to_be_bytes()
}

fn split([a, b, c, d, location @ ..]: Entry) -> (u32, Location) {
    (
        u32::from_be_bytes([a, b, c, d]),
        Location(u32::from_be_bytes(location)),
    )
}

fn bucket(hash: u32) -> [u8; 4] {
    (hash >> (u32::BITS - BUCKET_BITS)).to_be_bytes()
}

fn day_of_unsorted(db: &HistoryDb, key: &[u8]) -> Result<u32, DiskError> {
    key.last_chunk()
        .map(|day| u32::from_be_bytes(*day))
        .ok_or_else(|| db.damaged(key))
}

/// The size of the unsorted rows.
#[derive(Clone, Copy, Default)]
pub(super) struct Unsorted {
    writes: u8,
    entries: usize,
}

/// Indexes blocks in `batch`, and returns what is unsorted after it. If `before` is `None`, it sorts everything.
pub(super) fn add(
    db: &HistoryDb,
    batch: &mut HistoryBatch,
    blocks: &[Block],
    before: Option<Unsorted>,
) -> Result<Unsorted, DiskError> {
    let meta = db.meta()?;
    let changes = db.changes()?;

    let mut days = BTreeMap::<u32, Vec<Entry>>::new();
    for block in blocks {
        let location = Location::of(block.id);
        let entries = block.hashes.iter().map(|hash| entry(*hash, location));
        days.entry(day_of(block.id.at_unix_ms))
            .or_default()
            .extend(entries);
    }

    let added: usize = days.values().map(Vec::len).sum();
    if let Some(Unsorted { writes, entries }) = before
        && writes < UNSORTED_WRITES_MAX
        && entries + added < UNSORTED_ENTRIES_MAX
    {
        for (day, entries) in days {
            // Keys are reused, so that lookups have few deleted rows to skip.
            batch.put(
                meta,
                &[UNSORTED_KEY, &[writes], &day.to_be_bytes()].concat(),
                entries.as_flattened(),
            );
        }
        return Ok(Unsorted {
            writes: writes + u8::from(added > 0),
            entries: entries + added,
        });
    }

    for row in meta.rows(UNSORTED_KEY, &[]) {
        let (key, value) = row?;
        days.entry(day_of_unsorted(db, &key)?)
            .or_default()
            .extend_from_slice(value.as_chunks().0);
        batch.delete(meta, &key);
    }

    let sequence = db.sequence().to_be_bytes();
    let bucket_of = |entry: &Entry| bucket(split(*entry).0);
    for (day, mut entries) in days {
        entries.sort_unstable_by_key(|entry| u64::from_be_bytes(*entry));
        entries.dedup();
        for row in entries.chunk_by(|one, other| bucket_of(one) == bucket_of(other)) {
            let key = Table::Index.key(day, &[&bucket_of(&row[0])[..], &sequence].concat());
            batch.put(changes, &key, row.as_flattened());
        }
    }
    Ok(Unsorted::default())
}

/// Finds the locations of one hash.
pub(super) struct Lookup {
    hash: u32,
    unsorted: BTreeMap<u32, BTreeSet<Location>>,
}

impl Lookup {
    /// Reads the unsorted rows first, so that entries that are sorted meanwhile are not missed.
    pub(super) fn new(db: &HistoryDb, hash: u32) -> Result<Self, DiskError> {
        let mut unsorted = BTreeMap::<_, BTreeSet<_>>::new();
        for row in db.meta()?.rows(UNSORTED_KEY, &[]) {
            let (key, value) = row?;
            unsorted
                .entry(day_of_unsorted(db, &key)?)
                .or_default()
                .extend(locations(&value, hash));
        }
        Ok(Self { hash, unsorted })
    }

    pub(super) fn on_day(&self, db: &HistoryDb, day: u32) -> Result<BTreeSet<Location>, DiskError> {
        let mut found = self.unsorted.get(&day).cloned().unwrap_or_default();
        for row in db
            .changes()?
            .rows(&Table::Index.key(day, &bucket(self.hash)), &[])
        {
            found.extend(locations(&row?.1, self.hash));
        }
        Ok(found)
    }
}

fn locations(row: &[u8], wanted: u32) -> impl Iterator<Item = Location> {
    let entries = row.as_chunks().0.iter().copied().map(split);
    entries.filter_map(move |(hash, location)| (hash == wanted).then_some(location))
}
