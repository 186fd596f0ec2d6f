//! Finds the prefixes of a table that overlap with another one, where prefixes may lie inside each other.

use crate::words::Prefix;
use std::collections::BTreeMap;

/// How many prefixes of each length a table has.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Lengths(BTreeMap<u8, u64>);

impl Lengths {
    /// Counts a prefix that is new in the table.
    pub fn add(&mut self, prefix: Prefix) {
        *self.0.entry(prefix.len_bits()).or_default() += 1;
    }

    /// Counts a prefix that has left the table.
    pub fn remove(&mut self, prefix: Prefix) {
        if let Some(count) = self.0.remove(&prefix.len_bits()).filter(|count| *count > 1) {
            self.0.insert(prefix.len_bits(), count - 1);
        }
    }

    /// The shorter prefixes around this one that the table may have.
    pub fn around(&self, prefix: Prefix) -> impl Iterator<Item = Prefix> {
        let shorter = self.0.range(..prefix.len_bits());
        shorter.filter_map(move |(len, _)| Prefix::containing(prefix.bits(), u32::from(*len)).ok())
    }
}
