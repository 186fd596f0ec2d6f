//! The records of unserved clients, within a fixed amount of memory.
//!
//! Each link has a share. A full table drops the oldest record of the largest share, so a flood displaces only itself.

use hashbrown::HashMap;
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

const BYTES_MAX: usize = 16 << 20;
/// An estimate of what the indexes and the allocator add to each record.
const OVERHEAD_BYTES: usize = 256;

/// A record's share and serial number.
pub(super) type Position = (u64, u64);

#[derive(Debug)]
pub(super) struct Record {
    pub(super) client: v1::UnservedClient,
    pub(super) share: u64,
    pub(super) first_asked: LocalTime,
    pub(super) last_asked: LocalTime,
    /// When the reason was last set.
    pub(super) written: LocalTime,
}

#[derive(Debug)]
struct Entry {
    record: Record,
    position: Position,
    bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    entries: HashMap<u64, Box<Entry>>,
    keys: BTreeMap<Position, u64>,
    bytes_by_share: BTreeMap<u64, usize>,
    shares_by_bytes: BTreeSet<(usize, u64)>,
    bytes: usize,
    last_serial: u64,
}

impl Table {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn get(&self, key: u64) -> Option<&Record> {
        Some(&self.entries.get(&key)?.record)
    }

    pub(super) fn get_mut(&mut self, key: u64) -> Option<&mut Record> {
        Some(&mut self.entries.get_mut(&key)?.record)
    }

    /// The positions and keys after this position. The default position precedes all.
    pub(super) fn after(&self, position: Position) -> impl Iterator<Item = (&Position, &u64)> {
        self.keys
            .range((Bound::Excluded(position), Bound::Unbounded))
    }

    pub(super) fn insert(&mut self, key: u64, record: Record) {
        self.remove(key);

        self.last_serial += 1;
        let position = (record.share, self.last_serial);
        let bytes = size_of::<Entry>() + OVERHEAD_BYTES + record.client.encoded_len();
        self.resize_share(record.share, |size| size + bytes);
        self.keys.insert(position, key);
        self.entries.insert(
            key,
            Box::new(Entry {
                record,
                position,
                bytes,
            }),
        );

        while self.bytes > BYTES_MAX
            && let Some(oldest) = self.oldest_of_largest_share()
        {
            self.remove(oldest);
        }
    }

    pub(super) fn remove(&mut self, key: u64) -> Option<Record> {
        let entry = self.entries.remove(&key)?;
        self.keys.remove(&entry.position);
        self.resize_share(entry.position.0, |size| size - entry.bytes);
        Some(entry.record)
    }

    fn oldest_of_largest_share(&self) -> Option<u64> {
        let (_, share) = self.shares_by_bytes.last()?;
        let (_, key) = self.after((*share, 0)).next()?;
        Some(*key)
    }

    fn resize_share(&mut self, share: u64, resize: impl FnOnce(usize) -> usize) {
        let old = self.bytes_by_share.remove(&share).unwrap_or(0);
        self.shares_by_bytes.remove(&(old, share));

        let new = resize(old);
        self.bytes = self.bytes - old + new;
        if new > 0 {
            self.bytes_by_share.insert(share, new);
            self.shares_by_bytes.insert((new, share));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(share: u64) -> Record {
        Record {
            client: v1::UnservedClient::default(),
            share,
            first_asked: LocalTime::ZERO,
            last_asked: LocalTime::ZERO,
            written: LocalTime::ZERO,
        }
    }

    #[test]
    fn a_flood_displaces_only_the_oldest_records_of_its_own_link() {
        let is_quiet = |key: &u64| !(1000..49_000).contains(key);
        let mut table = Table::default();
        for key in 0..50_000 {
            table.insert(key, record(if is_quiet(&key) { key % 2 * 2 } else { 1 }));
            assert!(table.bytes <= BYTES_MAX);
        }

        assert!(
            (0..50_000)
                .filter(is_quiet)
                .all(|key| table.get(key).is_some())
        );
        assert!(table.get(1000).is_none() && table.get(48_999).is_some());

        for key in 0..50_000 {
            table.remove(key);
        }
        assert_eq!(table.bytes, 0);
        assert!(table.keys.is_empty() && table.shares_by_bytes.is_empty());
    }
}
