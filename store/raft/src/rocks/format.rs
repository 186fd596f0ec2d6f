//! Opens a database and checks its format marker. Nothing is read from a database in another format.

use std::path::Path;

use rocksdb::{
    Cache, ColumnFamilyDescriptor, DB, DEFAULT_COLUMN_FAMILY_NAME, Options, WriteOptions,
};

use super::error::DiskError;
use super::options;

/// The column for metadata.
pub(crate) const META: &str = "meta";
const FORMAT_KEY: &[u8] = b"format";
/// The version of the keys and of the messages stored under them. A change of either needs a new number and a
/// migration.
const FORMAT_VERSION: u32 = 1;

/// Opens or creates a database of `kind` with the columns `rows` and [`META`].
pub(crate) fn open(
    path: &Path,
    kind: &str,
    rows: &'static str,
    configure_rows: fn(&mut Options),
    buffer_bytes: usize,
    cache: &Cache,
    recycled_logs: usize,
) -> Result<DB, DiskError> {
    let database = options::database(buffer_bytes, cache, recycled_logs);

    // The default column is unused, but must be configured too. RocksDB preallocates each log file according to the
    // largest buffer of any column, and the default size would fill a small disk until the space is released.
    let columns = [DEFAULT_COLUMN_FAMILY_NAME, META, rows].map(|name| {
        let mut column = options::column(buffer_bytes, cache);
        if name == rows {
            configure_rows(&mut column);
        }
        ColumnFamilyDescriptor::new(name, column)
    });
    let db = DB::open_cf_descriptors(&database, path, columns)
        .map_err(|error| DiskError::rocks("opening the database", path, &error))?;

    let wanted = format!("{kind}/{FORMAT_VERSION}");
    let meta = column(&db, META, path)?;
    match db
        .get_cf(meta, FORMAT_KEY)
        .map_err(|error| DiskError::rocks("reading the format", path, &error))?
    {
        Some(found) if found == wanted.as_bytes() => {}
        Some(found) => {
            let found = String::from_utf8_lossy(&found).into_owned();
            return Err(DiskError::Format {
                path: path.to_owned(),
                found,
                wanted,
            });
        }
        None => {
            // Only an empty database is new. One with rows has lost its marker.
            let rows = column(&db, rows, path)?;
            let mut rest = db.raw_iterator_cf(rows);
            rest.seek_to_first();
            if rest.valid() {
                return Err(DiskError::damaged(
                    path,
                    "meta/format",
                    "the database has data but no format marker",
                ));
            }
            drop(rest);

            let mut synced = WriteOptions::default();
            synced.set_sync(true);
            db.put_cf_opt(meta, FORMAT_KEY, wanted.as_bytes(), &synced)
                .map_err(|error| DiskError::rocks("writing the format", path, &error))?;
        }
    }
    Ok(db)
}

/// Returns the handle of a column created by [`open`].
pub(crate) fn column<'a>(
    db: &'a DB,
    name: &str,
    path: &Path,
) -> Result<&'a rocksdb::ColumnFamily, DiskError> {
    db.cf_handle(name)
        .ok_or_else(|| DiskError::damaged(path, name, "missing column family"))
}
