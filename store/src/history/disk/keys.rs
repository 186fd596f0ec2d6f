//! The parts of keys.

use leasehold_proto::v1::Change;

pub(crate) const DAY_MS: u64 = 86_400_000;

/// The kind of a row, which follows the day in its key.
#[derive(Clone, Copy)]
pub(super) enum Table {
    LegacyChanges = 0,
    LegacyAddresses = 1,
    LegacyClients = 2,
    Blocks = 4,
    Index = 5,
}

impl Table {
    pub(super) fn key(self, day: u32, rest: &[u8]) -> Vec<u8> {
        [&day.to_be_bytes()[..], &[self as u8], rest].concat()
    }
}

pub(super) fn day_of(unix_ms: u64) -> u32 {
    u32::try_from(unix_ms / DAY_MS).unwrap_or(u32::MAX)
}

/// Identifies and orders changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChangeId {
    pub(crate) at_unix_ms: u64,
    pub(crate) index: u64,
    /// The position within the log entry.
    pub(crate) place: u32,
}

impl ChangeId {
    pub(crate) fn of(change: &Change) -> Self {
        Self {
            at_unix_ms: change.at_unix_ms,
            index: change.index,
            place: change.place,
        }
    }

    /// Parses a key or a page token.
    pub(crate) fn parse(key: &[u8]) -> Option<Self> {
        let (day, rest) = key.split_first_chunk()?;
        let (of_day, rest) = rest.get(1..)?.split_first_chunk()?;
        let (index, place) = rest.split_first_chunk()?;
        Some(Self {
            at_unix_ms: u64::from(u32::from_be_bytes(*day)) * DAY_MS
                + u64::from(u32::from_be_bytes(*of_day)),
            index: u64::from_be_bytes(*index),
            place: u32::from_be_bytes(place.try_into().ok()?),
        })
    }

    /// The token of the page that starts with this change. Nodes of every release accept it.
    pub(crate) fn page_token(self) -> Vec<u8> {
        self.key(Table::LegacyChanges)
    }

    pub(super) fn key(self, table: Table) -> Vec<u8> {
        let rest = [
            &self.ms_of_day().to_be_bytes()[..],
            &self.index.to_be_bytes(),
            &self.place.to_be_bytes(),
        ];
        table.key(day_of(self.at_unix_ms), &rest.concat())
    }

    pub(super) fn ms_of_day(self) -> u32 {
        u32::try_from(self.at_unix_ms % DAY_MS).unwrap_or(0)
    }
}
