//! The lease history's database. `store/src/history/disk` defines its rows.

use std::path::{Path, PathBuf};

use rocksdb::{
    Cache, ColumnFamily, DB, Direction, IteratorMode, Options, PrefixRange, ReadOptions,
    WriteBatch, WriteOptions,
};

use super::error::DiskError;
use super::format::{self, META};

const CHANGES: &str = "changes";
const BUFFER_BYTES: usize = 12 << 20;
const CACHE_BYTES: usize = 8 << 20;

/// A key and its value.
type Row = (Box<[u8]>, Box<[u8]>);

pub struct HistoryDb {
    db: DB,
    path: PathBuf,
}

/// One column family of the database.
#[derive(Clone, Copy)]
pub struct HistoryColumn<'a> {
    history: &'a HistoryDb,
    handle: &'a ColumnFamily,
}

/// Writes that take effect together.
#[derive(Default)]
pub struct HistoryBatch(WriteBatch);

/// Every flushed file overlaps the current day's index. A small first level limits how much a compaction rewrites.
fn configure_changes(column: &mut Options) {
    column.set_level_zero_file_num_compaction_trigger(12);
    column.set_max_bytes_for_level_base(64 << 20);
    column.set_target_file_size_base(16 << 20);
}

impl HistoryDb {
    /// Opens or creates the database.
    pub fn open(path: &Path) -> Result<Self, DiskError> {
        let cache = Cache::new_lru_cache(CACHE_BYTES);
        let db = format::open(
            path,
            "history",
            CHANGES,
            configure_changes,
            BUFFER_BYTES,
            &cache,
            0,
        )?;
        Ok(Self {
            db,
            path: path.to_owned(),
        })
    }

    /// The column for rows that are written once and kept.
    pub fn changes(&self) -> Result<HistoryColumn<'_>, DiskError> {
        Ok(HistoryColumn {
            history: self,
            handle: format::column(&self.db, CHANGES, &self.path)?,
        })
    }

    /// The column for rows that are soon replaced or deleted.
    pub fn meta(&self) -> Result<HistoryColumn<'_>, DiskError> {
        Ok(HistoryColumn {
            history: self,
            handle: format::column(&self.db, META, &self.path)?,
        })
    }

    pub fn write(&self, batch: HistoryBatch, sync: bool) -> Result<(), DiskError> {
        let mut options = WriteOptions::default();
        options.set_sync(sync);
        self.db
            .write_opt(batch.0, &options)
            .map_err(|error| self.write_error(&error))
    }

    /// A number that increases with every write.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    /// Total size of the database's files.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let files = std::fs::read_dir(&self.path).into_iter().flatten();
        files
            .filter_map(|file| Some(file.ok()?.metadata().ok()?.len()))
            .sum()
    }

    /// The error for a row that cannot be decoded.
    #[must_use]
    pub fn damaged(&self, key: &[u8]) -> DiskError {
        DiskError::damaged(&self.path, key.escape_ascii().to_string(), "malformed row")
    }

    fn read_error(&self, error: &rocksdb::Error) -> DiskError {
        DiskError::rocks("reading the lease history", &self.path, error)
    }

    fn write_error(&self, error: &rocksdb::Error) -> DiskError {
        DiskError::rocks("writing the lease history", &self.path, error)
    }
}

impl<'a> HistoryColumn<'a> {
    pub fn get(self, key: &[u8]) -> Result<Option<Vec<u8>>, DiskError> {
        self.history
            .db
            .get_cf(self.handle, key)
            .map_err(|error| self.history.read_error(&error))
    }

    /// The rows whose key starts with `prefix`, from key `from` on.
    pub fn rows(
        self,
        prefix: &[u8],
        from: &[u8],
    ) -> impl Iterator<Item = Result<Row, DiskError>> + use<'a> {
        let mut options = ReadOptions::default();
        options.set_iterate_range(PrefixRange(prefix));
        let start = IteratorMode::From(from.max(prefix), Direction::Forward);
        let rows = self.history.db.iterator_cf_opt(self.handle, options, start);
        rows.map(move |row| row.map_err(|error| self.history.read_error(&error)))
    }

    /// Deletes the rows before key `end`, and frees their space.
    pub fn delete_before(self, end: &[u8]) -> Result<(), DiskError> {
        let db = &self.history.db;
        let first = &[0][..];
        db.delete_range_cf(self.handle, first, end)
            .map_err(|error| self.history.write_error(&error))?;
        db.compact_range_cf(self.handle, Some(first), Some(end));
        Ok(())
    }
}

impl HistoryBatch {
    pub fn put(&mut self, column: HistoryColumn<'_>, key: &[u8], value: &[u8]) {
        self.0.put_cf(column.handle, key, value);
    }

    pub fn delete(&mut self, column: HistoryColumn<'_>, key: &[u8]) {
        self.0.delete_cf(column.handle, key);
    }
}
