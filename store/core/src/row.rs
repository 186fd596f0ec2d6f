//! Key-value rows, which represent the state machine on disk and in snapshots.

use std::sync::{Arc, LazyLock};

/// A key and value. `Debug` omits the value, which may contain the cluster secret (SEC-07).
#[derive(Clone, PartialEq, Eq)]
pub struct Row {
    /// A family byte followed by an order-preserving key.
    pub key: Vec<u8>,
    /// The encoded row; `None` deletes it.
    pub value: Option<Vec<u8>>,
}

impl std::fmt::Debug for Row {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "Row({:02x?}, {:?} octets)",
            self.key,
            self.value.as_ref().map(Vec::len)
        )
    }
}

/// Rows in insertion order, packed into one buffer to avoid an allocation per row.
#[derive(Clone, Default)]
pub struct Rows {
    bytes: Vec<u8>,
    /// Key and value length of each row.
    lengths: Vec<(usize, Option<usize>)>,
    /// The values that are not in `bytes`, with the positions of their rows.
    deferred: Vec<(usize, Arc<DeferredValue>)>,
}

type DeferredValue = LazyLock<Vec<u8>, Box<dyn FnOnce() -> Vec<u8> + Send>>;

/// The size assumed for a value that has not been encoded yet.
const DEFERRED_LEN: usize = 1 << 20;

impl PartialEq for Rows {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Rows {}

impl Rows {
    /// Reserves capacity for `rows` more rows of about `len` bytes each.
    pub(crate) fn reserve(&mut self, rows: usize, len: usize) {
        self.bytes.reserve(rows * len);
        self.lengths.reserve(rows);
    }

    /// Adds a row by calling `key` and `value` to append to the buffer. A `None` value is a deletion.
    pub(crate) fn write(
        &mut self,
        key: impl FnOnce(&mut Vec<u8>),
        value: Option<impl FnOnce(&mut Vec<u8>)>,
    ) {
        let start = self.bytes.len();
        key(&mut self.bytes);
        let key_end = self.bytes.len();

        let value_len = value.map(|value| {
            value(&mut self.bytes);
            self.bytes.len() - key_end
        });
        self.lengths.push((key_end - start, value_len));
    }

    /// Adds a row whose value is encoded when it is first read, which for a large one should be without the lock.
    pub(crate) fn defer(&mut self, key: &[u8], encode: impl FnOnce() -> Vec<u8> + Send + 'static) {
        let value = DeferredValue::new(Box::new(encode));
        self.deferred.push((self.lengths.len(), Arc::new(value)));
        self.bytes.extend(key);
        self.lengths.push((key.len(), None));
    }

    /// Memory use in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.bytes.capacity()
            + size_of_val(self.lengths.as_slice())
            + self.deferred.len() * DEFERRED_LEN
    }

    /// Iterates over keys and values. A `None` value is a deletion.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let mut rest = self.bytes.as_slice();
        let mut take = move |len: usize| rest.split_off(..len).expect("lengths match the buffer");
        let mut deferred = self.deferred.iter().peekable();

        self.lengths
            .iter()
            .enumerate()
            .map(move |(position, (key, value))| {
                let key = take(*key);
                match deferred.next_if(|(at, _)| *at == position) {
                    Some((_, value)) => (key, Some(value.as_slice())),
                    None => (key, value.map(&mut take)),
                }
            })
    }
}

impl Extend<Row> for Rows {
    fn extend<I: IntoIterator<Item = Row>>(&mut self, rows: I) {
        let append = |part: Vec<u8>| move |bytes: &mut Vec<u8>| bytes.extend(part);
        for row in rows {
            self.write(append(row.key), row.value.map(append));
        }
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
        f.debug_list()
            .entries(
                self.iter()
                    .map(|(key, value)| (key, value.map(<[u8]>::len))),
            )
            .finish()
    }
}

/// An invalid row, which prevents the state machine from loading.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("row {key:02x?}: {detail}")]
pub struct RowError {
    pub key: Vec<u8>,
    pub detail: String,
}
