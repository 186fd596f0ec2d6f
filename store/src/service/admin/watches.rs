//! Watches of events and of pools. Any node serves them from what it has applied, which is the same on all nodes. So a
//! caller can go on at another node.

use super::super::journal::event_info;
use super::super::news::{need_current, place_among, send};
use super::super::replica::{Replica, lock};
use super::{AdminService, pools, words};
use crate::raft::RaftNode;
use leasehold_proto::feed::PIECE_EACH;
use leasehold_proto::v1;
use std::collections::BTreeMap;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// The most events in one piece.
const PIECE_EVENTS: usize = 1000;

pub(super) type Watch<P> = ReceiverStream<Result<P, Status>>;
type Pieces<P> = mpsc::Sender<Result<P, Status>>;

impl AdminService {
    pub(super) async fn watch_of_events(
        &self,
        after: Option<v1::EventPosition>,
    ) -> Result<Watch<v1::EventPiece>, Status> {
        need_current(&self.node, false)?;
        let after = {
            let replica = lock(&self.replica);
            let now = v1::EventPosition {
                incarnation: replica.revision().incarnation,
                number: replica.machine.last_event(),
            };
            match after {
                None => now,
                Some(v1::EventPosition { incarnation: 0, number }) => v1::EventPosition { number, ..now },
                Some(after) => after,
            }
        };
        let is_ahead = || lock(&self.replica).machine.last_event() < after.number;
        if is_ahead() {
            // Only the leader can tell an event that is on its way from one that never was.
            self.lead(words::no_quorum).await?;
            if is_ahead() {
                return Err(Status::out_of_range(format!(
                    "there is no event {}: the numbering may have restarted after a restore",
                    after.number
                )));
            }
        }
        self.watch(move |node, pieces| send_events(node, after, pieces))
    }

    pub(super) fn watch_of_pools(&self, after: Option<v1::Revision>) -> Result<Watch<v1::PoolPiece>, Status> {
        need_current(&self.node, false)?;
        let now = lock(&self.replica).revision();
        if after.is_some_and(|after| (after.incarnation, after.index) > (now.incarnation, now.index)) {
            return Err(Status::unavailable(
                "this node has not reached that revision: try another node, or omit `after`",
            ));
        }
        self.watch(send_pools)
    }

    fn watch<P: Send + 'static, F: Future<Output = Result<(), Status>> + Send + 'static>(
        &self,
        serve: impl FnOnce(RaftNode<Replica>, Pieces<P>) -> F,
    ) -> Result<Watch<P>, Status> {
        let (place, (pieces, read)) = (place_among(&self.watches)?, mpsc::channel(2));
        let serving = serve(self.node.clone(), pieces.clone());
        tokio::spawn(async move {
            if let Err(status) = serving.await {
                send(&pieces, Err(status)).await;
            }
            drop(place);
        });
        Ok(ReceiverStream::new(read))
    }
}

fn events_after(replica: &Replica, after: v1::EventPosition) -> Result<v1::EventPiece, Status> {
    if after.incarnation != replica.revision().incarnation {
        return Err(Status::out_of_range("the cluster has been restored: restart the watch"));
    }
    let events: Vec<_> =
        replica.machine.events_after(after.number).take(PIECE_EVENTS).map(event_info).collect();
    if let Some(first) = events.first().filter(|first| after.number > 0 && first.number - 1 > after.number) {
        return Err(Status::out_of_range(format!(
            "the oldest retained event is {}: restart the watch",
            first.number
        )));
    }
    let number = events.last().map_or(after.number, |event| event.number);
    let position = Some(v1::EventPosition { number, ..after });
    Ok(v1::EventPiece { events, position, cluster_time_ms: replica.machine.time().as_millis() })
}

async fn send_events(
    node: RaftNode<Replica>,
    mut after: v1::EventPosition,
    pieces: Pieces<v1::EventPiece>,
) -> Result<(), Status> {
    let mut news = lock(node.holder()).recent.news();
    let mut due = Instant::now();
    loop {
        news.mark_unchanged();
        let piece = events_after(&lock(node.holder()), after)?;
        if piece.events.is_empty() && Instant::now() < due {
            timeout_at(due, news.changed()).await.ok();
            continue;
        }
        need_current(&node, false)?;
        after = piece.position.unwrap_or(after);
        if !send(&pieces, Ok(piece)).await {
            return Ok(());
        }
        due = Instant::now() + PIECE_EACH;
    }
}

async fn send_pools(node: RaftNode<Replica>, pieces: Pieces<v1::PoolPiece>) -> Result<(), Status> {
    let mut told: Option<BTreeMap<u32, v1::PoolInfo>> = None;
    loop {
        need_current(&node, false)?;
        let (all, revision, time) = {
            let replica = lock(node.holder());
            (pools::committed(&replica), replica.revision(), replica.machine.time())
        };
        let is_whole = told.is_none();
        let mut before = told.take().unwrap_or_default();
        let pools =
            all.iter().filter(|pool| before.remove(&pool.id).as_ref() != Some(*pool)).cloned().collect();
        let removed = before.into_keys().collect();
        told = Some(all.into_iter().map(|pool| (pool.id, pool)).collect());
        let piece = v1::PoolPiece {
            revision: Some(revision),
            is_whole,
            pools,
            removed,
            cluster_time_ms: time.as_millis(),
        };
        if !send(&pieces, Ok(piece)).await {
            return Ok(());
        }
        sleep(PIECE_EACH).await;
    }
}
