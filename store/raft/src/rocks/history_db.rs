//! The lease history database: changes ordered by time and indexed by address and by client.
//!
//! Every key starts with its day, so past days are never rewritten and can be dropped whole. The cost is one seek per
//! day in a lookup.
//!
//! | Key | Value |
//! | --- | --- |
//! | day, 0, id | the change |
//! | day, 1, address, length, id | |
//! | day, 2, DUID length, DUID, id | |
//! | day, 3, alias length, alias, DUID | |
//!
//! An id consists of the millisecond of the day, the log index and the position within the entry. An alias is
//! another identifier of the client, such as its MAC address or port.

use std::path::{Path, PathBuf};

use leasehold_proto::v1::{Change, HistoryMark, OutgoingChanges, Prefix};
use prost::Message;
use rocksdb::{Cache, ColumnFamily, DB, WriteBatch, WriteOptions};

use super::error::DiskError;
use super::format::{self, META};

const CHANGES: &str = "changes";
const MARK_KEY: &[u8] = b"mark";
const OUTGOING_KEY: &[u8] = b"outgoing";
pub const DAY_MS: u64 = 86_400_000;
const DAY_LEN: usize = 4;
const BY_TIME: u8 = 0;

const BUFFER_BYTES: usize = 32 << 20;
const CACHE_BYTES: usize = 16 << 20;

/// The address or the client to look up. It is the part of an index key between day and id.
#[derive(Debug, Clone)]
pub struct Subject(Vec<u8>);

impl Subject {
    /// An address or a delegated prefix.
    #[must_use]
    pub fn prefix(prefix: &Prefix) -> Self {
        Self([&[1], &prefix.address[..], &[u8::try_from(prefix.length_bits).unwrap_or(u8::MAX)]].concat())
    }

    #[must_use]
    pub fn client(duid: &[u8]) -> Self {
        Self([&[2, u8::try_from(duid.len()).unwrap_or(u8::MAX)], duid].concat())
    }
}

/// Ignores case and anything past 255 bytes, so lookups may return extra clients.
fn alias_key(alias: &[u8]) -> Vec<u8> {
    let len = u8::try_from(alias.len()).unwrap_or(u8::MAX);
    [3, len].into_iter().chain(alias.iter().take(len.into()).map(u8::to_ascii_lowercase)).collect()
}

/// The key of a change. `place` is its position within the log entry.
#[must_use]
pub fn change_key(at_unix_ms: u64, index: u64, place: u32) -> Vec<u8> {
    let of_day = u32::try_from(at_unix_ms % DAY_MS).unwrap_or(0);
    let day = day_of(at_unix_ms).to_be_bytes();
    [&day[..], &[BY_TIME], &of_day.to_be_bytes(), &index.to_be_bytes(), &place.to_be_bytes()].concat()
}

fn day_of(unix_ms: u64) -> u32 {
    u32::try_from(unix_ms / DAY_MS).unwrap_or(u32::MAX)
}

pub struct HistoryDb {
    db: DB,
    path: PathBuf,
}

impl HistoryDb {
    /// Opens or creates the database.
    pub fn open(path: &Path) -> Result<Self, DiskError> {
        let db = format::open(
            path,
            "history",
            (CHANGES, |_| ()),
            BUFFER_BYTES,
            &Cache::new_lru_cache(CACHE_BYTES),
            0,
        )?;
        Ok(Self { db, path: path.to_owned() })
    }

    pub fn mark(&self) -> Result<HistoryMark, DiskError> {
        let found = self.db.get_cf(self.column(META)?, MARK_KEY).map_err(|error| self.read_error(&error))?;
        self.decode(&found.unwrap_or_default())
    }

    /// Writes changes and their mark, syncing if there are any changes. Rewriting a change is idempotent. `outgoing`
    /// is a numbered batch of changes to queue for line output.
    pub fn write(
        &self,
        changes: Vec<Change>,
        outgoing: Option<(u64, OutgoingChanges)>,
        mark: &HistoryMark,
        aliases: impl Fn(&Change) -> Vec<Vec<u8>>,
    ) -> Result<(), DiskError> {
        let (meta, column) = (self.column(META)?, self.column(CHANGES)?);
        let mut options = WriteOptions::default();
        options.set_sync(!changes.is_empty());
        let mut writes = WriteBatch::default();
        for change in changes {
            let Some(holder) = &change.holder else { continue };
            let key = change_key(change.at_unix_ms, change.index, change.place);
            let (day, id) = (&key[..DAY_LEN], &key[DAY_LEN + 1..]);
            for alias in aliases(&change) {
                writes.put_cf(column, [day, &alias_key(&alias), &holder.duid].concat(), []);
            }
            for subject in holder.prefix.iter().map(Subject::prefix).chain([Subject::client(&holder.duid)]) {
                writes.put_cf(column, [day, &subject.0, id].concat(), []);
            }
            writes.put_cf(
                column,
                &key,
                Change { at_unix_ms: 0, index: 0, place: 0, ..change }.encode_to_vec(),
            );
        }
        if let Some((number, outgoing)) = outgoing {
            writes.put_cf(meta, [OUTGOING_KEY, &number.to_be_bytes()].concat(), outgoing.encode_to_vec());
        }
        writes.put_cf(meta, MARK_KEY, mark.encode_to_vec());
        self.db.write_opt(writes, &options).map_err(|error| self.write_error(&error))
    }

    pub fn contains(&self, change: &Change) -> Result<bool, DiskError> {
        let key = change_key(change.at_unix_ms, change.index, change.place);
        let found =
            self.db.get_pinned_cf(self.column(CHANGES)?, key).map_err(|error| self.read_error(&error))?;
        Ok(found.is_some())
    }

    /// Visits the changes from key `from` on, oldest first, until `visit` returns false.
    pub fn scan(&self, from: &[u8], mut visit: impl FnMut(Change) -> bool) -> Result<(), DiskError> {
        self.each_day(from, &[BY_TIME], |key, value| Ok(visit(self.change(key, value)?)))
    }

    /// Visits the changes of a subject, oldest first.
    pub fn scan_subject(&self, subject: &Subject, mut visit: impl FnMut(Change)) -> Result<(), DiskError> {
        let column = self.column(CHANGES)?;
        self.each_day(&[], &subject.0, |key, _| {
            let key = [&key[..DAY_LEN], &[BY_TIME], &key[DAY_LEN + subject.0.len()..]].concat();
            // Its day may have been dropped meanwhile.
            if let Some(value) =
                self.db.get_pinned_cf(column, &key).map_err(|error| self.read_error(&error))?
            {
                visit(self.change(&key, &value)?);
            }
            Ok(true)
        })
    }

    /// Visits each day's DUIDs with this alias, from the day of `from_unix_ms` on, until `visit` returns false.
    pub fn scan_alias(
        &self,
        alias: &[u8],
        from_unix_ms: u64,
        mut visit: impl FnMut(&[u8]) -> bool,
    ) -> Result<(), DiskError> {
        let part = alias_key(alias);
        self.each_day(&day_of(from_unix_ms).to_be_bytes(), &part, |key, _| {
            Ok(visit(&key[DAY_LEN + part.len()..]))
        })
    }

    /// Visits the rows from key `from` on whose key continues with `part` after the day.
    fn each_day(
        &self,
        from: &[u8],
        part: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, DiskError>,
    ) -> Result<(), DiskError> {
        let mut rows = self.db.raw_iterator_cf(self.column(CHANGES)?);
        rows.seek(from);
        while let Some((key, value)) = rows.item() {
            let (day, rest) =
                key.split_first_chunk::<DAY_LEN>().ok_or_else(|| self.damaged("truncated key"))?;
            if rest.starts_with(part) {
                if !visit(key, value)? {
                    return Ok(());
                }
                rows.next();
            } else {
                let Some(day) = u32::from_be_bytes(*day).checked_add((rest > part).into()) else { break };
                rows.seek([&day.to_be_bytes(), part].concat());
            }
        }
        rows.status().map_err(|error| self.read_error(&error))
    }

    /// Returns the oldest batch queued for line output with a number of at least `from`.
    pub fn outgoing(&self, from: u64) -> Result<Option<(u64, Vec<Change>)>, DiskError> {
        let mut rows = self.db.raw_iterator_cf(self.column(META)?);
        rows.seek([OUTGOING_KEY, &from.to_be_bytes()].concat());
        rows.status().map_err(|error| self.read_error(&error))?;
        let Some((key, value)) = rows.item() else { return Ok(None) };
        let Some(number) = key.strip_prefix(OUTGOING_KEY).and_then(|n| n.try_into().ok()) else {
            return Ok(None);
        };
        Ok(Some((u64::from_be_bytes(number), self.decode::<OutgoingChanges>(value)?.changes)))
    }

    /// Removes a batch whose lines have been written.
    pub fn remove_outgoing(&self, number: u64) -> Result<(), DiskError> {
        let key = [OUTGOING_KEY, &number.to_be_bytes()].concat();
        self.db.delete_cf(self.column(META)?, key).map_err(|error| self.write_error(&error))
    }

    /// Deletes all days that ended by `unix_ms`.
    pub fn drop_before(&self, unix_ms: u64) -> Result<(), DiskError> {
        let (column, first, end) = (self.column(CHANGES)?, [0; DAY_LEN], day_of(unix_ms).to_be_bytes());
        let mut rows = self.db.raw_iterator_cf(column);
        rows.seek_to_first();
        if rows.key().is_none_or(|key| key >= &end[..]) {
            return Ok(());
        }
        drop(rows);
        self.db.delete_range_cf(column, first, end).map_err(|error| self.write_error(&error))?;
        self.db.compact_range_cf(column, Some(first), Some(end));
        Ok(())
    }

    /// Total size of the database's files.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let files = std::fs::read_dir(&self.path).into_iter().flatten();
        files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum()
    }

    fn change(&self, key: &[u8], value: &[u8]) -> Result<Change, DiskError> {
        let parts = || {
            let (day, rest) = key.split_first_chunk()?;
            let (of_day, rest) = rest.get(1..)?.split_first_chunk()?;
            let (index, place) = rest.split_first_chunk()?;
            let at = u64::from(u32::from_be_bytes(*day)) * DAY_MS + u64::from(u32::from_be_bytes(*of_day));
            Some((at, u64::from_be_bytes(*index), u32::from_be_bytes(place.try_into().ok()?)))
        };
        let (at_unix_ms, index, place) = parts().ok_or_else(|| self.damaged("truncated key"))?;
        Ok(Change { at_unix_ms, index, place, ..self.decode(value)? })
    }

    fn decode<M: Message + Default>(&self, value: &[u8]) -> Result<M, DiskError> {
        M::decode(value).map_err(|error| self.damaged(&error.to_string()))
    }

    fn column(&self, name: &str) -> Result<&ColumnFamily, DiskError> {
        format::column(&self.db, name, &self.path)
    }

    fn damaged(&self, detail: &str) -> DiskError {
        DiskError::damaged(&self.path, CHANGES, detail)
    }

    fn read_error(&self, error: &rocksdb::Error) -> DiskError {
        DiskError::rocks("reading the lease history", &self.path, error)
    }

    fn write_error(&self, error: &rocksdb::Error) -> DiskError {
        DiskError::rocks("writing the lease history", &self.path, error)
    }
}
