//! Implements openraft's log storage. Recent entries are cached, so replicating and applying them needs no disk
//! reads.
//!
//! An entry is readable as soon as `append` returns, but is acknowledged or evicted from the cache only after it is
//! synced. It is purged only once its effect is durable in the state database.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use leasehold_proto::v1;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{OptionalSend, RaftTypeConfig};
use parking_lot::Mutex;
use prost::Message;

use super::check::{self, OpenLogError};
use super::disk_speed::DiskSpeed;
use super::flusher::{Completion, Flusher, Write};
use super::synced::Synced;
use crate::codec;
use crate::rocks::{DataDir, DiskError, LogDb, SyncedMark, SyncedMarkFile};
use crate::stop::Stop;
use crate::types::{Entry, EntryPayload, LogId, Types, Vote};

/// Size of the entry cache. Unsynced entries may exceed it.
const CACHE_BYTES: usize = 4 << 20;
/// Maximum size of one read for replication. The first entry is returned even if it is larger.
const READ_BYTES: usize = 2 << 20;
/// Maximum number of entries per read, which bounds disk reads.
const READ_ENTRIES: usize = 4_096;
/// An entry's size in memory besides its payload.
const ENTRY_OVERHEAD: usize = 128;

/// The log is full when it has this many segments of `keep_bytes`.
const SEGMENTS_MAX: usize = 8;

/// The index below which the state database is durable. Shared with the state writer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Flushed(Arc<AtomicU64>);

impl Flushed {
    pub(crate) fn raise(&self, applied: Option<&LogId>) {
        if let Some(id) = applied {
            self.0
                .fetch_max(id.index.saturating_add(1), Ordering::SeqCst);
        }
    }

    fn covers(&self, index: u64) -> bool {
        index < self.0.load(Ordering::SeqCst)
    }

    pub(crate) fn next_index(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

/// openraft's log storage and log reader; a cheap handle.
#[derive(Clone)]
pub(crate) struct LogStore {
    inner: Arc<Inner>,
}

struct Inner {
    /// `None` once closed.
    db: Mutex<Option<Arc<LogDb>>>,
    flusher: Flusher,
    memory: Arc<Mutex<Memory>>,
    flushed: Flushed,
    synced: Synced,
    keep_bytes: usize,
}

#[derive(Default)]
struct Memory {
    vote: Option<Vote>,
    purged: Option<LogId>,
    last: Option<LogId>,
    /// Raft applies the entries up to this one when it starts.
    committed: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
    bytes: usize,
    segments: Segments,
}

impl Memory {
    fn insert(&mut self, entry: Entry) {
        self.bytes = self.bytes.saturating_add(weight(&entry));
        self.last = Some(entry.log_id);
        if let Some(old) = self.entries.insert(entry.log_id.index, entry) {
            self.bytes = self.bytes.saturating_sub(weight(&old));
        }
    }

    /// Evicts the oldest entries until the cache fits. Entries from `synced` on are not on disk yet and are kept.
    fn shrink(&mut self, synced: u64) {
        while self.bytes > CACHE_BYTES {
            let Some(first) = self.entries.first_entry() else {
                break;
            };
            if *first.key() >= synced {
                break;
            }
            self.bytes = self.bytes.saturating_sub(weight(&first.remove()));
        }
    }

    fn recount(&mut self) {
        self.bytes = self.entries.values().map(weight).sum();
    }
}

fn weight(entry: &Entry) -> usize {
    let payload = match &entry.payload {
        EntryPayload::Normal(payload) => payload.0.len(),
        _ => ENTRY_OVERHEAD,
    };
    payload.saturating_add(ENTRY_OVERHEAD)
}

pub(crate) struct OpenedLog {
    pub(crate) store: LogStore,
    pub(crate) purged: Option<LogId>,
    pub(crate) last: Option<LogId>,
}

impl LogStore {
    /// The last index that the size limit allows to be purged.
    pub(crate) fn purgeable(&self) -> Option<u64> {
        self.inner.memory.lock().segments.purgeable()
    }

    /// Whether the log must be purged even if a follower still needs it.
    pub(crate) fn is_full(&self) -> bool {
        let memory = self.inner.memory.lock();
        memory.purged.map(|id| id.index) < memory.segments.ends.get(SEGMENTS_MAX - 1).copied()
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        self.inner.memory.lock().last
    }

    pub(crate) fn set_committed(&self, committed: Option<LogId>) {
        self.inner.memory.lock().committed = committed;
    }

    /// Reads the whole log, checks it, and starts the flusher.
    pub(crate) fn open(
        db: Arc<LogDb>,
        dir: &DataDir,
        flushed: Flushed,
        stop: &Stop,
        disk_speed: &DiskSpeed,
        keep_bytes: usize,
    ) -> Result<OpenedLog, OpenLogError> {
        let (mark_file, mark) = SyncedMarkFile::open(&dir.synced_mark())?;
        let mut segments = Segments::default();
        let checked = check::verify(&db, mark, |index, bytes| {
            segments.appended(index, bytes, keep_bytes)
        })?;
        let memory = Arc::new(Mutex::new(Memory {
            vote: checked.vote,
            purged: checked.purged,
            last: checked.last,
            segments,
            ..Memory::default()
        }));

        let mark = SyncedMark {
            next_index: checked.last.map_or(0, |id| id.index.saturating_add(1)),
            vote_term: checked.vote.map_or(0, |vote| vote.leader_id.term),
        };
        let synced = Synced::new(stop.clone());
        synced.raise(mark.next_index);

        let cache = Arc::clone(&memory);
        let progress = synced.clone();
        let flusher = Flusher::start(
            Arc::clone(&db),
            mark_file,
            mark,
            stop.clone(),
            disk_speed.clone(),
            move |last| {
                progress.raise(last.saturating_add(1));
                cache.lock().shrink(progress.next_index());
            },
        )
        .map_err(|error| DiskError::system("starting the log writer thread", db.path(), &error))?;

        let inner = Inner {
            db: Mutex::new(Some(db)),
            flusher,
            memory,
            flushed,
            synced,
            keep_bytes,
        };
        let store = Self {
            inner: Arc::new(inner),
        };
        Ok(OpenedLog {
            store,
            purged: checked.purged,
            last: checked.last,
        })
    }

    /// Syncs a vote and then an entry of its term. Only closing the log may follow, because its cache is not updated.
    pub(crate) async fn append_unreplicated(
        &self,
        vote: &Vote,
        entry: &Entry,
    ) -> Result<(), io::Error> {
        self.clone().save_vote(vote).await?;

        let record = (entry.index(), codec::entry_to(entry).encode_to_vec());
        self.inner
            .flusher
            .write(Write::Entries(vec![record]))
            .await?;
        Ok(())
    }

    /// Drains queued writes, stops the flusher and releases the database. Blocks.
    pub(crate) fn close(&self) {
        self.inner.flusher.close();
        drop(self.inner.db.lock().take());
    }

    pub(crate) fn synced(&self) -> Synced {
        self.inner.synced.clone()
    }

    pub(crate) fn db(&self) -> Result<Arc<LogDb>, io::Error> {
        let db = self.inner.db.lock();
        db.clone()
            .ok_or_else(|| io::Error::other("the log is closed"))
    }

    /// Entries of `[from, to)` from memory or disk, at most `limit` bytes but at least one.
    async fn read(&self, from: u64, to: u64, limit: usize) -> Result<Vec<Entry>, io::Error> {
        let mut found = Vec::new();
        let mut bytes = 0_usize;

        // The cache has the newest entries. Unless it covers the start of the range, find where the
        // disk read ends.
        let disk_to = {
            let memory = self.inner.memory.lock();
            let first = memory
                .entries
                .first_key_value()
                .map_or(u64::MAX, |(index, _)| *index);
            let floor = memory.purged.map_or(0, |id| id.index.saturating_add(1));
            let from = from.max(floor);
            let end = memory
                .last
                .map_or(0, |id| id.index.saturating_add(1))
                .min(to);

            if from >= end {
                return Ok(found);
            }
            if from >= first {
                for (_, entry) in memory.entries.range(from..end) {
                    if !try_push(entry.clone(), &mut found, &mut bytes, limit) {
                        break;
                    }
                }
                return Ok(found);
            }
            end.min(first)
        };

        let db = self.db()?;
        let (mut found, full) = tokio::task::spawn_blocking(move || {
            let mut full = false;
            db.scan(from, disk_to, |index, value| {
                let entry = check::decode(&db, index, value)?;
                full = !try_push(entry, &mut found, &mut bytes, limit);
                Ok(!full)
            })
            .map(|()| (found, full))
        })
        .await
        .map_err(io::Error::other)??;

        // Continue with the cached entries that follow.
        if !full {
            let memory = self.inner.memory.lock();
            let mut bytes = found.iter().map(weight).sum();
            if disk_to < to {
                for (index, entry) in memory.entries.range(disk_to..to) {
                    // Entries may have been evicted since the disk read. Leave anything after the gap to the next
                    // read.
                    let gap = found
                        .last()
                        .is_some_and(|last: &Entry| last.log_id.index.saturating_add(1) != *index);
                    if gap || !try_push(entry.clone(), &mut found, &mut bytes, limit) {
                        break;
                    }
                }
            }
        }
        Ok(found)
    }
}

/// Adds an entry, unless the read is full. The first entry always fits.
fn try_push(entry: Entry, found: &mut Vec<Entry>, bytes: &mut usize, limit: usize) -> bool {
    let weight = weight(&entry);
    if !found.is_empty() && (bytes.saturating_add(weight) > limit || found.len() >= READ_ENTRIES) {
        return false;
    }
    *bytes = bytes.saturating_add(weight);
    found.push(entry);
    true
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(index) => index.saturating_add(1),
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let (mut from, to) = bounds(&range);
        let mut all = Vec::new();
        // Each iteration reads at least one entry or returns.
        loop {
            let mut chunk = self.read(from, to, READ_BYTES).await?;
            let Some(last) = chunk.last() else {
                return Ok(all);
            };
            from = last.log_id.index.saturating_add(1);
            all.append(&mut chunk);
        }
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read(start, end, READ_BYTES).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.inner.memory.lock().vote)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let memory = self.inner.memory.lock();
        Ok(LogState {
            last_purged_log_id: memory.purged,
            last_log_id: memory.last,
        })
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.inner.memory.lock().committed)
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let bytes = codec::vote_to(vote).encode_to_vec();
        self.inner
            .flusher
            .write(Write::Vote(bytes, vote.leader_id.term))
            .await?;
        self.inner.memory.lock().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = <Types as RaftTypeConfig>::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let records = entries
            .iter()
            .map(|entry| (entry.index(), codec::entry_to(entry).encode_to_vec()))
            .collect();

        {
            let mut memory = self.inner.memory.lock();
            for entry in entries {
                memory
                    .segments
                    .appended(entry.index(), weight(&entry), self.inner.keep_bytes);
                memory.insert(entry);
            }
        }

        self.inner
            .flusher
            .submit(Write::Entries(records), Completion::Raft(callback));
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let from = last_log_id.map_or(0, |id| id.index.saturating_add(1));
        {
            let mut memory = self.inner.memory.lock();
            if memory.last.is_none_or(|last| last.index < from) {
                return Ok(());
            }
            drop(memory.entries.split_off(&from));
            memory.recount();
            memory.last = last_log_id.max(memory.purged);
        }

        self.inner.flusher.write(Write::RemoveFrom(from)).await?;
        self.inner.synced.lower(from);
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        // Without this check, a crash could leave entries in neither the log nor the state database.
        if !self.inner.flushed.covers(log_id.index) {
            return Err(io::Error::other(format!(
                "cannot purge the log up to {}: the state on disk only covers entries before {}",
                log_id.index,
                self.inner.flushed.next_index(),
            )));
        }

        {
            let mut memory = self.inner.memory.lock();
            if memory.purged >= Some(log_id) {
                return Ok(());
            }
            memory.purged = Some(log_id);
            memory.last = memory.last.max(Some(log_id));
            memory.entries = memory.entries.split_off(&log_id.index.saturating_add(1));
            memory.recount();
        }

        let mark: v1::RaftLogId = codec::log_id_to(&log_id);
        let write = Write::Purge {
            upto: log_id.index,
            mark: mark.encode_to_vec(),
        };
        // The purge is not waited for: on a slow disk, votes and heartbeats would have to wait too. If a crash undoes
        // it, the entries are there again, which does no harm.
        self.inner.flusher.submit(write, Completion::Detached);
        Ok(())
    }
}

/// Tracks where the last segments of `keep_bytes` end, for `tasks::trim`.
#[derive(Debug, Default)]
struct Segments {
    bytes_since_end: usize,
    /// Newest first.
    ends: VecDeque<u64>,
}

impl Segments {
    fn appended(&mut self, index: u64, bytes: usize, segment_bytes: usize) {
        self.bytes_since_end += bytes;
        if self.bytes_since_end >= segment_bytes {
            self.bytes_since_end = 0;
            self.ends.push_front(index);
            self.ends.truncate(SEGMENTS_MAX);
        }
    }

    /// The last index that need not be kept.
    fn purgeable(&self) -> Option<u64> {
        self.ends.get(1).copied()
    }
}
