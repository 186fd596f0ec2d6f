//! Rows that wait to be written to the state copy.

use crate::row::Row;

/// Many rows in one buffer, in the order in which they were added. As single allocations that another thread frees
/// later, they would leave the allocator with memory that is in no cache.
#[derive(Default)]
pub(super) struct RowList {
    octets: Vec<u8>,
    /// Of each row's key and value.
    lengths: Vec<(usize, Option<usize>)>,
}

impl RowList {
    pub(super) fn push(&mut self, row: &Row) {
        self.octets.extend(&row.key);
        self.octets.extend(row.value.as_deref().unwrap_or_default());
        self.lengths.push((row.key.len(), row.value.as_ref().map(Vec::len)));
    }

    /// The octets that the rows take in memory.
    pub(super) fn size(&self) -> usize {
        self.octets.len() + size_of_val(self.lengths.as_slice())
    }

    /// Keys and values; a key without a value is deleted.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let mut rest = self.octets.as_slice();
        let mut take = move |len: usize| rest.split_off(..len).expect("the lengths are those of the octets");
        self.lengths.iter().map(move |(key, value)| (take(*key), value.map(&mut take)))
    }
}
