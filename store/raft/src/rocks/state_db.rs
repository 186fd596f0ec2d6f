//! The state database: the state machine's rows, and a mark with the log position that they reflect.
//!
//! Rows and mark are written in one batch and all columns are flushed together, so after a crash the rows match a
//! prefix of the log. [`StateDb::flush`] returns once that prefix is durable.

use std::path::{Path, PathBuf};

use rocksdb::checkpoint::Checkpoint;
use rocksdb::{Cache, DB, FlushOptions, IteratorMode, WriteBatch, WriteOptions};

use super::error::DiskError;
use super::format::{self, META};
use super::options::{self, DiskLimits};

const ROWS: &str = "rows";
const MARK_KEY: &[u8] = b"mark";

/// Key and value.
pub type StoredRow = (Box<[u8]>, Box<[u8]>);

pub struct StateDb {
    db: DB,
    path: PathBuf,
}

impl StateDb {
    /// Opens or creates the database.
    pub fn open(path: &Path, limits: &DiskLimits) -> Result<Self, DiskError> {
        let cache = Cache::new_lru_cache(limits.block_cache_bytes / 2);
        let db =
            format::open(path, "state", (ROWS, options::write_heavy), limits.state_buffer_bytes, &cache, 0)?;
        Ok(Self { db, path: path.to_owned() })
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The encoded mark; `None` if nothing was ever written.
    pub fn mark(&self) -> Result<Option<Vec<u8>>, DiskError> {
        let meta = format::column(&self.db, META, &self.path)?;
        self.db
            .get_cf(meta, MARK_KEY)
            .map_err(|error| DiskError::rocks("reading the last applied log position", &self.path, &error))
    }

    /// Writes changed rows and their mark atomically, without syncing. For duplicate keys, the last row wins.
    pub fn write<'r>(
        &self,
        rows: impl IntoIterator<Item = (&'r [u8], Option<&'r [u8]>)>,
        mark: &[u8],
    ) -> Result<(), DiskError> {
        let meta = format::column(&self.db, META, &self.path)?;
        let column = format::column(&self.db, ROWS, &self.path)?;
        let mut writes = WriteBatch::default();
        for (key, value) in rows {
            match value {
                Some(value) => writes.put_cf(column, key, value),
                None => writes.delete_cf(column, key),
            }
        }
        writes.put_cf(meta, MARK_KEY, mark);
        self.db
            .write_opt(writes, &WriteOptions::default())
            .map_err(|error| DiskError::rocks("writing the state database", &self.path, &error))
    }

    /// Bulk-loads a database that is not in use yet (an incoming snapshot). Nothing is durable before
    /// [`Self::flush`].
    pub fn fill(&self, rows: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<(), DiskError> {
        let column = format::column(&self.db, ROWS, &self.path)?;
        let mut writes = WriteBatch::default();
        for (key, value) in rows {
            writes.put_cf(column, key, value);
        }
        let mut unlogged = WriteOptions::default();
        unlogged.disable_wal(true);
        self.db
            .write_opt(writes, &unlogged)
            .map_err(|error| DiskError::rocks("writing a received snapshot", &self.path, &error))
    }

    /// Makes all previous writes durable.
    pub fn flush(&self) -> Result<(), DiskError> {
        let fail = |error| DiskError::rocks("flushing the state database", &self.path, &error);
        let columns =
            [format::column(&self.db, META, &self.path)?, format::column(&self.db, ROWS, &self.path)?];
        let mut wait = FlushOptions::default();
        wait.set_wait(true);
        self.db.flush_cfs_opt(&columns, &wait).map_err(fail)?;
        self.db.flush_wal(true).map_err(fail)
    }

    /// Copies the database to the new directory `target`, using hard links where possible.
    pub fn checkpoint(&self, target: &Path) -> Result<(), DiskError> {
        let fail = |error| DiskError::rocks("creating a state database checkpoint", target, &error);
        Checkpoint::new(&self.db).map_err(fail)?.create_checkpoint(target).map_err(fail)
    }

    /// Visits the rows in key order until `visit` returns false.
    pub fn scan(&self, mut visit: impl FnMut(&[u8], &[u8]) -> bool) -> Result<(), DiskError> {
        for row in self.rows()? {
            let (key, value) = row?;
            if !visit(&key, &value) {
                break;
            }
        }
        Ok(())
    }

    /// Iterates over all rows in key order. Iteration ends after an error.
    pub fn rows(&self) -> Result<impl Iterator<Item = Result<StoredRow, DiskError>>, DiskError> {
        let column = format::column(&self.db, ROWS, &self.path)?;
        Ok(self.db.iterator_cf_opt(column, options::read_once(), IteratorMode::Start).map(|row| {
            row.map_err(|error| DiskError::rocks("reading the state database", &self.path, &error))
        }))
    }
}
