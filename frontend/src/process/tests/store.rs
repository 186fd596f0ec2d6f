//! A scripted store that accepts every batch, grants every range request and replays its stream to resumed sessions.

use std::net::Ipv6Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_model::network::{Network, fill_defaults};
use leasehold_model::session::{
    BatchOutcome, FromStore, LoadChunk, RangeRecord, RefusalReason, Refused, SessionBatch,
    StoreEvent, StreamEntry, ToStore, Welcome,
};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Epoch, FrontendId, LogIndex, RangeId, UpdateSeq};
use leasehold_proto::v1;
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinHandle;

use crate::session::tests::fake_store::{Call, FakeStore};
use crate::session::tests::with_timeout;

/// The epoch of the first session after [`ScriptedStore::start`].
pub(super) const FIRST_EPOCH: Epoch = Epoch(101);

/// A running store. Dropping it simulates a crash.
pub(super) struct ScriptedStore {
    pub(super) address: String,
    /// Whether batch outcomes extend the session.
    pub(super) extends: Arc<AtomicBool>,
    received: mpsc::UnboundedReceiver<ToStore>,
    emit: mpsc::UnboundedSender<Command>,
    ledger: Arc<Mutex<Ledger>>,
    task: JoinHandle<()>,
}

/// A command from the test to the store task.
enum Command {
    Emit(StoreEvent),
    Disconnect,
}

/// The state of the store, which outlives connections.
pub(super) struct Ledger {
    epoch: Epoch,
    applied: UpdateSeq,
    index: LogIndex,
    next_range_index: u64,
    history: Vec<StreamEntry>,
    extends: Arc<AtomicBool>,
}

impl ScriptedStore {
    pub(super) async fn start() -> Self {
        Self::start_on(FakeStore::start().await, FIRST_EPOCH.0)
    }

    /// Starts an empty store whose first session gets `first_epoch`.
    pub(super) fn start_on(store: FakeStore, first_epoch: u64) -> Self {
        let ledger = Ledger {
            epoch: Epoch(first_epoch - 1),
            applied: UpdateSeq(0),
            index: LogIndex(10),
            next_range_index: 0,
            history: Vec::new(),
            extends: Arc::new(AtomicBool::new(true)),
        };
        Self::start_with(store, ledger)
    }

    /// Starts a store with existing state.
    pub(super) fn start_with(mut store: FakeStore, ledger: Ledger) -> Self {
        let (received_tx, received) = mpsc::unbounded_channel();
        let (emit, mut commands) = mpsc::unbounded_channel();
        let address = store.address.clone();
        let extends = Arc::clone(&ledger.extends);
        let ledger = Arc::new(Mutex::new(ledger));

        let shared = Arc::clone(&ledger);
        let task = tokio::spawn(async move {
            while let Some(call) = store.next_call().await {
                shared
                    .lock()
                    .await
                    .serve(call, &received_tx, &mut commands)
                    .await;
            }
        });

        Self {
            address,
            extends,
            received,
            emit,
            ledger,
            task,
        }
    }

    /// Simulates a crash and returns the persistent state.
    pub(super) async fn crash(self) -> Ledger {
        let ledger = Arc::clone(&self.ledger);
        drop(self);
        // Wait for the aborted task to drop its reference.
        let free = with_timeout("the end of the script", async {
            loop {
                match Arc::strong_count(&ledger) {
                    1 => break,
                    _ => tokio::task::yield_now().await,
                }
            }
        });
        free.await;
        Arc::into_inner(ledger)
            .expect("the only holder, as just counted")
            .into_inner()
    }

    /// Receives messages until `filter` returns `Some`.
    pub(super) async fn wait_for<T>(
        &mut self,
        what: &str,
        filter: impl Fn(&ToStore) -> Option<T>,
    ) -> T {
        with_timeout(what, async {
            loop {
                let message = self.received.recv().await.expect("the script runs");
                if let Some(found) = filter(&message) {
                    return found;
                }
            }
        })
        .await
    }

    /// Appends an event to the stream.
    pub(super) fn emit(&self, event: StoreEvent) {
        self.emit.send(Command::Emit(event)).unwrap();
    }

    pub(super) fn break_connection(&self) {
        self.emit.send(Command::Disconnect).unwrap();
    }
}

impl Drop for ScriptedStore {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Ledger {
    async fn serve(
        &mut self,
        mut call: Call,
        received_tx: &mpsc::UnboundedSender<ToStore>,
        commands: &mut mpsc::UnboundedReceiver<Command>,
    ) {
        loop {
            let message = tokio::select! {
                message = call.recv_no_timeout() => message,
                command = commands.recv() => {
                    let Some(Command::Emit(event)) = command else { return };
                    let entry = self.append(vec![event]);
                    call.send(FromStore::Entry(entry)).await;
                    continue;
                }
            };
            let Some(message) = message else { return };

            match &message {
                ToStore::Hello(hello)
                    if hello.resume_epoch != Epoch::NONE && hello.resume_epoch != self.epoch =>
                {
                    let reason = RefusalReason::UnknownSession;
                    let detail = "never heard of it".to_owned();
                    call.send(FromStore::Refused(Refused {
                        reason,
                        detail,
                        leader_address: None,
                    }))
                    .await;
                }
                ToStore::Hello(hello) => {
                    let resumed = hello.resume_epoch == self.epoch && hello.loaded;
                    if hello.resume_epoch == Epoch::NONE {
                        self.open();
                    }
                    call.send(self.welcome(resumed, hello.resume_index)).await;
                    if resumed {
                        for entry in self.history.iter().filter(|e| e.index > hello.resume_index) {
                            call.send(FromStore::Entry(entry.clone())).await;
                        }
                    } else {
                        let done = Some(self.index);
                        call.send(FromStore::Load(LoadChunk {
                            leases: vec![],
                            ranges: vec![],
                            registrations: vec![],
                            done,
                            ..Default::default()
                        }))
                        .await;
                    }
                }
                ToStore::Batch(batch) if batch.sequence == self.applied.next() => {
                    let entry = self.apply(batch);
                    call.send(FromStore::Entry(entry)).await;
                }
                ToStore::Batch(_) => {}
                ToStore::Heartbeat(_) => {
                    call.send(FromStore::HeartbeatAck {
                        log_index: self.index,
                        successor_ended: false,
                    })
                    .await;
                }
                ToStore::HostQueries(_)
                | ToStore::HostRequest { .. }
                | ToStore::Trace(_)
                | ToStore::Unserved(_)
                | ToStore::Inquire(_)
                | ToStore::Referral(_)
                | ToStore::Denied(_)
                | ToStore::JournalBatch(_) => {}
                ToStore::FetchClient { link, duid } => {
                    let link = *link;
                    let duid = duid.clone();
                    call.send(FromStore::ClientLeases {
                        link,
                        duid,
                        leases: vec![],
                        index: self.index,
                    })
                    .await;
                }
            }

            // The test may have stopped listening.
            let _ = received_tx.send(message);
        }
    }

    fn open(&mut self) {
        self.epoch = Epoch(self.epoch.0 + 1);
        self.applied = UpdateSeq(0);
        self.history.clear();
        self.extends.store(true, Ordering::SeqCst);
    }

    fn welcome(&self, resumed: bool, resume_index: LogIndex) -> FromStore {
        FromStore::Welcome(Welcome {
            cluster: ClusterId(1),
            epoch: self.epoch,
            index: if resumed { resume_index } else { self.index },
            resumed,
            applied_sequence: self.applied,
            network: Some(network()),
            supersedes: Epoch::NONE,
            draining: false,
            reconfigure_secret: None,
            reconfigure_commands: 0,
            hosts_follow: false,
            applied_nonce: 0,
        })
    }

    fn apply(&mut self, batch: &SessionBatch) -> StreamEntry {
        self.applied = batch.sequence;
        let mut events = Vec::new();
        for request in &batch.requests {
            for _ in 0..request.ranges {
                let range = RangeId {
                    pool: request.pool,
                    index: self.next_range_index,
                };
                self.next_range_index += 1;
                let frontend = Some(FrontendId::new("fe-a").unwrap());
                let record = RangeRecord {
                    ranges: range.into(),
                    owner: self.epoch,
                    frontend,
                    closed: false,
                    fresh: true,
                    replaced: false,
                };
                events.push(StoreEvent::Range(record));
            }
        }
        events.push(StoreEvent::Batch(BatchOutcome {
            unix_ms: 0,
            sequence: batch.sequence,
            unseen: Default::default(),
            stamp: ClusterTime::from_millis(1_000_000 + self.index.0),
            extended: self.extends.load(Ordering::SeqCst),
            refused: vec![],
        }));
        self.append(events)
    }

    fn append(&mut self, events: Vec<StoreEvent>) -> StreamEntry {
        self.index = LogIndex(self.index.0 + 1);
        let entry = StreamEntry {
            index: self.index,
            events,
        };
        self.history.push(entry.clone());
        entry
    }
}

/// One link, one pool of 4,096 addresses, one relationship of `fe-a` alone.
pub(in crate::process) fn network() -> Arc<Network> {
    let bytes = |text: &str| text.parse::<Ipv6Addr>().unwrap().octets().to_vec();
    let mut wire = v1::Network {
        version: 1,
        links: vec![v1::Link {
            name: "lan".to_owned(),
            prefixes: vec![v1::Prefix {
                address: bytes("2001:db8:1::"),
                length_bits: 64,
            }],
            ..v1::Link::default()
        }],
        pools: vec![v1::Pool {
            name: "addresses".to_owned(),
            link: "lan".to_owned(),
            kind: v1::IaKind::Na.into(),
            first: bytes("2001:db8:1::1000"),
            last: bytes("2001:db8:1::1fff"),
            length_bits: 128,
            range_bits: Some(6),
            preferred_lifetime_secs: 3000,
            valid_lifetime_secs: 4000,
            mclt_secs: 1000,
            ..v1::Pool::default()
        }],
        relationships: vec![v1::Relationship {
            name: "alone".to_owned(),
            server_duid: vec![0, 2, 0, 0, 0, 1, 1],
            primary: "fe-a".to_owned(),
            pools: vec!["addresses".to_owned()],
            ..v1::Relationship::default()
        }],
        ..v1::Network::default()
    };
    fill_defaults(&mut wire);
    Arc::new(Network::from_wire(&wire).unwrap())
}
