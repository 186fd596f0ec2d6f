//! The state database: the state machine's rows, and a mark with the log position that they reflect.
//!
//! Rows and mark are written atomically and all columns are flushed together, so after a crash the rows match a
//! prefix of the log. [`StateDb::flush`] returns once that prefix is durable.
//!
//! A large batch is written straight to a table file, which saves the write-ahead log, the memtable and its flush.

use std::path::{Path, PathBuf};

use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    Cache, ColumnFamily, DB, DBRawIterator, FlushOptions, IngestExternalFileOptions, Options,
    SstFileWriter, WriteBatch,
};

use super::error::DiskError;
use super::format::{self, META};
use super::options::{self, DiskLimits};

const ROWS: &str = "rows";
const MARK_KEY: &[u8] = b"mark";
const APPLIED_KEY: &[u8] = b"applied";
/// A table file covers one column, so it carries its mark as a row, which overrides the one in [`META`].
const MARK_ROW: &[u8] = &[0];
/// The lowest key that a state machine may use.
const FIRST_ROW: &[u8] = &[1];
const NEW_FILE: &str = "batch.tmp";

/// Key and value.
pub type StoredRow<'r> = (&'r [u8], &'r [u8]);
/// Key and value. A `None` value is a deletion.
type ChangedRow<'r> = (&'r [u8], Option<&'r [u8]>);

/// Only one thread at a time may write.
pub struct StateDb {
    db: DB,
    path: PathBuf,
    file_options: Box<Options>,
    batch_bytes: usize,
}

impl StateDb {
    /// Opens or creates the database.
    pub fn open(path: &Path, limits: &DiskLimits) -> Result<Self, DiskError> {
        Self::open_with(path, limits, |cache| {
            format::open(
                path,
                "state",
                ROWS,
                options::write_heavy,
                limits.state_buffer_bytes,
                cache,
                0,
            )
        })
    }

    /// Opens a checkpoint. Any number of readers can do that at once.
    pub(crate) fn open_read_only(path: &Path, limits: &DiskLimits) -> Result<Self, DiskError> {
        Self::open_with(path, limits, |cache| {
            let options = options::database(limits.state_buffer_bytes, cache, 0);
            let columns = [META, ROWS].map(|name| (name, options.clone()));
            DB::open_cf_with_opts_for_read_only(&options, path, columns, false)
                .map_err(|error| DiskError::rocks("opening a checkpoint", path, &error))
        })
    }

    fn open_with(
        path: &Path,
        limits: &DiskLimits,
        open: impl FnOnce(&Cache) -> Result<DB, DiskError>,
    ) -> Result<Self, DiskError> {
        let cache = Cache::new_lru_cache(limits.block_cache_bytes / 2);
        Ok(Self {
            db: open(&cache)?,
            path: path.to_owned(),
            file_options: Box::new(options::column(limits.state_buffer_bytes, &cache)),
            batch_bytes: limits.state_buffer_bytes / 2,
        })
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// How many bytes of rows a writer should collect at most, while its previous batch is being written.
    pub(crate) fn batch_bytes(&self) -> usize {
        self.batch_bytes
    }

    /// The encoded mark; `None` if nothing was ever written.
    pub fn mark(&self) -> Result<Option<Vec<u8>>, DiskError> {
        match self.read_mark(ROWS, MARK_ROW)? {
            None => self.read_mark(META, MARK_KEY),
            found => Ok(found),
        }
    }

    /// What [`Self::note_applied`] wrote last.
    pub(crate) fn noted_applied(&self) -> Result<Option<Vec<u8>>, DiskError> {
        self.read_mark(META, APPLIED_KEY)
    }

    /// Records a log position that was applied in memory, although the rows do not reflect it yet. Not durable.
    pub(crate) fn note_applied(&self, position: &[u8]) -> Result<(), DiskError> {
        self.db
            .put_cf(self.column(META)?, APPLIED_KEY, position)
            .map_err(|error| self.write_error(&error))
    }

    fn read_mark(&self, column: &str, key: &[u8]) -> Result<Option<Vec<u8>>, DiskError> {
        self.db.get_cf(self.column(column)?, key).map_err(|error| {
            DiskError::rocks("reading the last applied log position", &self.path, &error)
        })
    }

    /// Writes changed rows and their mark atomically, but not always durably. For duplicate keys, the last row wins.
    pub fn write<'r>(
        &self,
        rows: impl IntoIterator<Item = ChangedRow<'r>>,
        mark: &'r [u8],
    ) -> Result<(), DiskError> {
        let rows = latest_in_key_order(rows);
        let bytes: usize = rows
            .iter()
            .map(|(key, value)| key.len() + value.map_or(0, <[u8]>::len))
            .sum();

        // A file takes several syncs, and small ones have to be compacted more often.
        if bytes > self.batch_bytes / 4 {
            return self.ingest([(MARK_ROW, Some(mark))].into_iter().chain(rows));
        }

        let column = self.column(ROWS)?;
        let mut writes = WriteBatch::default();
        // A mark that came with a table file would override the one that is written below.
        writes.delete_cf(column, MARK_ROW);
        for (key, value) in rows {
            match value {
                Some(value) => writes.put_cf(column, key, value),
                None => writes.delete_cf(column, key),
            }
        }
        writes.put_cf(self.column(META)?, MARK_KEY, mark);
        self.db
            .write(writes)
            .map_err(|error| self.write_error(&error))?;

        // RocksDB flushes a full memtable only at the next write, which on an idle node may be long after a burst.
        self.db
            .write(WriteBatch::default())
            .map_err(|error| self.write_error(&error))
    }

    /// Durably adds at least one row as a table file. Keys must increase. RocksDB first flushes a memtable that
    /// overlaps the file, and every batch touches [`MARK_ROW`], so no batch becomes durable before an earlier one.
    pub(crate) fn ingest<'r>(
        &self,
        mut rows: impl Iterator<Item = ChangedRow<'r>>,
    ) -> Result<(), DiskError> {
        let path = self.path.join(NEW_FILE);
        let fail = |error| self.write_error(&error);

        // After a crash, this name may still be a hard link to a live table, which must not be overwritten.
        if let Err(error) = std::fs::remove_file(&path)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            return Err(DiskError::system(
                "removing a temporary file",
                &path,
                &error,
            ));
        }

        let mut file = SstFileWriter::create(&self.file_options);
        file.open(&path).map_err(fail)?;
        let written = rows.try_for_each(|(key, value)| match value {
            Some(value) => file.put(key, value),
            None => file.delete(key),
        });
        written.and_then(|()| file.finish()).map_err(fail)?;

        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(true);
        self.db
            .ingest_external_file_cf_opts(self.column(ROWS)?, &options, vec![path])
            .map_err(fail)
    }

    /// Makes all previous writes durable.
    pub fn flush(&self) -> Result<(), DiskError> {
        let fail = |error| DiskError::rocks("flushing the state database", &self.path, &error);
        let mut wait = FlushOptions::default();
        wait.set_wait(true);
        self.db
            .flush_cfs_opt(&[self.column(META)?, self.column(ROWS)?], &wait)
            .map_err(fail)?;
        self.db.flush_wal(true).map_err(fail)
    }

    /// Copies the database to the new directory `target`, using hard links where possible.
    pub fn checkpoint(&self, target: &Path) -> Result<(), DiskError> {
        let fail = |error| DiskError::rocks("creating a state database checkpoint", target, &error);
        Checkpoint::new(&self.db)
            .map_err(fail)?
            .create_checkpoint(target)
            .map_err(fail)
    }

    /// Returns the current rows, unaffected by later writes.
    pub fn rows(&self) -> Result<RowReader<'_>, DiskError> {
        let rows = self
            .db
            .raw_iterator_cf_opt(self.column(ROWS)?, options::read_once());
        Ok(RowReader {
            rows,
            path: &self.path,
            has_started: false,
        })
    }

    fn column(&self, name: &str) -> Result<&ColumnFamily, DiskError> {
        format::column(&self.db, name, &self.path)
    }

    fn write_error(&self, error: &rocksdb::Error) -> DiskError {
        DiskError::rocks("writing the state database", &self.path, error)
    }
}

/// Reads rows in key order without copying them.
pub struct RowReader<'db> {
    rows: DBRawIterator<'db>,
    path: &'db Path,
    has_started: bool,
}

impl RowReader<'_> {
    /// Returns the next row, or `None` at the end.
    pub fn read(&mut self) -> Result<Option<StoredRow<'_>>, DiskError> {
        if std::mem::replace(&mut self.has_started, true) {
            self.rows.next();
        } else {
            self.rows.seek(FIRST_ROW);
        }

        let row = self.rows.item();
        if row.is_none() {
            let fail = |error| DiskError::rocks("reading the state database", self.path, &error);
            self.rows.status().map_err(fail)?;
        }
        Ok(row)
    }
}

fn latest_in_key_order<'r>(rows: impl IntoIterator<Item = ChangedRow<'r>>) -> Vec<ChangedRow<'r>> {
    let mut rows: Vec<_> = rows.into_iter().collect();
    // The sort is stable, and deduplication keeps the first row.
    rows.reverse();
    // The keys are scattered over megabytes, so comparing copies of their first bytes avoids most cache misses.
    rows.sort_by_cached_key(|&(key, _)| {
        let mut head = [[0; 8]; 3];
        let len = key.len().min(size_of_val(&head));
        head.as_flattened_mut()[..len].copy_from_slice(&key[..len]);
        (head.map(u64::from_be_bytes), key)
    });
    rows.dedup_by_key(|(key, _)| *key);
    rows
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    type Model = BTreeMap<Vec<u8>, Vec<u8>>;

    fn limits() -> DiskLimits {
        DiskLimits {
            state_buffer_bytes: 256 << 10,
            ..DiskLimits::default()
        }
    }

    fn contents(db: &StateDb) -> Model {
        let mut rows = db.rows().unwrap();
        std::iter::from_fn(|| {
            rows.read()
                .unwrap()
                .map(|(key, value)| (key.to_vec(), value.to_vec()))
        })
        .collect()
    }

    fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
        let paths = std::fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        paths
            .filter(|path| path.extension().is_some_and(|found| found == extension))
            .collect()
    }

    #[test]
    fn rows_match_their_mark_after_small_and_large_batches_and_power_cuts() {
        let dir = tempfile::tempdir().unwrap();
        let mut seed = 7_u64;
        let mut random = || {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            seed.to_be_bytes()[0]
        };
        let mut db = StateDb::open(dir.path(), &limits()).unwrap();
        let mut models: Vec<Model> = Vec::new();
        // Small batch, large batch, power cut, flush.
        for step in "slsspllpslpslfpsl".chars() {
            match step {
                'p' => {
                    drop(db);
                    files(dir.path(), "log")
                        .iter()
                        .for_each(|log| std::fs::write(log, "").unwrap());
                    db = StateDb::open(dir.path(), &limits()).unwrap();
                    models.truncate(usize::from(db.mark().unwrap().unwrap()[0]) + 1);
                }
                'f' => db.flush().unwrap(),
                _ => {
                    // Keys repeat, are prefixes of each other, or differ only after many bytes.
                    let row = |_| {
                        let key = [
                            vec![1],
                            vec![0; usize::from(random() % 30)],
                            vec![random() % 8],
                        ]
                        .concat();
                        (key, (random() > 50).then(|| vec![random(); 500]))
                    };
                    let rows: Vec<_> = (0..if step == 's' { 20 } else { 300 }).map(row).collect();
                    let mark = [u8::try_from(models.len()).unwrap()];
                    db.write(
                        rows.iter().map(|(key, value)| (&key[..], value.as_deref())),
                        &mark,
                    )
                    .unwrap();
                    let mut model = models.last().cloned().unwrap_or_default();
                    for (key, value) in rows {
                        model.remove(&key);
                        model.extend(value.map(|value| (key, value)));
                    }
                    models.push(model);
                }
            }
            assert_eq!(
                usize::from(db.mark().unwrap().unwrap()[0]) + 1,
                models.len()
            );
            assert!(
                Some(&contents(&db)) == models.last(),
                "after {} batches",
                models.len()
            );
            assert!(
                matches!(step, 'p' | 'f')
                    || db.read_mark(ROWS, MARK_ROW).unwrap().is_some() == (step == 'l')
            );
        }
        assert_eq!(
            models.len(),
            10,
            "only the two small batches before the first power cut are lost"
        );
    }

    #[test]
    fn link_left_by_a_crash_during_ingestion_does_not_damage_its_table() {
        let dir = tempfile::tempdir().unwrap();
        let db = StateDb::open(dir.path(), &limits()).unwrap();
        let add = |key: &[u8]| db.ingest([(key, Some(key))].into_iter()).unwrap();
        add(&[1]);
        std::fs::hard_link(&files(dir.path(), "sst")[0], dir.path().join(NEW_FILE)).unwrap();
        add(&[2]);
        let reopened = StateDb::open_read_only(dir.path(), &limits()).unwrap();
        assert_eq!(
            contents(&reopened),
            Model::from([(vec![1], vec![1]), (vec![2], vec![2])])
        );
    }
}
