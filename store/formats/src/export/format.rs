//! The export file format: magic, format number, length-delimited Protobuf messages (a header, then the rows in key
//! order), and a CRC-32 of everything before it.

use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;
use prost::Message;

pub(super) const MAGIC: &[u8; 8] = b"LHSTORE\n";
/// The version of the file's format.
const FORMAT: u32 = 1;

/// The contents of an export. One row holds the secret from which clients' Reconfigure keys are derived, so the file
/// is readable only by its owner and `Debug` omits the rows (SEC-07).
#[derive(Clone, PartialEq)]
pub struct Export {
    /// The cluster, and the log index of the state.
    pub header: v1::ExportHeader,
    /// The machine's rows, key and value, in key order.
    pub rows: Vec<(Vec<u8>, Vec<u8>)>,
}

impl std::fmt::Debug for Export {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Export({:?}, {} rows)", self.header, self.rows.len())
    }
}

/// Encodes an export incrementally.
pub struct Encoder {
    bytes: Vec<u8>,
    /// Checksum of the chunks returned so far.
    sum: crc32fast::Hasher,
}

impl Encoder {
    pub fn new(header: &v1::ExportHeader) -> Self {
        let bytes = [&MAGIC[..], &FORMAT.to_be_bytes(), &header.encode_length_delimited_to_vec()].concat();
        Self { bytes, sum: crc32fast::Hasher::new() }
    }

    /// Adds the next row.
    pub fn push(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.bytes.extend(v1::OldRow { key, value }.encode_length_delimited_to_vec());
    }

    /// Returns the buffered bytes if there are at least `len_min`.
    pub fn take(&mut self, len_min: usize) -> Option<Vec<u8>> {
        (self.bytes.len() >= len_min).then(|| {
            self.sum.update(&self.bytes);
            std::mem::take(&mut self.bytes)
        })
    }

    /// Returns the last chunk, including the checksum.
    pub fn finish(mut self) -> Vec<u8> {
        self.sum.update(&self.bytes);
        self.bytes.extend(self.sum.finalize().to_be_bytes());
        self.bytes
    }
}

/// Builds the header from a state's first row, the cluster row. Returns `None` if the cluster is not bootstrapped.
pub fn header_of(first_row: &[u8]) -> Option<v1::ExportHeader> {
    let row = v1::ClusterRow::decode(first_row).ok().filter(|row| !row.cluster.is_empty())?;
    Some(v1::ExportHeader {
        cluster_id: ClusterId(row.cluster_id).or_derived(&row.server_duid_seed, row.incarnation).0,
        cluster: row.cluster,
        incarnation: row.incarnation,
        applied_index: row.applied_index,
        cluster_time_ms: row.time_ms,
        server_duid_seed: row.server_duid_seed,
    })
}

pub(super) fn parse(bytes: &[u8]) -> Result<Export, String> {
    let rest = bytes.strip_prefix(MAGIC).ok_or(
        "not a backup or export: use a file written by `leasehold admin backup` or `leasehold \
         store-export`",
    )?;
    let (format, _) = rest.split_first_chunk::<4>().ok_or("the file is truncated")?;
    let format = u32::from_be_bytes(*format);
    if format != FORMAT {
        return Err(format!("unsupported format version {format}: this release reads version {FORMAT}"));
    }
    let (content, sum) = bytes.split_last_chunk::<4>().ok_or("the file is truncated")?;
    if crc32fast::hash(content) != u32::from_be_bytes(*sum) {
        return Err("checksum mismatch: the file is damaged or incomplete".to_owned());
    }
    let mut rest = content.get(MAGIC.len() + 4..).ok_or("the file is truncated")?;
    let header = v1::ExportHeader::decode_length_delimited(&mut rest).map_err(|e| e.to_string())?;
    let mut rows = Vec::new();
    while !rest.is_empty() {
        let row = v1::OldRow::decode_length_delimited(&mut rest).map_err(|e| e.to_string())?;
        rows.push((row.key, row.value));
    }
    Ok(Export { header, rows })
}
