//! Supports overlap searches in tables of possibly nested prefixes.

use leasehold_proto::types::Prefix;
use std::collections::BTreeMap;

/// How many prefixes of each length a table has.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct PrefixLengths(BTreeMap<u8, u64>);

impl PrefixLengths {
    pub fn add(&mut self, prefix: Prefix) {
        *self.0.entry(prefix.len_bits()).or_default() += 1;
    }

    pub fn remove(&mut self, prefix: Prefix) {
        if let Some(count) = self.0.remove(&prefix.len_bits()).filter(|count| *count > 1) {
            self.0.insert(prefix.len_bits(), count - 1);
        }
    }

    /// The prefixes that enclose `prefix`, one for each shorter length in the table.
    pub fn enclosing(&self, prefix: Prefix) -> impl Iterator<Item = Prefix> {
        let shorter = self.0.range(..prefix.len_bits());
        shorter.filter_map(move |(len, _)| Prefix::containing(prefix.bits(), u32::from(*len)).ok())
    }
}
