//! A row of the state machine's copy: the form in which the machine's state is written to disk and sent as a snapshot.

/// One row. Its `Debug` form leaves the value out, because one row holds the cluster's secret (SEC-07).
#[derive(Clone, PartialEq, Eq)]
pub struct Row {
    /// The key: a byte for the family, then a key that preserves order.
    pub key: Vec<u8>,
    /// The encoded row; `None` deletes it.
    pub value: Option<Vec<u8>>,
}

impl std::fmt::Debug for Row {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Row({:02x?}, {:?} octets)", self.key, self.value.as_ref().map(Vec::len))
    }
}

/// Many rows in one buffer, in the order in which they were added. So a row costs no allocation.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Rows {
    octets: Vec<u8>,
    /// Of each row's key and value.
    lengths: Vec<(usize, Option<usize>)>,
}

impl Rows {
    /// Makes room for `rows` more rows of about `len` octets each.
    pub(crate) fn reserve(&mut self, rows: usize, len: usize) {
        self.octets.reserve(rows * len);
        self.lengths.reserve(rows);
    }

    /// Adds a row whose key and value are appended by these functions. Without a value, the row is deleted.
    pub(crate) fn write(&mut self, key: impl FnOnce(&mut Vec<u8>), value: Option<impl FnOnce(&mut Vec<u8>)>) {
        let start = self.octets.len();
        key(&mut self.octets);
        let key_end = self.octets.len();
        let value_len = value.map(|value| {
            value(&mut self.octets);
            self.octets.len() - key_end
        });
        self.lengths.push((key_end - start, value_len));
    }

    /// The octets that the rows take in memory.
    #[must_use]
    pub fn size(&self) -> usize {
        self.octets.capacity() + size_of_val(self.lengths.as_slice())
    }

    /// Keys and values; a key without a value is deleted.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let mut rest = self.octets.as_slice();
        let mut take = move |len: usize| rest.split_off(..len).expect("the lengths are those of the octets");
        self.lengths.iter().map(move |(key, value)| (take(*key), value.map(&mut take)))
    }
}

impl Extend<Row> for Rows {
    fn extend<I: IntoIterator<Item = Row>>(&mut self, rows: I) {
        let append = |part: Vec<u8>| move |octets: &mut Vec<u8>| octets.extend(part);
        rows.into_iter().for_each(|row| self.write(append(row.key), row.value.map(append)));
    }
}

impl From<Vec<Row>> for Rows {
    fn from(rows: Vec<Row>) -> Self {
        let mut all = Self::default();
        all.extend(rows);
        all
    }
}

impl std::fmt::Debug for Rows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter().map(|(key, value)| (key, value.map(<[u8]>::len)))).finish()
    }
}

/// A row that cannot be read, so that no state machine can be made of the rows.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("row {key:02x?}: {detail}")]
pub struct RowError {
    /// The row's key.
    pub key: Vec<u8>,
    /// What is wrong with it.
    pub detail: String,
}
