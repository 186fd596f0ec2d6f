//! Streams a running node's state, and optionally its lease history, as an export.
//!
//! Rows come from a consistent view of the state database, which always reflects one log entry. The machine is not
//! locked.

use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::v1;
use leasehold_store_formats::export::{Encoder, header_of};
use leasehold_store_raft::{RaftNode, SideRecord};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{AdminService, errors};
use crate::clock;
use crate::history::History;
use crate::replica::Replica;

/// How long to wait for this node to reach the requested log index.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_IN_FLIGHT: usize = 4;

type Chunk = Result<v1::BackupPiece, Status>;

impl AdminService {
    pub(super) async fn send_backup(
        &self,
        v1::BackupRequest {
            at_least_index,
            history,
        }: v1::BackupRequest,
        by: &str,
    ) -> Result<ReceiverStream<Chunk>, Status> {
        let history = history.then(|| self.history(false)).transpose()?;
        let mut metrics = self.node.metrics();
        let caught_up = metrics.wait_for(|now| now.applied.unwrap_or(0) >= at_least_index);
        if !tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up)
            .await
            .is_ok_and(|result| result.is_ok())
        {
            return Err(Status::unavailable(format!(
                "{} is behind the other store nodes",
                self.name
            )));
        }
        let Ok(permit) = Arc::clone(&self.backups).try_acquire_owned() else {
            return Err(Status::unavailable(format!(
                "{} is busy sending other backups",
                self.name
            )));
        };
        tracing::info!(event = "backup_taken", "backup requested {by}");
        let (chunks, receiver) = mpsc::channel(CHUNKS_IN_FLIGHT);
        let node = self.node.clone();
        tokio::task::spawn_blocking(move || {
            if let Err(status) = send(&node, history.as_deref(), &chunks) {
                // The caller may have disconnected.
                let _ = chunks.blocking_send(Err(status));
            }
            drop(permit);
        });
        Ok(ReceiverStream::new(receiver))
    }
}

fn failed(error: &dyn std::error::Error) -> Status {
    Status::unavailable(error.to_string())
}

fn send(
    node: &RaftNode<Replica>,
    history: Option<&History>,
    chunks: &mpsc::Sender<Chunk>,
) -> Result<(), Status> {
    let mut encoder = send_state(node, history.is_some(), chunks)?;
    if let Some(history) = history {
        history.save();
        for page in history.pages(clock::unix_ms()) {
            encoder.push_page(&page.map_err(|e| failed(&e))?);
            flush(&mut encoder, CHUNK_BYTES, chunks)?;
        }
        encoder.end_section();
    }
    flush(&mut encoder, 0, chunks)
}

fn flush(
    encoder: &mut Encoder,
    len_min: usize,
    chunks: &mpsc::Sender<Chunk>,
) -> Result<(), Status> {
    // A page of history can exceed the message size that gRPC libraries accept by default.
    for bytes in encoder
        .take(len_min)
        .unwrap_or_default()
        .chunks(2 * CHUNK_BYTES)
    {
        chunks
            .blocking_send(Ok(v1::BackupPiece {
                octets: bytes.to_vec(),
            }))
            .map_err(|e| failed(&e))?;
    }
    Ok(())
}

fn send_state(
    node: &RaftNode<Replica>,
    has_history: bool,
    chunks: &mpsc::Sender<Chunk>,
) -> Result<Encoder, Status> {
    let state = node
        .state_db()
        .map_err(|e| failed(&e))?
        .ok_or_else(|| errors::stopped("shutdown requested"))?;
    let mut rows = state.rows().map_err(|e| failed(&e))?;
    let not_joined = || Status::unavailable("this node has not joined a cluster yet");
    let (key, value) = rows
        .read()
        .map_err(|e| failed(&e))?
        .ok_or_else(not_joined)?;
    let mut encoder = Encoder::new(&header_of(value).ok_or_else(not_joined)?, has_history);
    encoder.push(key.into(), value.into());
    while let Some((key, value)) = rows.read().map_err(|e| failed(&e))? {
        encoder.push(key.into(), value.into());
        flush(&mut encoder, CHUNK_BYTES, chunks)?;
    }
    encoder.end_section();
    Ok(encoder)
}
