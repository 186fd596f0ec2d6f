//! Event and pool watches. Any node serves them from its applied state, so a caller can resume on another node.

use std::collections::BTreeMap;

use leasehold_proto::v1;
use leasehold_proto_grpc::feed::CHUNK_INTERVAL;
use leasehold_store_raft::RaftNode;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{AdminService, errors, pools};
use crate::replica::Replica;
use crate::replica::events::event_info;
use crate::service::streams::{acquire_permit, require_current, require_own_label, send};

/// Maximum number of events per chunk.
const CHUNK_EVENTS: usize = 1000;

pub(super) type Watch<P> = ReceiverStream<Result<P, Status>>;
type ChunkSender<P> = mpsc::Sender<Result<P, Status>>;

impl AdminService {
    pub(super) async fn start_event_watch(
        &self,
        after: Option<v1::EventPosition>,
    ) -> Result<Watch<v1::EventPiece>, Status> {
        require_current(&self.node, false)?;
        let after = {
            let replica = self.replica.lock();
            if let Some(after) = after.filter(|after| after.incarnation > 0) {
                require_own_label(&replica, after.incarnation)?;
            }
            after.map_or(replica.machine.last_event(), |after| after.number)
        };

        let is_ahead = || self.replica.lock().machine.last_event() < after;
        if is_ahead() {
            // Only the leader can distinguish an event that is still being replicated from one that does not exist.
            self.require_leader(errors::no_quorum).await?;
            if is_ahead() {
                return Err(no_event(after));
            }
        }
        self.watch(move |node, chunks| send_events(node, after, chunks))
    }

    pub(super) fn start_pool_watch(
        &self,
        after: Option<v1::Revision>,
    ) -> Result<Watch<v1::PoolPiece>, Status> {
        require_current(&self.node, false)?;

        // A caller that comes from another cluster can continue, because the stream starts with all pools.
        let is_ahead = |after: v1::Revision| {
            let replica = self.replica.lock();
            replica.is_own_label(after.incarnation) && after.index > replica.revision().index
        };
        if after.is_some_and(is_ahead) {
            return Err(Status::unavailable(
                "this node has not reached that revision: try another node, or omit `after`",
            ));
        }
        self.watch(send_pools)
    }

    fn watch<P: Send + 'static, F: Future<Output = Result<(), Status>> + Send + 'static>(
        &self,
        serve: impl FnOnce(RaftNode<Replica>, ChunkSender<P>) -> F,
    ) -> Result<Watch<P>, Status> {
        let permit = acquire_permit(&self.watches)?;

        let (chunks, receiver) = mpsc::channel(2);
        let serving = serve(self.node.clone(), chunks.clone());
        tokio::spawn(async move {
            if let Err(status) = serving.await {
                send(&chunks, Err(status)).await;
            }
            drop(permit);
        });
        Ok(ReceiverStream::new(receiver))
    }
}

fn no_event(number: u64) -> Status {
    Status::out_of_range(format!(
        "there is no event {number}: the cluster may have been restored or replaced"
    ))
}

fn events_after(replica: &Replica, after: u64) -> Result<v1::EventPiece, Status> {
    let next = |number| {
        replica
            .machine
            .events_after(number)
            .next()
            .map_or(0, |(next, _)| next)
    };
    // Fail if the caller's last event is missing from the event log, unless it was the one just before the oldest.
    // Numbers jump at a restore, and those in between belong to the old cluster.
    if after > 0 && next(after - 1) > after && next(0) - 1 != after {
        return Err(match next(0) {
            oldest if oldest < after => no_event(after),
            oldest => Status::out_of_range(format!(
                "the oldest retained event is {oldest}: restart the watch"
            )),
        });
    }

    let events: Vec<_> = replica
        .machine
        .events_after(after)
        .take(CHUNK_EVENTS)
        .map(event_info)
        .collect();
    let number = events.last().map_or(after, |event| event.number);
    let position = Some(v1::EventPosition {
        incarnation: replica.revision().incarnation,
        number,
    });
    Ok(v1::EventPiece {
        events,
        position,
        cluster_time_ms: replica.machine.time().as_millis(),
    })
}

async fn send_events(
    node: RaftNode<Replica>,
    mut after: u64,
    chunks: ChunkSender<v1::EventPiece>,
) -> Result<(), Status> {
    let mut updates = node.replica().lock().recent.updates();
    let mut due = Instant::now();
    loop {
        updates.mark_unchanged();
        let chunk = events_after(&node.replica().lock(), after)?;
        if chunk.events.is_empty() && Instant::now() < due {
            timeout_at(due, updates.changed()).await.ok();
            continue;
        }

        require_current(&node, false)?;
        after = chunk.position.map_or(after, |position| position.number);
        if !send(&chunks, Ok(chunk)).await {
            return Ok(());
        }
        due = Instant::now() + CHUNK_INTERVAL;
    }
}

async fn send_pools(
    node: RaftNode<Replica>,
    chunks: ChunkSender<v1::PoolPiece>,
) -> Result<(), Status> {
    let mut last_sent: Option<BTreeMap<u32, v1::PoolInfo>> = None;
    loop {
        require_current(&node, false)?;
        let (all, revision, time) = {
            let replica = node.replica().lock();
            let _records = replica.keep_records()?;
            (
                pools::committed(&replica),
                replica.revision(),
                replica.machine.time(),
            )
        };

        let is_whole = last_sent.is_none();
        let mut before = last_sent.take().unwrap_or_default();
        let pools = all
            .iter()
            .filter(|pool| before.remove(&pool.id).as_ref() != Some(*pool))
            .cloned()
            .collect();
        let removed = before.into_keys().collect();
        last_sent = Some(all.into_iter().map(|pool| (pool.id, pool)).collect());

        let chunk = v1::PoolPiece {
            revision: Some(revision),
            is_whole,
            pools,
            removed,
            cluster_time_ms: time.as_millis(),
        };
        if !send(&chunks, Ok(chunk)).await {
            return Ok(());
        }
        sleep(CHUNK_INTERVAL).await;
    }
}
