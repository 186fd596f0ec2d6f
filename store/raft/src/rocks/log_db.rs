//! The log database: the node's identity, its vote and the log entries.
//!
//! Entries are keyed by big-endian index, so key order is log order. [`LogDb::write`] syncs before it returns. A
//! purge updates the purge mark in the same batch.

use std::path::{Path, PathBuf};

use leasehold_proto::v1::RaftDiskIdentity;
use prost::Message;
use rocksdb::{Cache, DB, DBCompressionType, WriteBatch, WriteOptions};

use super::error::DiskError;
use super::format::{self, META};
use super::options::{self, DiskLimits};

const ENTRIES: &str = "entries";
const IDENTITY_KEY: &[u8] = b"identity";
const VOTE_KEY: &[u8] = b"vote";
const PURGED_KEY: &[u8] = b"purged";
/// A key that is never set. Deleting it gives RocksDB something to flush.
const UNUSED_KEY: &[u8] = b"unused";

/// Changes to the log, applied atomically and in order.
#[derive(Default)]
pub struct LogBatch {
    changes: Vec<Change>,
    bytes: usize,
}

enum Change {
    Vote(Vec<u8>),
    Put(u64, Vec<u8>),
    RemoveFrom(u64),
    Purge { upto: u64, mark: Vec<u8> },
}

impl LogBatch {
    /// Replaces the vote.
    pub fn vote(&mut self, bytes: Vec<u8>) {
        self.bytes = self.bytes.saturating_add(bytes.len());
        self.changes.push(Change::Vote(bytes));
    }

    pub fn put(&mut self, index: u64, bytes: Vec<u8>) {
        self.bytes = self.bytes.saturating_add(bytes.len());
        self.changes.push(Change::Put(index, bytes));
    }

    /// Removes the entries from `index` on.
    pub fn remove_from(&mut self, index: u64) {
        self.changes.push(Change::RemoveFrom(index));
    }

    /// Removes the entries up to and including `upto`, and replaces the purge mark.
    pub(crate) fn purge(&mut self, upto: u64, mark: Vec<u8>) {
        self.changes.push(Change::Purge { upto, mark });
    }

    /// The approximate number of bytes to write.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }
}

pub struct LogDb {
    db: DB,
    path: PathBuf,
}

impl LogDb {
    /// Opens or creates the database.
    pub fn open(path: &Path, limits: &DiskLimits) -> Result<Self, DiskError> {
        let cache = Cache::new_lru_cache(limits.block_cache_bytes / 2);
        let db = format::open(
            path,
            "log",
            ENTRIES,
            // Most entries are purged without ever being read.
            |column| column.set_compression_type(DBCompressionType::None),
            limits.log_buffer_bytes,
            &cache,
            options::RECYCLED_LOGS,
        )?;
        Ok(Self {
            db,
            path: path.to_owned(),
        })
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Fills the two write-ahead log files that RocksDB will use in turn.
    ///
    /// A sync that extends a file also commits the file system's journal, and writes six times as much. A quiet node
    /// would otherwise take days to fill both files and start to overwrite them.
    pub(crate) fn preallocate(&self, limits: &DiskLimits) -> Result<(), DiskError> {
        let fail = |error| DiskError::rocks("preallocating the log", &self.path, &error);
        let meta = format::column(&self.db, META, &self.path)?;
        let padding = vec![0; options::memtable_bytes(limits.log_buffer_bytes)];

        for _ in 0..2 {
            let mut writes = WriteBatch::default();
            writes.put_log_data(&padding);
            writes.delete_cf(meta, UNUSED_KEY);
            self.db.write_opt(writes, &synced()).map_err(fail)?;
            self.db.flush_cf(meta).map_err(fail)?;
        }
        Ok(())
    }

    /// The node that owns this database; `None` before [`Self::claim`].
    pub fn identity(&self) -> Result<Option<RaftDiskIdentity>, DiskError> {
        let Some(bytes) = self.meta(IDENTITY_KEY)? else {
            return Ok(None);
        };
        RaftDiskIdentity::decode(bytes.as_slice())
            .map(Some)
            .map_err(|error| DiskError::damaged(&self.path, "meta/identity", error.to_string()))
    }

    /// Writes and syncs the identity of the owning node.
    pub fn claim(&self, identity: &RaftDiskIdentity) -> Result<(), DiskError> {
        let meta = format::column(&self.db, META, &self.path)?;
        self.db
            .put_cf_opt(meta, IDENTITY_KEY, identity.encode_to_vec(), &synced())
            .map_err(|error| DiskError::rocks("writing the node's identity", &self.path, &error))
    }

    /// The encoded vote.
    pub fn vote(&self) -> Result<Option<Vec<u8>>, DiskError> {
        self.meta(VOTE_KEY)
    }

    /// The encoded purge mark.
    pub fn purged(&self) -> Result<Option<Vec<u8>>, DiskError> {
        self.meta(PURGED_KEY)
    }

    /// Applies a batch and syncs it. After an error, no part of the batch can be relied on.
    pub fn write(&self, batch: LogBatch) -> Result<(), DiskError> {
        let meta = format::column(&self.db, META, &self.path)?;
        let entries = format::column(&self.db, ENTRIES, &self.path)?;

        let mut writes = WriteBatch::default();
        for change in batch.changes {
            match change {
                Change::Vote(bytes) => writes.put_cf(meta, VOTE_KEY, bytes),
                Change::Put(index, bytes) => writes.put_cf(entries, index.to_be_bytes(), bytes),
                Change::RemoveFrom(index) => {
                    writes.delete_range_cf(entries, index.to_be_bytes(), u64::MAX.to_be_bytes());
                }
                Change::Purge { upto, mark } => {
                    writes.put_cf(meta, PURGED_KEY, mark);
                    let end = upto.saturating_add(1).to_be_bytes();
                    writes.delete_range_cf(entries, 0_u64.to_be_bytes(), end);
                }
            }
        }

        self.db
            .write_opt(writes, &synced())
            .map_err(|error| DiskError::rocks("writing log entries", &self.path, &error))
    }

    /// Visits the index and bytes of each entry in `from..to`, in order, until `visit` returns false or fails.
    pub fn scan(
        &self,
        from: u64,
        to: u64,
        mut visit: impl FnMut(u64, &[u8]) -> Result<bool, DiskError>,
    ) -> Result<(), DiskError> {
        let entries = format::column(&self.db, ENTRIES, &self.path)?;
        let mut rows = self.db.raw_iterator_cf_opt(entries, options::read_once());
        rows.seek(from.to_be_bytes());

        while let Some((key, value)) = rows.item() {
            let index = key.try_into().map(u64::from_be_bytes).map_err(|_| {
                DiskError::damaged(
                    &self.path,
                    format!("entries/{key:02x?}"),
                    "the key is not 8 bytes",
                )
            })?;
            if index >= to || !visit(index, value)? {
                break;
            }
            rows.next();
        }

        rows.status()
            .map_err(|error| DiskError::rocks("reading log entries", &self.path, &error))
    }

    fn meta(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DiskError> {
        let meta = format::column(&self.db, META, &self.path)?;
        self.db
            .get_cf(meta, key)
            .map_err(|error| DiskError::rocks("reading a single row", &self.path, &error))
    }
}

fn synced() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.set_sync(true);
    options
}
