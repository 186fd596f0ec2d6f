//! Runs openraft's storage test suite and further tests against the adapter.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream;
use leasehold_proto_grpc::identity::{Caller, PeerInfo};
use leasehold_proto_grpc::tls::Security;
use leasehold_store_core::row::{Row, RowError};
use openraft::StorageError;
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use tokio::sync::oneshot;
use tonic::Request;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;

use crate::codec::StateMark;
use crate::config::{NodeAddress, NodeConfig, connector};
use crate::log::disk_speed::DiskSpeed;
use crate::log::store::{Flushed, LogStore};
use crate::log::synced::Synced;
use crate::network::channels::NodeChannels;
use crate::network::scaling::TimeoutScaler;
use crate::node::RaftNode;
use crate::replicated::{AppliedEntry, Replicated};
use crate::rocks::{DataDir, DiskLimits, LogDb, StateDb};
use crate::state::apply::{Disk, ReplicatedStateMachine};
use crate::state::writer::StateWriter;
use crate::stop::Stop;
use crate::timed_lock::TimedLock;
use crate::types::{CommittedLeaderId, Entry, EntryPayload, LogId, Payload, Types};

/// Counts entries, and stores a row for each.
#[derive(Default)]
struct Counter(u64);

impl Replicated for Counter {
    type Outcome = ();
    type State = u64;
    type Entry = ();
    const FORMAT: u32 = 1;

    fn prepare(_: &[u8], _: &TimedLock<Self>) {}

    fn apply(&mut self, index: u64, _: u64, (): &mut ()) -> AppliedEntry<()> {
        self.0 += 1;
        AppliedEntry {
            outcome: (),
            rows: vec![Row {
                key: index.to_string().into(),
                value: Some(Vec::new()),
            }]
            .into(),
        }
    }

    fn load(count: &mut u64, _: &[u8], _: &[u8]) -> Result<(), RowError> {
        *count += 1;
        Ok(())
    }

    fn unload(&mut self) -> Option<u64> {
        Some(self.replace(0))
    }

    fn replace(&mut self, count: u64) -> u64 {
        std::mem::replace(&mut self.0, count)
    }
}

/// Closes the databases early, because RocksDB aborts if one is closed during process exit.
struct Guard {
    _dir: tempfile::TempDir,
    replica: Arc<TimedLock<Counter>>,
    writer: StateWriter,
    log: LogStore,
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.writer.close();
        self.log.close();
    }
}

struct Builder;

/// Opens a log and a state machine in a temporary directory. With `synced`, the state machine does not wait for that
/// log.
fn open(synced: Option<u64>) -> (Guard, LogStore, ReplicatedStateMachine) {
    let temporary = tempfile::tempdir().unwrap();
    let limits = DiskLimits {
        log_buffer_bytes: 1 << 20,
        state_buffer_bytes: 1 << 20,
        block_cache_bytes: 1 << 20,
    };
    let dir = Arc::new(DataDir::open(temporary.path()).unwrap());
    let db = Arc::new(LogDb::open(&dir.log(), &limits).unwrap());
    let path = dir.new_state();
    let state = StateDb::open(&path, &limits).unwrap();
    dir.switch_to(&path).unwrap();
    // The suite purges entries that were never applied.
    let flushed = Flushed::default();
    flushed.raise(Some(&LogId::new(CommittedLeaderId::new(0), u64::MAX - 1)));
    let stop = Stop::new();
    let log = LogStore::open(
        db,
        &dir,
        flushed.clone(),
        &stop,
        &DiskSpeed::new(),
        usize::MAX,
    )
    .unwrap()
    .store;
    let writer = StateWriter::start(state, flushed, stop.clone(), None).unwrap();
    let replica = Arc::new(TimedLock::new(Counter::default()));
    let progress = synced.map_or_else(
        || log.synced(),
        |next| {
            let synced = Synced::new(stop);
            synced.raise(next);
            synced
        },
    );
    let mark = StateMark::default();
    let machine = ReplicatedStateMachine::new(
        replica.clone(),
        mark,
        Disk::new(writer.clone(), dir, limits),
        progress,
        Arc::default(),
        Arc::default(),
    );
    (
        Guard {
            _dir: temporary,
            replica,
            writer,
            log: log.clone(),
        },
        log,
        machine,
    )
}

impl StoreBuilder<Types, LogStore, ReplicatedStateMachine, Guard> for Builder {
    async fn build(
        &self,
    ) -> Result<(Guard, LogStore, ReplicatedStateMachine), StorageError<Types>> {
        // The suite applies entries that were never appended.
        Ok(open(Some(u64::MAX)))
    }
}

#[test]
fn openrafts_own_storage_suite_passes() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    runtime
        .block_on(async { Suite::test_all(Builder).await })
        .unwrap();
}

#[tokio::test]
async fn log_is_never_purged_beyond_the_durable_state() {
    let temporary = tempfile::tempdir().unwrap();
    let limits = DiskLimits::default();
    let dir = DataDir::open(temporary.path()).unwrap();
    let db = Arc::new(LogDb::open(&dir.log(), &limits).unwrap());
    let flushed = Flushed::default();
    let mut log = LogStore::open(
        db,
        &dir,
        flushed.clone(),
        &Stop::new(),
        &DiskSpeed::new(),
        usize::MAX,
    )
    .unwrap()
    .store;
    let id = |index| LogId::new(CommittedLeaderId::new(1), index);
    let error = log.purge(id(5)).await.unwrap_err().to_string();
    assert!(
        error.contains("the state on disk only covers entries before 0"),
        "{error}"
    );
    flushed.raise(Some(&id(5)));
    log.purge(id(5)).await.unwrap();
    assert!(log.purge(id(6)).await.is_err());
    log.close();
}

#[tokio::test]
async fn state_unloaded_for_a_snapshot_is_reloaded_if_an_entry_comes_first() {
    let (guard, _, mut machine) = open(Some(u64::MAX));
    let count = || guard.replica.lock().0;
    let id = |index| LogId::new(CommittedLeaderId::new(1), index);
    let entry = |index| {
        Ok((
            Entry {
                log_id: id(index),
                payload: EntryPayload::Normal(Payload("x".into())),
            },
            None,
        ))
    };
    machine
        .apply(stream::iter([0, 1, 2].map(entry)))
        .await
        .unwrap();
    machine.unload(Some(id(2))).await;
    assert_eq!(count(), 3, "the snapshot is not newer");
    machine.unload(Some(id(9))).await;
    assert_eq!(count(), 0);
    machine.apply(stream::iter([entry(3)])).await.unwrap();
    assert_eq!(count(), 4);
}

#[tokio::test]
async fn entry_is_not_applied_before_it_is_synced_locally() {
    let (_guard, mut log, mut machine) = open(None);
    let id = |index| LogId::new(CommittedLeaderId::new(1), index);
    let entry = |index| Entry {
        log_id: id(index),
        payload: EntryPayload::Blank,
    };
    log.append([entry(0)], IOFlushed::noop()).await.unwrap();
    machine
        .apply(stream::iter([Ok((entry(0), None))]))
        .await
        .unwrap();
    // The entry is committed by other nodes but not written here yet. The state database must not get ahead of the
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
async fn append_stream_ends_when_its_responses_are_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let listener = std::net::TcpListener::bind("[::1]:0").unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    let member = NodeAddress {
        name: "a".to_owned(),
        address: address.to_string(),
    };
    let config = NodeConfig::new("berlin", "a", vec![member.clone()], dir.path().to_owned());
    let replica = Arc::new(TimedLock::new(Counter::default()));
    let connector = connector("berlin".into(), Security::InsecureLoopback);
    let node = RaftNode::start(config.clone(), connector.clone(), replica)
        .await
        .unwrap();
    let service = InterceptedService::new(node.service(), move |mut request: Request<()>| {
        request.extensions_mut().insert(PeerInfo {
            address,
            caller: Caller::InsecureLoopback,
            serial: None,
            chain: [].into(),
        });
        Ok(request)
    });
    let server = tokio::spawn(Server::builder().add_service(service).serve(address));

    let scaler = Arc::new(TimeoutScaler::new(config.timing));
    let mut channels = NodeChannels::new(&config, 7, connector, scaler);
    let mut peer = channels.new_client(node.raft_id(), &member).await;
    // `held` is dropped together with the request stream, which never yields.
    let (held, dropped) = oneshot::channel::<()>();
    let requests = stream::once(async move {
        std::future::pending::<()>().await;
        drop(held);
        unreachable!("it waits forever")
    });
    let option = RPCOption::new(Duration::from_secs(5));
    let responses = peer
        .stream_append(Box::pin(requests), option)
        .await
        .unwrap();
    drop(responses);
    let ended = tokio::time::timeout(Duration::from_secs(10), dropped).await;
    assert!(
        ended.is_ok_and(|result| result.is_err()),
        "the request stream was not dropped"
    );
    server.abort();
    node.shutdown().await;
}
