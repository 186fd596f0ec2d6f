//! The export file format: magic, format number, length-delimited Protobuf messages (a header, then the rows in key
//! order), and a CRC-32 of everything before it.
//!
//! In a backup with lease history, an empty message ends the rows. Pages of history follow the checksum, up to another
//! empty message. Each is followed by a checksum too, so the state and every page can be used without reading the rest.

use leasehold_proto::types::ClusterId;
use std::collections::VecDeque;
use std::io::{self, Read};

use leasehold_proto::v1;
use prost::Message;

pub(super) const MAGIC: &[u8; 8] = b"LHSTORE\n";
/// The format without lease history, which every release reads.
const FORMAT_STATE: u32 = 1;
const FORMAT_HISTORY: u32 = 2;
const EMPTY_MESSAGE: u8 = 0;
const SUM_LEN: usize = 4;
const READ_BYTES: u64 = 64 << 10;
/// Limits the memory that a damaged length can claim.
const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// The contents of an export. One row holds the secret from which clients' Reconfigure keys are derived, so the file
/// is readable only by its owner and `Debug` omits the rows (SEC-07).
#[derive(Clone, PartialEq)]
pub struct Export {
    /// The cluster, and the log index of the state.
    pub header: v1::ExportHeader,
    /// The machine's rows, key and value, in key order.
    pub rows: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Export {
    /// The state as a file without lease history.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut encoder = Encoder::new(&self.header, false);
        for (key, value) in &self.rows {
            encoder.push(key.clone(), value.clone());
        }
        encoder.end_section();
        encoder.bytes
    }
}

impl std::fmt::Debug for Export {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Export({:?}, {} rows)", self.header, self.rows.len())
    }
}

/// Encodes an export incrementally.
pub struct Encoder {
    bytes: Vec<u8>,
    /// Covers everything but the checksums themselves, which would reset it.
    sum: crc32fast::Hasher,
    has_history: bool,
}

impl Encoder {
    pub fn new(header: &v1::ExportHeader, has_history: bool) -> Self {
        let mut encoder = Self {
            bytes: Vec::new(),
            sum: crc32fast::Hasher::new(),
            has_history,
        };

        let format = if has_history {
            FORMAT_HISTORY
        } else {
            FORMAT_STATE
        };
        encoder.append(
            &[
                &MAGIC[..],
                &format.to_be_bytes(),
                &header.encode_length_delimited_to_vec(),
            ]
            .concat(),
        );
        encoder
    }

    /// Adds the next row.
    pub fn push(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.append(&v1::OldRow { key, value }.encode_length_delimited_to_vec());
    }

    /// Adds the next page of history, after the rows have been ended.
    pub fn push_page(&mut self, page: &v1::HistoryPage) {
        if page.encoded_len() > 0 {
            self.append(&page.encode_length_delimited_to_vec());
            self.append_sum();
        }
    }

    /// Ends the rows or the history.
    pub fn end_section(&mut self) {
        if self.has_history {
            self.append(&[EMPTY_MESSAGE]);
        }
        self.append_sum();
    }

    /// Returns the buffered bytes if there are at least `len_min`.
    pub fn take(&mut self, len_min: usize) -> Option<Vec<u8>> {
        (self.bytes.len() >= len_min).then(|| std::mem::take(&mut self.bytes))
    }

    fn append(&mut self, bytes: &[u8]) {
        self.sum.update(bytes);
        self.bytes.extend(bytes);
    }

    fn append_sum(&mut self) {
        self.bytes.extend(self.sum.clone().finalize().to_be_bytes());
    }
}

/// Builds the header from a state's first row, the cluster row. Returns `None` if the cluster is not bootstrapped.
pub fn header_of(first_row: &[u8]) -> Option<v1::ExportHeader> {
    let row = v1::ClusterRow::decode(first_row)
        .ok()
        .filter(|row| !row.cluster.is_empty())?;
    Some(v1::ExportHeader {
        cluster_id: ClusterId(row.cluster_id)
            .or_derived(&row.server_duid_seed, row.incarnation)
            .0,
        cluster: row.cluster,
        incarnation: row.incarnation,
        applied_index: row.applied_index,
        cluster_time_ms: row.time_ms,
        unix_ms: row.unix_ms,
        server_duid_seed: row.server_duid_seed,
    })
}

/// Decodes an export incrementally: first the state, then any history.
pub(super) struct Decoder<R> {
    input: R,
    /// Bytes that have been read ahead, because only the end of the file ends the rows of the first format.
    ahead: VecDeque<u8>,
    sum: crc32fast::Hasher,
    /// Whether pages of history remain to be read.
    pub(super) has_history: bool,
}

fn damaged() -> io::Error {
    io::Error::other("checksum mismatch: the file is damaged or incomplete")
}

fn decode<M: Message + Default>(bytes: &[u8]) -> io::Result<M> {
    M::decode(bytes).map_err(|_| damaged())
}

impl<R: Read> Decoder<R> {
    pub(super) fn new(input: R) -> io::Result<Self> {
        let mut decoder = Self {
            input,
            ahead: VecDeque::new(),
            sum: crc32fast::Hasher::new(),
            has_history: false,
        };
        if !decoder.has(MAGIC.len())? || decoder.array()? != *MAGIC {
            return Err(io::Error::other(
                "not a backup or export: use a file written by `leasehold backup` or `leasehold \
                 store-export`",
            ));
        }

        match u32::from_be_bytes(decoder.array()?) {
            FORMAT_STATE => Ok(decoder),
            FORMAT_HISTORY => Ok(Self {
                has_history: true,
                ..decoder
            }),
            format => Err(io::Error::other(format!(
                "unsupported format version {format}: this release reads versions up to {FORMAT_HISTORY}"
            ))),
        }
    }

    pub(super) fn header(&mut self) -> io::Result<v1::ExportHeader> {
        decode(&self.message()?)
    }

    /// Reads the state. The rows are valid only if this succeeds.
    pub(super) fn state(
        &mut self,
        mut each_row: impl FnMut(v1::OldRow),
    ) -> io::Result<v1::ExportHeader> {
        let header = self.header()?;
        // Without history, the rows continue until only the checksum is left.
        while self.has(SUM_LEN + 1)? {
            let row = self.message()?;
            if row.is_empty() && self.has_history {
                break;
            }
            each_row(decode(&row)?);
        }
        self.verify().map(|()| header)
    }

    pub(super) fn page(&mut self) -> io::Result<Option<v1::HistoryPage>> {
        if !self.has_history {
            return Ok(None);
        }
        let page = self.message()?;
        self.verify()?;

        self.has_history = !page.is_empty();
        self.has_history.then(|| decode(&page)).transpose()
    }

    fn verify(&mut self) -> io::Result<()> {
        // Reading the stored checksum adds it to the running one, which must not cover it.
        let sum = self.sum.clone();
        let stored = u32::from_be_bytes(self.array()?);
        self.sum = sum.clone();

        if sum.finalize() == stored {
            Ok(())
        } else {
            Err(damaged())
        }
    }

    /// Reads a message that is preceded by its length as a varint.
    fn message(&mut self) -> io::Result<Vec<u8>> {
        let mut len = 0;
        for shift in (0..MESSAGE_BYTES_MAX.ilog2()).step_by(7) {
            let [byte] = self.array()?;
            len |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                let mut bytes = vec![0; len];
                return self.fill(&mut bytes).map(|()| bytes);
            }
        }
        Err(damaged())
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.fill(&mut bytes).map(|()| bytes)
    }

    /// Whether at least `len` bytes remain.
    fn has(&mut self, len: usize) -> io::Result<bool> {
        while self.ahead.len() < len
            && io::copy(&mut (&mut self.input).take(READ_BYTES), &mut self.ahead)? > 0
        {}
        Ok(self.ahead.len() >= len)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        if !self.has(bytes.len())? {
            return Err(damaged());
        }
        self.ahead.read_exact(bytes)?;
        self.sum.update(bytes);
        Ok(())
    }
}
