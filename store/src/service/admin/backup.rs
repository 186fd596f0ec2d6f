//! Streams a running node's state, and optionally its lease history, as an export.

use std::sync::Arc;

use leasehold_proto::v1;
use leasehold_store_raft::RaftNode;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{AdminService, errors};
use crate::backup::{BackupError, encode};
use crate::history::History;
use crate::replica::Replica;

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
        // If this node has no history, the client tries any others.
        let has_others = !self.node.others().is_empty();
        let history = history.then(|| self.history(has_others)).transpose()?;

        self.catch_up(at_least_index).await?;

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

fn send(
    node: &RaftNode<Replica>,
    history: Option<&History>,
    chunks: &mpsc::Sender<Chunk>,
) -> Result<(), Status> {
    let sent = encode(node, history, &mut |bytes| {
        let piece = v1::BackupPiece {
            octets: bytes.to_vec(),
        };
        chunks
            .blocking_send(Ok(piece))
            .map_err(|_| BackupError::Stopped)
    });

    sent.map(drop).map_err(|error| match error {
        BackupError::Stopped => errors::stopped("shutdown requested"),
        error => Status::unavailable(error.to_string()),
    })
}
