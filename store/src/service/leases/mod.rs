//! The gRPC service `Leases`: the held leases at one revision, and their changes from a revision on.
//!
//! Any node answers, from what it has applied. The same entry makes the same changes on every node, so a watch can go on
//! at another node without a gap or a double.

mod index;
mod recent;
mod selection;

pub(super) use recent::{Moment, Recent};

use super::news::{need_news, place_among, send};
use super::replica::{Replica, lock};
use crate::raft::RaftNode;
use index::Index;
use leasehold_proto::feed::PIECE_EACH;
use leasehold_proto::identity::{Role, require_role};
use leasehold_proto::lease::Lease;
use leasehold_proto::v1::leases_server::Leases;
use leasehold_proto::v1::watch_leases_request::From;
use leasehold_proto::v1::{self, LeasePiece};
use leasehold_store_core::machine::HeldChange;
use selection::{Selection, piece, sent};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// The most queries, and the most watches, that a node serves at once. A query holds eight octets for each lease.
const QUERIES_MAX: usize = 256;
const WATCHES_MAX: usize = 4096;
/// A piece of a query ends with the first client that brings it to this many leases.
const PIECE_LEASES: usize = 512;
/// The most entries that a watch takes while it holds the lock once.
const ENTRIES_AT_ONCE: usize = 64;
const FOLLOW_EACH: Duration = Duration::from_secs(1);

type Pieces = mpsc::Sender<Result<LeasePiece, Status>>;

#[derive(Clone)]
pub(super) struct LeasesService {
    node: RaftNode<Replica>,
    index: Arc<Mutex<Index>>,
    queries: Arc<Semaphore>,
    watches: Arc<Semaphore>,
}

impl LeasesService {
    pub(super) fn new(node: RaftNode<Replica>) -> Self {
        let [queries, watches] = [QUERIES_MAX, WATCHES_MAX].map(|places| Arc::new(Semaphore::new(places)));
        Self { node, index: Arc::default(), queries, watches }
    }

    /// Keeps the index near the log once it is built, so that it need not be built again.
    pub(super) async fn follow(self) {
        loop {
            sleep(FOLLOW_EACH).await;
            if self.index.try_lock().is_ok_and(|index| index.is_built()) {
                self.with_index(|_| ()).await.ok();
            }
        }
    }

    async fn with_index<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Index) -> T + Send + 'static,
    ) -> Result<(Moment, T), Status> {
        let (index, replica) = (Arc::clone(&self.index), Arc::clone(self.node.holder()));
        let work = move || {
            let mut index = index.lock().unwrap_or_else(PoisonError::into_inner);
            (index.catch_up(&replica), read(&index))
        };
        spawn_blocking(work).await.map_err(|error| Status::internal(error.to_string()))
    }

    async fn answer(&self, selection: Selection, pieces: &Pieces) -> Result<(), Status> {
        let find = move |index: &Index| {
            let mut leases = index.find(&selection);
            leases.sort_unstable_by(|one, other| {
                (&one.binding, one.prefix).cmp(&(&other.binding, other.prefix))
            });
            leases
        };
        let (at, leases) = self.with_index(find).await?;
        let network = lock(self.node.holder()).machine.network().cloned();
        let mut next = Vec::new();
        for client in leases.chunk_by(|one, other| {
            (one.binding.link, &one.binding.duid) == (other.binding.link, &other.binding.duid)
        }) {
            if next.len() >= PIECE_LEASES
                && !send(pieces, Ok(piece(at, std::mem::take(&mut next), true))).await
            {
                return Err(Status::deadline_exceeded("the client did not read the response"));
            }
            next.extend(client.iter().map(|lease| sent(lease, false, network.as_deref(), at.time)));
        }
        send(pieces, Ok(piece(at, next, true)))
            .await
            .then_some(())
            .ok_or_else(|| Status::deadline_exceeded("the client did not read the response"))
    }

    async fn stream(&self, selection: &Selection, from: Option<From>, pieces: &Pieces) -> Result<(), Status> {
        let forgotten = || Status::out_of_range("changes since that revision are no longer retained");
        let (mut news, incarnation, mut index, since_ms) = {
            let recent = &lock(self.node.holder()).recent;
            let latest = recent.latest();
            match from {
                None => (recent.news(), latest.incarnation, latest.index, 0),
                Some(From::After(after)) => (recent.news(), after.incarnation, after.index, 0),
                Some(From::SinceUnixMs(since)) => (
                    recent.news(),
                    latest.incarnation,
                    recent.index_before(since).ok_or_else(forgotten)?,
                    since,
                ),
            }
        };
        // A revision that the log has never had is of a cluster that was founded before this one.
        let is_ahead = || lock(self.node.holder()).recent.latest().index < index;
        if is_ahead()
            && matches!(timeout(PIECE_EACH, self.node.linearizable()).await, Ok(Ok(_)))
            && is_ahead()
        {
            return Err(Status::out_of_range(
                "there is no such revision: the cluster may have been restored",
            ));
        }
        let (mut told_secs, mut told_at) = (None, Instant::now());
        loop {
            news.mark_unchanged();
            let (entries, latest, network) = {
                let replica = lock(self.node.holder());
                let entries = replica.recent.after(incarnation, index).ok_or_else(forgotten)?;
                let entries: Vec<_> = entries.take(ENTRIES_AT_ONCE).cloned().collect();
                (entries, replica.recent.latest(), replica.machine.network().cloned())
            };
            let is_drained = entries.len() < ENTRIES_AT_ONCE;
            let mut next = Vec::new();
            for entry in entries.iter().filter(|entry| entry.at.unix_ms >= since_ms) {
                let told = entry.changes.iter().flat_map(|change| changes_of(change, selection));
                let leases: Vec<_> = told
                    .map(|(lease, ended)| sent(lease, ended, network.as_deref(), entry.at.time))
                    .collect();
                next.extend((!leases.is_empty()).then(|| piece(entry.at, leases, entry.at == latest)));
            }
            let reached = entries.last().filter(|_| !is_drained).map_or(latest, |entry| entry.at);
            // A node that is behind the caller stays silent, and is left.
            let is_due = told_secs != Some(reached.unix_ms / 1000) || told_at.elapsed() >= PIECE_EACH;
            if is_due && reached.index >= index {
                need_news(&self.node, false)?;
                next.push(piece(reached, Vec::new(), is_drained));
                (told_secs, told_at) = (Some(reached.unix_ms / 1000), Instant::now());
            }
            index = index.max(reached.index);
            for piece in next {
                if !send(pieces, Ok(piece)).await {
                    return Ok(());
                }
            }
            if pieces.is_closed() {
                return Ok(());
            }
            if is_drained {
                let due = if reached.index < index { Instant::now() } else { told_at } + PIECE_EACH;
                timeout_at(due, news.changed()).await.ok();
            }
        }
    }
}

/// The leases that a watch is told of a change, and whether each has ended. One that leaves the selection ends for it.
fn changes_of<'c>(
    change: &'c HeldChange,
    selection: &Selection,
) -> impl Iterator<Item = (&'c Lease, bool)> + use<'c> {
    let [old, new] =
        [&change.old, &change.new].map(|lease| lease.as_deref().filter(|lease| selection.has(lease)));
    let ended = old.filter(|old| new.is_none_or(|new| new.binding != old.binding));
    ended.map(|lease| (lease, true)).into_iter().chain(new.map(|lease| (lease, false)))
}

const READERS: [Role; 4] = [Role::Admin, Role::Operator, Role::Viewer, Role::Frontend];

#[tonic::async_trait]
impl Leases for LeasesService {
    type QueryStream = ReceiverStream<Result<LeasePiece, Status>>;
    type WatchStream = Self::QueryStream;

    async fn query(
        &self,
        request: Request<v1::QueryLeasesRequest>,
    ) -> Result<Response<Self::QueryStream>, Status> {
        require_role(&request, &READERS)?;
        let request = request.into_inner();
        need_news(&self.node, request.stale)?;
        let selection = Selection::read(request.selection, &lock(self.node.holder()).machine)?;
        let (place, service, (pieces, read)) = (place_among(&self.queries)?, self.clone(), mpsc::channel(2));
        tokio::spawn(async move {
            let answered = service.answer(selection, &pieces).await;
            drop(place);
            // Without the status, the caller would take a part for the whole.
            if let Err(status) = answered {
                pieces.send(Err(status)).await.ok();
            }
        });
        Ok(Response::new(ReceiverStream::new(read)))
    }

    async fn watch(
        &self,
        request: Request<v1::WatchLeasesRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        require_role(&request, &READERS)?;
        let request = request.into_inner();
        need_news(&self.node, false)?;
        let selection = Selection::read(request.selection, &lock(self.node.holder()).machine)?;
        let (place, service, (pieces, read)) = (place_among(&self.watches)?, self.clone(), mpsc::channel(2));
        tokio::spawn(async move {
            if let Err(status) = service.stream(&selection, request.from, &pieces).await {
                send(&pieces, Err(status)).await;
            }
            drop(place);
        });
        Ok(Response::new(ReceiverStream::new(read)))
    }
}
