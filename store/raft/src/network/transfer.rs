//! Streams snapshots as a header, chunks of rows and an end marker.
//!
//! gRPC flow control and a short queue keep only a few chunks in memory. The receiver refuses a snapshot with a
//! missing, duplicate or corrupt chunk, or with rows out of order.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use leasehold_proto::v1;
use leasehold_proto::v1::raft_snapshot_body::Part;
use prost::Message;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use super::compression::{self, deflate, inflate};
use crate::codec::{self, CodecError};
use crate::replica::LoadError;
use crate::rocks::{DataDir, DiskError, DiskLimits};
use crate::state::snapshot::{Checkpoint, StagingDb};
use crate::stop::Stop;
use crate::types::{SnapshotMeta, Vote};

/// The formats of a chunk's body.
const PLAIN: u32 = 1;
const DEFLATED: u32 = 2;
/// A chunk is complete when it has this many bytes of rows.
const CHUNK_BYTES: usize = 256 << 10;
/// Capacity of the send queue, in chunks.
const CHUNKS_AHEAD: usize = 4;
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// The chunks of a checkpoint, and the result of reading it.
pub(crate) struct Outgoing {
    pub(crate) chunks: mpsc::Receiver<v1::RaftSnapshotChunk>,
    pub(crate) read: oneshot::Receiver<Result<(), DiskError>>,
}

/// Splits a checkpoint into chunks on a blocking thread. `peer_format` is the receiver's newest payload format.
pub(crate) fn send(
    checkpoint: Arc<Checkpoint>,
    call: v1::RaftCall,
    vote: &Vote,
    peer_format: u32,
) -> Outgoing {
    let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD);
    let (done, read) = oneshot::channel();
    let meta = &checkpoint.meta;
    let header = v1::RaftSnapshotHeader {
        call: Some(call),
        ballot: Some(codec::vote_to(vote)),
        last: meta.last_log_id.as_ref().map(codec::log_id_to),
        membership: Some(codec::stored_membership_to(&meta.last_membership)),
    };

    tokio::task::spawn_blocking(move || {
        let mut chunks = ChunkSender {
            sender,
            format: if peer_format >= compression::SINCE_FORMAT {
                DEFLATED
            } else {
                PLAIN
            },
            number: 0,
        };
        // The receiver may have been dropped.
        drop(done.send(send_chunks(&checkpoint, header, &mut chunks)));
    });
    Outgoing { chunks, read }
}

/// Numbers the chunks of one snapshot and adds their checksums.
struct ChunkSender {
    sender: mpsc::Sender<v1::RaftSnapshotChunk>,
    format: u32,
    number: u64,
}

impl ChunkSender {
    /// Sends a chunk. Returns false if the receiver was dropped.
    fn put(&mut self, part: Part) -> bool {
        let mut body = v1::RaftSnapshotBody { part: Some(part) }.encode_to_vec();
        if self.format == DEFLATED {
            body = deflate(&body);
        }

        let chunk = v1::RaftSnapshotChunk {
            format: self.format,
            number: self.number,
            checksum: crc32fast::hash(&body),
            body,
        };
        self.number += 1;
        self.sender.blocking_send(chunk).is_ok()
    }

    fn put_rows(&mut self, rows: Vec<v1::RaftSnapshotRow>) -> bool {
        self.put(Part::Rows(v1::RaftSnapshotRows { rows }))
    }
}

/// Sends a whole checkpoint. It is not an error if the receiver is dropped first.
fn send_chunks(
    checkpoint: &Checkpoint,
    header: v1::RaftSnapshotHeader,
    chunks: &mut ChunkSender,
) -> Result<(), DiskError> {
    if !chunks.put(Part::Header(header)) {
        return Ok(());
    }

    let db = checkpoint.open()?;
    let mut reader = db.rows()?;
    let mut rows = Vec::new();
    let mut bytes = 0_usize;
    let mut count = 0_u64;
    while let Some((key, value)) = reader.read()? {
        bytes = bytes.saturating_add(key.len()).saturating_add(value.len());
        rows.push(v1::RaftSnapshotRow {
            key: key.to_vec(),
            value: value.to_vec(),
        });
        count += 1;

        if bytes >= CHUNK_BYTES {
            bytes = 0;
            if !chunks.put_rows(std::mem::take(&mut rows)) {
                return Ok(());
            }
        }
    }

    if rows.is_empty() || chunks.put_rows(rows) {
        chunks.put(Part::End(v1::RaftSnapshotEnd { rows: count }));
    }
    Ok(())
}

/// A snapshot received completely.
pub(crate) struct Incoming {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    pub(crate) staging: StagingDb,
}

/// Receives a snapshot. `check` authorises the call in its header.
pub(crate) async fn receive<F: Future<Output = Result<(), Status>>>(
    mut chunks: impl Stream<Item = Result<v1::RaftSnapshotChunk, Status>> + Unpin,
    check: impl FnOnce(Option<v1::RaftCall>) -> F,
    dir: &DataDir,
    limits: DiskLimits,
    stop: &Stop,
) -> Result<Incoming, Status> {
    let mut number = 0_u64;
    let Part::Header(header) = next(&mut chunks, &mut number).await? else {
        return Err(bad("missing header"));
    };
    check(header.call).await?;

    let vote = codec::vote_from(header.ballot.as_ref()).map_err(damaged)?;
    let last_membership =
        codec::stored_membership_from(header.membership.as_ref()).map_err(damaged)?;
    let meta = SnapshotMeta {
        last_log_id: header.last.as_ref().map(codec::log_id_from),
        last_membership,
    };

    let path = dir.new_state();
    let mut staging = blocking(stop, move || StagingDb::create(path, &limits)).await?;

    let mut count = 0_u64;
    let mut last_key: Option<Vec<u8>> = None;
    // Reads one chunk per iteration until the stream ends, fails or times out.
    loop {
        match next(&mut chunks, &mut number).await? {
            Part::Header(_) => return Err(bad("duplicate header")),
            Part::Rows(rows) => {
                for row in &rows.rows {
                    if last_key.as_ref().is_some_and(|last| *last >= row.key) {
                        return Err(bad("rows are not in key order"));
                    }
                    last_key.get_or_insert_default().clone_from(&row.key);
                    count += 1;
                }
                staging = blocking(stop, move || staging.add(rows.rows).map(|()| staging)).await?;
            }
            Part::End(end) if end.rows == count => {
                return Ok(Incoming {
                    vote,
                    meta,
                    staging,
                });
            }
            Part::End(end) => {
                return Err(bad(&format!(
                    "received {count} rows, expected {}",
                    end.rows
                )));
            }
        }
    }
}

async fn next(
    chunks: &mut (impl Stream<Item = Result<v1::RaftSnapshotChunk, Status>> + Unpin),
    number: &mut u64,
) -> Result<Part, Status> {
    let chunk = tokio::time::timeout(CHUNK_TIMEOUT, chunks.next())
        .await
        .map_err(|_| Status::deadline_exceeded("no snapshot data received for 30 seconds"))?
        .ok_or_else(|| bad("unexpected end of stream"))??;

    if !matches!(chunk.format, PLAIN | DEFLATED) {
        return Err(bad(&format!(
            "unsupported chunk format {}, expected {PLAIN} or {DEFLATED}",
            chunk.format
        )));
    }
    if chunk.number != *number {
        return Err(bad(&format!(
            "received chunk {}, expected {number}",
            chunk.number
        )));
    }
    let computed = crc32fast::hash(&chunk.body);
    if chunk.checksum != computed {
        return Err(damaged(CodecError::Checksum {
            found: chunk.checksum,
            computed,
        }));
    }

    *number += 1;
    let body = match chunk.format {
        DEFLATED => inflate(&chunk.body)?,
        _ => chunk.body,
    };
    let body =
        v1::RaftSnapshotBody::decode(body.as_slice()).map_err(|error| damaged(error.into()))?;
    body.part.ok_or_else(|| bad("empty chunk"))
}

fn bad(detail: &str) -> Status {
    Status::invalid_argument(format!("snapshot rejected: {detail}"))
}

fn damaged(error: CodecError) -> Status {
    Status::data_loss(format!("snapshot rejected: invalid chunk: {error}"))
}

/// Runs disk work on a blocking thread. A full disk or an unreadable state stops the node. Otherwise it would appear
/// healthy while the leader resends the snapshot forever.
pub(crate) async fn blocking<T: Send + 'static, E: Into<LoadError> + Send + 'static>(
    stop: &Stop,
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, Status> {
    match tokio::task::spawn_blocking(work).await {
        Ok(Ok(done)) => Ok(done),
        Ok(Err(error)) => match error.into() {
            LoadError::Disk(error) if error.is_full() => {
                stop.trigger(error.to_string());
                Err(Status::resource_exhausted(error.to_string()))
            }
            LoadError::Restore(error) => {
                let reason = format!(
                    "cannot read the leader's snapshot: {error}. Install the same release as on the other \
                     nodes"
                );
                stop.trigger(reason.clone());
                Err(Status::internal(reason))
            }
            LoadError::Disk(error) => Err(Status::internal(error.to_string())),
        },
        Err(error) => Err(Status::internal(error.to_string())),
    }
}
