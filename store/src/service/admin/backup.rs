//! Sends the state of this node as an export, while it serves.
//!
//! The rows are read from the state copy as it is at one moment, which is always the state after one log entry. The
//! machine is not locked.

use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::super::export::{Encoder, header_of};
use super::super::replica::Replica;
use super::{AdminService, words};
use crate::raft::RaftNode;

/// How long a node may take to reach the log index that the caller asks for.
const CATCHING_UP: Duration = Duration::from_secs(3);
const PIECE_BYTES: usize = 256 << 10;
const PIECES_UNDER_WAY: usize = 4;

type Piece = Result<v1::BackupPiece, Status>;

impl AdminService {
    pub(super) async fn send_backup(
        &self,
        at_least_index: u64,
        by: &str,
    ) -> Result<ReceiverStream<Piece>, Status> {
        let mut metrics = self.node.metrics();
        let is_there = metrics.wait_for(|now| now.applied.unwrap_or(0) >= at_least_index);
        if !tokio::time::timeout(CATCHING_UP, is_there).await.is_ok_and(|there| there.is_ok()) {
            return Err(Status::unavailable(format!("{} is behind the other store nodes", self.name)));
        }
        let Ok(place) = Arc::clone(&self.backups).try_acquire_owned() else {
            return Err(Status::unavailable(format!("{} is busy sending other backups", self.name)));
        };
        tracing::info!(event = "backup_taken", "backup requested {by}");
        let (pieces, taken) = mpsc::channel(PIECES_UNDER_WAY);
        let node = self.node.clone();
        tokio::task::spawn_blocking(move || {
            if let Err(status) = send(&node, &pieces) {
                // The caller may be gone.
                let _ = pieces.blocking_send(Err(status));
            }
            drop(place);
        });
        Ok(ReceiverStream::new(taken))
    }
}

fn send(node: &RaftNode<Replica>, pieces: &mpsc::Sender<Piece>) -> Result<(), Status> {
    let failed = |error: &dyn std::error::Error| Status::unavailable(error.to_string());
    let state =
        node.state_copy().map_err(|e| failed(&e))?.ok_or_else(|| words::stopped("shutdown requested"))?;
    let mut rows = state.rows().map_err(|e| failed(&e))?.peekable();
    let header = match rows.peek() {
        Some(Ok((_, first))) => header_of(first),
        Some(Err(error)) => return Err(failed(error)),
        None => None,
    };
    let header = header.ok_or_else(|| Status::unavailable("this node has not joined a cluster yet"))?;
    let send = |octets| pieces.blocking_send(Ok(v1::BackupPiece { octets })).map_err(|e| failed(&e));
    let mut encoder = Encoder::new(&header);
    for row in rows {
        let (key, value) = row.map_err(|e| failed(&e))?;
        encoder.push(key.into(), value.into());
        if let Some(piece) = encoder.take(PIECE_BYTES) {
            send(piece)?;
        }
    }
    send(encoder.finish())
}
