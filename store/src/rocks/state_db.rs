//! The state database: a copy of the state machine's rows, and the mark that says which prefix of the log they contain.
//!
//! Owns: keys and columns of that database, and its checkpoints. Does not know: what a row means, and when to write.
//! Inputs: changed rows with the mark that belongs to them. Outputs: all rows in key order, the mark. Invariants: rows
//! and mark change in one batch, and all columns are flushed together. So after a crash, the rows are those of exactly
//! one prefix of the log. [`StateDb::flush`] returns once that prefix is on disk for good.

use std::path::{Path, PathBuf};

use rocksdb::checkpoint::Checkpoint;
use rocksdb::{Cache, DB, FlushOptions, IteratorMode, WriteBatch, WriteOptions};

use super::format::{self, META};
use super::{DiskError, DiskLimits, options};

const ROWS: &str = "rows";
const MARK_KEY: &[u8] = b"mark";

/// A row as it is read: key and value.
pub type StoredRow = (Box<[u8]>, Box<[u8]>);

/// The open state database.
pub struct StateDb {
    db: DB,
    path: PathBuf,
}

impl StateDb {
    /// Opens or makes the database.
    ///
    /// # Errors
    /// [`DiskError`]: full, damaged, or of another format.
    pub fn open(path: &Path, limits: &DiskLimits) -> Result<Self, DiskError> {
        let cache = Cache::new_lru_cache(limits.block_cache_bytes / 2);
        let db =
            format::open(path, "state", (ROWS, options::written_only), limits.state_buffer_bytes, &cache, 0)?;
        Ok(Self { db, path: path.to_owned() })
    }

    /// The database's folder.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The bytes of the mark; `None` if nothing was ever written.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn mark(&self) -> Result<Option<Vec<u8>>, DiskError> {
        let meta = format::column(&self.db, META, &self.path)?;
        self.db
            .get_cf(meta, MARK_KEY)
            .map_err(|error| DiskError::rocks("reading the last applied log position", &self.path, &error))
    }

    /// Writes changed rows and their mark together, unsynced. Of rows with one key, the last one counts.
    ///
    /// # Errors
    /// [`DiskError`].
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

    /// Fills a database that is not in use yet (a snapshot being received): nothing is safe before [`Self::flush`].
    ///
    /// # Errors
    /// [`DiskError`].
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

    /// Puts everything written so far on disk for good.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn flush(&self) -> Result<(), DiskError> {
        let fail = |error| DiskError::rocks("flushing the state database", &self.path, &error);
        let columns =
            [format::column(&self.db, META, &self.path)?, format::column(&self.db, ROWS, &self.path)?];
        let mut wait = FlushOptions::default();
        wait.set_wait(true);
        self.db.flush_cfs_opt(&columns, &wait).map_err(fail)?;
        self.db.flush_wal(true).map_err(fail)
    }

    /// Copies the present state of the database into the new folder `target`, by hard links where possible.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn checkpoint(&self, target: &Path) -> Result<(), DiskError> {
        let fail = |error| DiskError::rocks("creating a state database checkpoint", target, &error);
        Checkpoint::new(&self.db).map_err(fail)?.create_checkpoint(target).map_err(fail)
    }

    /// Calls `visit` with each row in key order, until it says `false`.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn scan(&self, mut visit: impl FnMut(&[u8], &[u8]) -> bool) -> Result<(), DiskError> {
        for row in self.rows()? {
            let (key, value) = row?;
            if !visit(&key, &value) {
                break;
            }
        }
        Ok(())
    }

    /// All rows in key order.
    ///
    /// # Errors
    /// [`DiskError`]. It may also come in place of a row, and then no more rows follow.
    pub fn rows(&self) -> Result<impl Iterator<Item = Result<StoredRow, DiskError>>, DiskError> {
        let column = format::column(&self.db, ROWS, &self.path)?;
        Ok(self.db.iterator_cf_opt(column, options::read_once(), IteratorMode::Start).map(|row| {
            row.map_err(|error| DiskError::rocks("reading the state database", &self.path, &error))
        }))
    }
}
