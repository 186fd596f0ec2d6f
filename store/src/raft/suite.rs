//! openraft's own suite for log storage and state machine, run against ours.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::stream;
use leasehold_proto::identity::{Caller, PeerInfo};
use leasehold_proto::tls::Security;
use openraft::StorageError;
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use tokio::sync::oneshot;
use tonic::Request;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;

use super::apply::ReplicatedStateMachine;
use super::channels::NodeChannels;
use super::codec::StateMark;
use super::config::{NodeAddress, NodeConfig, connector};
use super::copier::Copier;
use super::disk_speed::DiskSpeed;
use super::log::{Flushed, LogStore};
use super::node::RaftNode;
use super::replicated::{AppliedEntry, Replicated};
use super::stop::Stop;
use super::stretch::Stretch;
use super::synced::Synced;
use super::types::{CommittedLeaderId, Entry, EntryPayload, LogId, Types};
use crate::rocks::{DataFolder, DiskLimits, LogDb, StateDb};
use leasehold_store_core::row::{Row, RowError};

struct Nothing;

impl Replicated for Nothing {
    type Outcome = ();
    type State = ();
    const FORMAT: u32 = 1;

    fn apply(&mut self, _: u64, _: u64, _: &[u8]) -> AppliedEntry<()> {
        AppliedEntry { outcome: (), rows: Default::default() }
    }

    fn load(_: &mut dyn Iterator<Item = Row>) -> Result<(), RowError> {
        Ok(())
    }

    fn replace(&mut self, (): ()) {}
}

/// Closes the databases before the process ends: RocksDB aborts if one is closed while it ends.
struct Guard {
    _folder: tempfile::TempDir,
    copier: Copier,
    log: LogStore,
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.copier.close();
        self.log.close();
    }
}

struct Builder;

/// A log and a state machine in a folder of their own. With `synced`, the state machine does not wait for that log.
fn open(synced: Option<u64>) -> (Guard, LogStore, ReplicatedStateMachine<Nothing>) {
    let temporary = tempfile::tempdir().unwrap();
    let limits =
        DiskLimits { log_buffer_bytes: 1 << 20, state_buffer_bytes: 1 << 20, block_cache_bytes: 1 << 20 };
    let folder = Arc::new(DataFolder::open(temporary.path()).unwrap());
    let db = Arc::new(LogDb::open(&folder.log(), &limits).unwrap());
    let path = folder.new_state();
    let state = StateDb::open(&path, &limits).unwrap();
    folder.switch_to(&path).unwrap();
    // The suite purges what was never applied.
    let flushed = Flushed::default();
    flushed.raise(Some(&LogId::new(CommittedLeaderId::new(0), u64::MAX - 1)));
    let stop = Stop::new();
    let log =
        LogStore::open(db, &folder, flushed.clone(), &stop, &DiskSpeed::new(), usize::MAX).unwrap().store;
    let copier = Copier::start(state, flushed, stop.clone(), None).unwrap();
    let holder = Arc::new(Mutex::new(Nothing));
    let waited_for = synced.map_or_else(
        || log.synced(),
        |next| {
            let synced = Synced::new(stop);
            synced.raise(next);
            synced
        },
    );
    let mark = StateMark::default();
    let machine =
        ReplicatedStateMachine::new(holder, mark, copier.clone(), folder, limits, waited_for, Arc::default());
    (Guard { _folder: temporary, copier, log: log.clone() }, log, machine)
}

impl StoreBuilder<Types, LogStore, ReplicatedStateMachine<Nothing>, Guard> for Builder {
    async fn build(&self) -> Result<(Guard, LogStore, ReplicatedStateMachine<Nothing>), StorageError<Types>> {
        // The suite applies what was never appended.
        Ok(open(Some(u64::MAX)))
    }
}

#[test]
fn openrafts_own_storage_suite_passes() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async { Suite::test_all(Builder).await }).unwrap();
}

#[tokio::test]
async fn the_log_is_never_purged_beyond_what_the_state_copy_has_on_disk() {
    let temporary = tempfile::tempdir().unwrap();
    let limits = DiskLimits::default();
    let folder = DataFolder::open(temporary.path()).unwrap();
    let db = Arc::new(LogDb::open(&folder.log(), &limits).unwrap());
    let flushed = Flushed::default();
    let mut log = LogStore::open(db, &folder, flushed.clone(), &Stop::new(), &DiskSpeed::new(), usize::MAX)
        .unwrap()
        .store;
    let id = |index| LogId::new(CommittedLeaderId::new(1), index);
    let error = log.purge(id(5)).await.unwrap_err().to_string();
    assert!(error.contains("the state on disk only covers entries before 0"), "{error}");
    flushed.raise(Some(&id(5)));
    log.purge(id(5)).await.unwrap();
    assert!(log.purge(id(6)).await.is_err());
    log.close();
}

#[tokio::test]
async fn an_entry_is_not_applied_before_the_log_of_this_node_has_it_on_disk() {
    let (_guard, mut log, mut machine) = open(None);
    let id = |index| LogId::new(CommittedLeaderId::new(1), index);
    let entry = |index| Entry { log_id: id(index), payload: EntryPayload::Blank };
    log.append([entry(0)], IOFlushed::noop()).await.unwrap();
    machine.apply(stream::iter([Ok((entry(0), None))])).await.unwrap();
    // The other nodes committed the entry, and it is not written here yet. The state copy must not get ahead of the
    // log.
    {
        let mut applying = pin!(machine.apply(stream::iter([Ok((entry(1), None))])));
        assert!(futures::poll!(applying.as_mut()).is_pending());
        log.append([entry(1)], IOFlushed::noop()).await.unwrap();
        applying.await.unwrap();
    }
    assert_eq!(machine.applied_state().await.unwrap().0, Some(id(1)));
}

#[tokio::test]
async fn a_stream_of_appends_ends_when_nobody_waits_for_its_answers() {
    let folder = tempfile::tempdir().unwrap();
    let listener = std::net::TcpListener::bind("[::1]:0").unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    let member = NodeAddress { name: "a".to_owned(), address: address.to_string() };
    let config = NodeConfig::new("berlin", "a", vec![member.clone()], folder.path().to_owned());
    let holder = Arc::new(Mutex::new(Nothing));
    let connector = connector("berlin".into(), Security::InsecureLoopback);
    let node = RaftNode::start(config.clone(), connector.clone(), holder).await.unwrap();
    let service = InterceptedService::new(node.service(), move |mut request: Request<()>| {
        request.extensions_mut().insert(PeerInfo { address, caller: Caller::InsecureLoopback, serial: None });
        Ok(request)
    });
    let server = tokio::spawn(Server::builder().add_service(service).serve(address));

    let stretch = Arc::new(Stretch::new(config.timing));
    let mut channels = NodeChannels::new(&config, 7, connector, stretch);
    let mut peer = channels.new_client(node.raft_id(), &member).await;
    // `held` is dropped together with the stream of requests, which never brings a request.
    let (held, dropped) = oneshot::channel::<()>();
    let requests = stream::once(async move {
        std::future::pending::<()>().await;
        drop(held);
        unreachable!("it waits forever")
    });
    let option = RPCOption::new(Duration::from_secs(5));
    let answers = peer.stream_append(Box::pin(requests), option).await.unwrap();
    drop(answers);
    let ended = tokio::time::timeout(Duration::from_secs(10), dropped).await;
    assert!(ended.is_ok_and(|told| told.is_err()), "the requests are read on");
    server.abort();
    node.shutdown().await;
}
