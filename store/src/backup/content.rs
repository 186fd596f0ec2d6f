//! Encodes a running node's state, and optionally its lease history, as an export.
//!
//! Rows come from a consistent view of the state database, which always reflects one log entry. The machine is not
//! locked.

use leasehold_proto::v1::ExportHeader;
use leasehold_store_formats::export::{Encoder, header_of};
use leasehold_store_raft::{RaftNode, SideRecord};

use super::BackupError;
use crate::clock;
use crate::history::History;
use crate::replica::Replica;

const CHUNK_BYTES: usize = 256 << 10;

type Sink<'a> = dyn FnMut(&[u8]) -> Result<(), BackupError> + 'a;

/// Passes the file to `sink` in chunks, and returns its header. Blocks on the disk.
pub(crate) fn encode(
    node: &RaftNode<Replica>,
    history: Option<&History>,
    sink: &mut Sink<'_>,
) -> Result<ExportHeader, BackupError> {
    let (header, mut encoder) = encode_state(node, history.is_some(), sink)?;

    if let Some(history) = history {
        history.save();
        for page in history.pages(clock::unix_ms()) {
            encoder.push_page(&page.map_err(BackupError::unreadable)?);
            flush(&mut encoder, CHUNK_BYTES, sink)?;
        }
        encoder.end_section();
    }

    flush(&mut encoder, 0, sink)?;
    Ok(header)
}

fn encode_state(
    node: &RaftNode<Replica>,
    has_history: bool,
    sink: &mut Sink<'_>,
) -> Result<(ExportHeader, Encoder), BackupError> {
    let state = node
        .state_db()
        .map_err(BackupError::unreadable)?
        .ok_or(BackupError::Stopped)?;
    let mut rows = state.rows().map_err(BackupError::unreadable)?;

    let (key, value) = rows
        .read()
        .map_err(BackupError::unreadable)?
        .ok_or(BackupError::NotJoined)?;
    let header = header_of(value).ok_or(BackupError::NotJoined)?;
    let mut encoder = Encoder::new(&header, has_history);
    encoder.push(key.into(), value.into());

    while let Some((key, value)) = rows.read().map_err(BackupError::unreadable)? {
        encoder.push(key.into(), value.into());
        flush(&mut encoder, CHUNK_BYTES, sink)?;
    }

    encoder.end_section();
    Ok((header, encoder))
}

fn flush(encoder: &mut Encoder, len_min: usize, sink: &mut Sink<'_>) -> Result<(), BackupError> {
    let bytes = encoder.take(len_min).unwrap_or_default();

    // A page of history can exceed the message size that gRPC libraries accept by default.
    bytes.chunks(2 * CHUNK_BYTES).try_for_each(sink)
}
