//! The `Leases` gRPC service: queries the held leases at one revision, and watches their changes from a revision on.
//!
//! Any node serves it from its applied state. An entry makes the same changes on every node, so a watch can resume on
//! another node without gaps or duplicates.

mod index;
mod selection;

use std::sync::Arc;
use std::time::Duration;

use leasehold_model::network::Network;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1::watch_leases_request::From;
use leasehold_proto::v1::{self, LeasePiece};
use leasehold_proto_grpc::feed::CHUNK_INTERVAL;
use leasehold_proto_grpc::identity::{Role, require_role};
use leasehold_proto_grpc::services::leases_server::Leases;
use leasehold_proto_grpc::timer::next_tick;
use leasehold_store_core::machine::HeldChange;
use leasehold_store_formats::wall_clock::WallClock;
use leasehold_store_raft::RaftNode;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::admin::view;
use super::streams::{acquire_permit, catch_up, require_current_leases, require_own_label, send};
use crate::clock;
use crate::replica::Replica;
use crate::replica::recent::EntryStamp;
use index::{Change, Index, client_of};
use selection::{Selection, chunk, no_link, to_wire};

/// Limits on concurrent queries and watches. A query holds 16 bytes per lease.
const QUERIES_MAX: usize = 256;
const WATCHES_MAX: usize = 4096;
/// A query chunk ends at the first client boundary after this many leases.
const CHUNK_LEASES: usize = 512;
/// Maximum number of entries that a watch reads per lock acquisition.
const ENTRY_BATCH: usize = 64;
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);

type ChunkSender = mpsc::Sender<Result<LeasePiece, Status>>;

/// The parts of a watch request other than its selection.
struct WatchOptions {
    from: Option<From>,
    whole_clients: bool,
    with_info: bool,
}

#[derive(Clone)]
pub(crate) struct LeasesService {
    node: RaftNode<Replica>,
    index: Arc<Mutex<Index>>,
    queries: Arc<Semaphore>,
    watches: Arc<Semaphore>,
}

impl LeasesService {
    pub(crate) fn new(node: RaftNode<Replica>) -> Self {
        Self {
            node,
            index: Arc::default(),
            queries: Arc::new(Semaphore::new(QUERIES_MAX)),
            watches: Arc::new(Semaphore::new(WATCHES_MAX)),
        }
    }

    /// Keeps the index current once it is built, to avoid rebuilding it.
    pub(crate) async fn follow(self) {
        loop {
            next_tick(FOLLOW_INTERVAL).await;
            if self.index.try_lock().is_some_and(|index| index.is_built()) {
                self.with_index(|_| ()).await.ok();
            }
        }
    }

    async fn with_index<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Index) -> T + Send + 'static,
    ) -> Result<(EntryStamp, T), Status> {
        let index = Arc::clone(&self.index);
        let replica = Arc::clone(self.node.replica());
        let records = replica.lock().keep_records()?;
        let work = move || {
            let _records = records;
            let mut index = index.lock();
            (index.catch_up(&replica), read(&index))
        };
        spawn_blocking(work)
            .await
            .map_err(|error| Status::internal(error.to_string()))
    }

    /// A lease as the lists show it. If it has ended, `lease` is its last active record.
    fn info(&self, lease: &Lease, has_ended: bool, now: ClusterTime) -> Box<v1::LeaseInfo> {
        let replica = self.node.replica().lock();
        if !has_ended {
            return Box::new(view::lease(&replica, lease));
        }

        let state = match replica.machine.lease(lease.prefix) {
            Some(new) if new.state == LeaseState::Abandoned && new.binding == lease.binding => {
                new.state
            }
            _ if lease.valid_until <= now => LeaseState::Expired,
            _ => LeaseState::Released,
        };
        Box::new(view::ended_lease(&replica, lease, state, now))
    }

    async fn run_query(
        &self,
        selection: Selection,
        with_info: bool,
        chunks: &ChunkSender,
    ) -> Result<(), Status> {
        let find = move |index: &Index| {
            let selection = index.resolve_links(selection);
            if let (Some(address), Some(links)) = (selection.relayed_under, &selection.links)
                && links.is_empty()
            {
                return Err(no_link(address));
            }
            let mut leases = index.find(&selection);
            leases.sort_by_cached_key(|lease| (lease.unpack().binding.clone(), lease.prefix()));
            Ok(leases)
        };
        let is_incomplete = self.node.replica().lock().machine.may_lack_leases();
        let (at, leases) = self.with_index(find).await?;

        let (network, wall_clock, age) = {
            let replica = self.node.replica().lock();
            let wall_clock = replica.wall_clock.clone();
            let age = replica.recent.age_of(at, &wall_clock, clock::unix_ms());
            (replica.machine.network().cloned(), wall_clock, age)
        };
        let chunk_of = |leases| LeasePiece {
            is_incomplete,
            age_ms: u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
            ..chunk(at, leases, true)
        };

        let mut next = Vec::new();
        let mut previous = None::<Arc<_>>;
        for lease in leases? {
            let lease = lease.unpack();
            if next.len() >= CHUNK_LEASES
                && previous.as_deref().map(client_of) != Some(client_of(&lease))
                && !send(chunks, Ok(chunk_of(std::mem::take(&mut next)))).await
            {
                return Err(Status::deadline_exceeded(
                    "the client did not read the response",
                ));
            }

            let info = with_info.then(|| self.info(&lease, false, at.time));
            next.push(v1::HeldLease {
                info,
                ..to_wire(&lease, false, network.as_deref(), at, &wall_clock)
            });
            previous = Some(lease);
        }

        if !send(chunks, Ok(chunk_of(next))).await {
            return Err(Status::deadline_exceeded(
                "the client did not read the response",
            ));
        }
        Ok(())
    }

    /// A revision beyond the end of the log belongs to an earlier cluster.
    async fn require_known_index(&self, index: u64) -> Result<(), Status> {
        let is_ahead = || self.node.replica().lock().recent.latest().index < index;
        if is_ahead()
            && matches!(
                timeout(CHUNK_INTERVAL, self.node.linearizable()).await,
                Ok(Ok(_))
            )
            && is_ahead()
        {
            return Err(Status::out_of_range(
                "there is no such revision: the cluster may have been restored",
            ));
        }
        Ok(())
    }

    fn changed_leases(
        &self,
        changes: &[Change],
        network: Option<&Network>,
        at: EntryStamp,
        wall_clock: &WallClock,
        with_info: bool,
    ) -> Vec<v1::HeldLease> {
        changes
            .iter()
            .map(|Change { lease, has_ended }| v1::HeldLease {
                info: with_info.then(|| self.info(lease, *has_ended, at.time)),
                ..to_wire(lease, *has_ended, network, at, wall_clock)
            })
            .collect()
    }

    /// Returns false if the watcher is gone.
    async fn send_to_watcher(&self, next: Vec<LeasePiece>, chunks: &ChunkSender) -> bool {
        let is_incomplete = self.node.replica().lock().machine.may_lack_leases();
        for chunk in next {
            let chunk = LeasePiece {
                is_incomplete,
                ..chunk
            };
            if !send(chunks, Ok(chunk)).await {
                return false;
            }
        }
        !chunks.is_closed()
    }

    async fn run_watch(
        &self,
        mut selection: Selection,
        options: WatchOptions,
        chunks: &ChunkSender,
    ) -> Result<(), Status> {
        let WatchOptions {
            from,
            whole_clients,
            with_info,
        } = options;
        let (mut updates, incarnation, (mut index, since_ms)) = {
            let replica = self.node.replica().lock();
            let recent = &replica.recent;
            (
                recent.updates(),
                recent.latest().incarnation,
                start_of(&replica, from)?,
            )
        };

        self.require_known_index(index).await?;

        // Unlike a query, a watch accepts a link-address without leases, because its first client may be yet to come.
        if selection.relayed_under.is_some() {
            (_, selection) = self
                .with_index(|index| index.resolve_links(selection))
                .await?;
        }

        let _watcher = self.node.register_watcher();
        let mut sent_secs = None;
        let mut sent_at = Instant::now();
        loop {
            updates.mark_unchanged();
            let (entries, latest, network, wall_clock) = {
                let replica = self.node.replica().lock();
                let entries = replica
                    .recent
                    .after(incarnation, index)
                    .ok_or_else(not_retained)?;
                let entries: Vec<_> = entries.take(ENTRY_BATCH).cloned().collect();
                (
                    entries,
                    replica.recent.latest(),
                    replica.machine.network().cloned(),
                    replica.wall_clock.clone(),
                )
            };

            let is_drained = entries.len() < ENTRY_BATCH;
            let mut next = Vec::new();
            for entry in entries.iter().filter(|entry| entry.at.unix_ms >= since_ms) {
                let mut changes: Vec<_> = entry
                    .changes()
                    .flat_map(|change| changes_of(&change, &selection))
                    .collect();
                let now = entry.at.time;
                if whole_clients && !changes.is_empty() {
                    let selection = selection.clone();
                    (_, changes) = self
                        .with_index(move |index| index.whole_clients(changes, &selection, now))
                        .await?;
                }

                let leases = self.changed_leases(
                    &changes,
                    network.as_deref(),
                    entry.at,
                    &wall_clock,
                    with_info,
                );
                if !leases.is_empty() {
                    next.push(chunk(entry.at, leases, entry.at == latest));
                }
            }

            let reached = match entries.last() {
                Some(entry) if !is_drained => entry.at,
                _ => latest,
            };
            // A node that is behind the caller sends nothing, so the caller moves to another node.
            let is_due =
                sent_secs != Some(reached.unix_ms / 1000) || sent_at.elapsed() >= CHUNK_INTERVAL;
            if is_due && reached.index >= index {
                require_current_leases(&self.node, false)?;
                next.push(chunk(reached, Vec::new(), is_drained));
                sent_secs = Some(reached.unix_ms / 1000);
                sent_at = Instant::now();
            }
            index = index.max(reached.index);

            if !self.send_to_watcher(next, chunks).await {
                return Ok(());
            }

            if is_drained {
                let since = if reached.index < index {
                    Instant::now()
                } else {
                    sent_at
                };
                timeout_at(since + CHUNK_INTERVAL, updates.changed())
                    .await
                    .ok();
            }
        }
    }
}

/// The log index after which a watch starts, and the Unix time before which it skips entries.
fn start_of(replica: &Replica, from: Option<From>) -> Result<(u64, u64), Status> {
    match from {
        None => Ok((replica.recent.latest().index, 0)),
        Some(From::After(after)) => {
            require_own_label(replica, after.incarnation)?;
            Ok((after.index, 0))
        }
        Some(From::SinceUnixMs(since)) => {
            let index = replica.recent.index_before(since);
            Ok((index.ok_or_else(not_retained)?, since))
        }
    }
}

/// The leases to report for a change. A lease that leaves the selection is reported as ended.
fn changes_of(change: &HeldChange, selection: &Selection) -> impl Iterator<Item = Change> + use<> {
    let [old, new] = [&change.old, &change.new]
        .map(|lease| lease.as_ref().filter(|lease| selection.matches(lease)));
    let ended = old.filter(|old| new.is_none_or(|new| new.binding != old.binding));
    ended
        .cloned()
        .map(Change::ended)
        .into_iter()
        .chain(new.cloned().map(Change::held))
}

const READERS: [Role; 5] = [
    Role::Admin,
    Role::Operator,
    Role::Viewer,
    Role::Routes,
    Role::Frontend,
];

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
        require_current_leases(&self.node, request.stale)?;
        if !request.stale {
            catch_up(&self.node).await?;
        }
        let _records = self.node.replica().lock().keep_records()?;

        if self
            .node
            .replica()
            .lock()
            .machine
            .is_receiving_handover(clock::unix_ms())
        {
            return Err(Status::unavailable(
                "the frontends are handing over their leases after a restore",
            ));
        }

        let selection = Selection::read(request.selection, &self.node.replica().lock().machine)?;
        let permit = acquire_permit(&self.queries)?;

        let service = self.clone();
        let (chunks, receiver) = mpsc::channel(2);
        tokio::spawn(async move {
            let result = service
                .run_query(selection, request.with_info, &chunks)
                .await;
            drop(permit);
            // Without the status, the caller would mistake a partial result for a complete one.
            if let Err(status) = result {
                chunks.send(Err(status)).await.ok();
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn watch(
        &self,
        request: Request<v1::WatchLeasesRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        require_role(&request, &READERS)?;
        let request = request.into_inner();
        require_current_leases(&self.node, false)?;
        let selection = Selection::read(request.selection, &self.node.replica().lock().machine)?;
        let permit = acquire_permit(&self.watches)?;

        let options = WatchOptions {
            from: request.from,
            whole_clients: request.whole_clients,
            with_info: request.with_info,
        };
        let service = self.clone();
        let (chunks, receiver) = mpsc::channel(2);
        tokio::spawn(async move {
            if let Err(status) = service.run_watch(selection, options, &chunks).await {
                send(&chunks, Err(status)).await;
            }
            drop(permit);
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

fn not_retained() -> Status {
    Status::out_of_range("changes since that revision are no longer retained")
}
