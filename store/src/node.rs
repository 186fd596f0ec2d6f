//! Starts and stops a store node: certificates, listener, disk and Raft, the leader task and the services, in that
//! order.
//!
//! The node listens before it opens its disk, so that a second process of the same node notices the first. If an
//! earlier process was killed, the node waits for it to release the port and data directory. After a fatal error, it
//! reports the reason and stops serving.
//!
//! The futures are boxed because a crate that awaits another crate's async fn compiles it again. Here that would be
//! all of openraft and tonic, once for the binary and once for each test.

mod services;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use futures::FutureExt;
use futures::future::BoxFuture;
use leasehold_proto_grpc::forward::Authenticate;
use leasehold_proto_grpc::process::process_info;
use leasehold_proto_grpc::tls::{self, ConnectionLimits, Incoming, Security};
use leasehold_store_core::manager::ManagerSettings;
use leasehold_store_raft::rocks::DiskError;
use leasehold_store_raft::{Connector, Formation, NodeMetrics, RaftNode, TimedLock};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic_health::ServingStatus;

use crate::backup::Schedule;
use crate::bootstrap;
use crate::config::{StartError, StoreConfig};
use crate::history::{History, HistoryConfig, HistoryError};
use crate::history_tasks;
use crate::integrations::{self, Integrations};
use crate::leader::Leader;
use crate::metrics::{self, HealthSampler, NodeHealth, StoreMetrics};
use crate::outbox::Outbox;
use crate::replica::search::maintain_index;
use crate::replica::{Replica, SharedReplica};
use crate::service::audit::attach_path;
use crate::service::authenticate::Authenticator;
use crate::service::credentials::CredentialsService;
use crate::service::members;
use crate::service::recovery::RecoveryService;
use services::Services;

/// The number of open files that a node needs. It may have five databases (log, state, history, a snapshot sent, one received)
/// with 512 files each, and its connections.
const FILES_NEEDED: u64 = 4096;
/// Capacity of the queue for administrators' commands.
const ADMIN_QUEUE: usize = 16;
/// How long to wait for a killed predecessor to exit. It may have a lot of memory to release.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(10);
const PREDECESSOR_POLL: Duration = Duration::from_millis(100);
/// How long connections may take to close at shutdown.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);

/// Starts store nodes.
#[derive(Debug)]
pub struct StoreProcess;

/// Why a node stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StopReason {
    Requested,
    /// The node has a plan for a new cluster, or is taking over. The caller should shut it down and start it again.
    Restart,
    /// A fatal error. The caller should print it and exit with a failure.
    Failed(String),
}

/// Handle to a running store node. Dropping it leaves the node running until its runtime ends; use [`Self::shutdown`]
/// to stop it cleanly.
pub struct StoreHandle {
    node: RaftNode<Replica>,
    replica: SharedReplica,
    credentials: CredentialsService,
    address: SocketAddr,
    has_witness: bool,
    leading: watch::Receiver<bool>,
    node_health: watch::Receiver<NodeHealth>,
    integrations: watch::Sender<Arc<Integrations>>,
    backups: Arc<Schedule>,
    stop: CancellationToken,
    stopped: watch::Receiver<Option<StopReason>>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
    server: Mutex<Option<JoinHandle<()>>>,
}

impl StoreProcess {
    /// Starts a node. Must be called within a tokio runtime.
    ///
    /// Rejection by the other nodes (wrong cluster, name in use) is reported later, by [`StoreHandle::wait`].
    pub fn start(config: StoreConfig) -> BoxFuture<'static, Result<StoreHandle, StartError>> {
        Self::start_inner(config).boxed()
    }

    async fn start_inner(config: StoreConfig) -> Result<StoreHandle, StartError> {
        let security = config.open_security()?;
        config.check_dns_keys()?;
        let integrations = watch::Sender::new(Integrations::open(&config)?);
        raise_file_limit();

        let listener = bind(config.listen).await?;
        let formation = bootstrap::formation(&config)?;
        let forms_cluster = matches!(formation, Formation::Listed { .. });
        let incoming = tls::listen(listener, &security, ConnectionLimits::default())?;
        let address = incoming.local_address();
        let joins = incoming.accept_joins();

        let wake = Arc::new(Notify::new());
        let replica = Arc::new(TimedLock::new(Replica::new(
            ManagerSettings::default(),
            Arc::clone(&wake),
        )));
        let fatal_error = replica.lock().fatal_error();

        let history = match &config.history {
            Some(history) => Some(open_history(history).await?),
            None => None,
        };
        replica.lock().history.clone_from(&history);
        integrations.borrow().install(&mut replica.lock());

        let connector = leasehold_store_raft::connector(config.cluster.clone(), security.clone());
        let node = RaftNode::start(
            config.raft(formation),
            Arc::clone(&connector),
            Arc::clone(&replica),
        )
        .await?;
        node.set_process(process_info(&security));
        warn_if_restore_is_ignored(&config, &replica);

        let (commands, waiting) = mpsc::channel(ADMIN_QUEUE);
        let (sender, leading) = watch::channel(false);
        let leader = Leader::new(node.clone(), &config, wake, waiting, sender);
        let outbox = Outbox {
            node: node.clone(),
            commands: commands.clone(),
            leading: leading.clone(),
        };

        let services = Services::new(&node, &config, &security, commands, forms_cluster)?;
        let credentials = services.credentials;

        let stop = CancellationToken::new();
        let (ended, stopped) = watch::channel(None);
        let authenticator = Authenticator::new(&credentials);
        let server = tokio::spawn(serve(
            services.routes,
            authenticator,
            incoming,
            stop.clone(),
            ended.clone(),
        ));

        let (health_sender, node_health) = watch::channel(NodeHealth::default());
        let backups = Schedule::new(node.clone(), &config, stop.clone());
        let sampler = HealthSampler {
            backups: Arc::clone(&backups),
            node: node.clone(),
            security: security.clone(),
            data_dir: config.data_dir.clone(),
            max_write_latency: config.timing.max_write_latency(),
            history: history.clone(),
            witness: services.recovery.witness.clone(),
        };

        let mut tasks = vec![
            tokio::spawn(sampler.run(health_sender)),
            tokio::spawn(Arc::clone(&backups).run()),
            tokio::spawn(services.leases.follow()),
            tokio::spawn(crate::first_start::record(node.clone(), config.clone())),
            tokio::spawn(maintain_index(Arc::clone(node.replica()))),
            tokio::spawn(members::record_joins(node.clone())),
            tokio::spawn(crate::dns::run(outbox.clone(), config.dns_keys.clone())),
            tokio::spawn(integrations::run(outbox.clone(), integrations.subscribe())),
            tokio::spawn(integrations::watch_missing(outbox)),
            tokio::spawn(lead(leader, ended.clone())),
            tokio::spawn(restart_for_plan(services.recovery, ended.clone())),
            tokio::spawn(report_health(services.health, leading.clone())),
            tokio::spawn(watch_failures(node.stopped(), fatal_error, ended)),
        ];
        tasks.extend(credentials.spawn_tasks(joins, services.removed_frontends));
        tasks.extend(spawn_history_tasks(history, &config, &node, connector));

        tracing::info!(event = "store_up", name = %config.name, cluster = %config.cluster, %address, "the store node is up");
        Ok(StoreHandle {
            node,
            replica,
            credentials,
            address,
            has_witness: config.witness.is_some(),
            leading,
            node_health,
            integrations,
            backups,
            stop,
            stopped,
            tasks: Mutex::new(tasks),
            server: Mutex::new(Some(server)),
        })
    }
}

fn warn_if_restore_is_ignored(config: &StoreConfig, replica: &SharedReplica) {
    if config.restore.is_some() && replica.lock().machine.cluster().is_some() {
        // Log reference: `--restore` was ignored because the data directory is not empty. Remove the flag. To
        // restore, run `leasehold recover`.
        tracing::warn!(
            event = "restore_passed_over",
            "--restore ignored: the data directory already belongs to a cluster. To restore, run \
             `leasehold recover FILE`"
        );
    }
}

/// Starts the tasks that restore, complete, write out and trim the lease history.
fn spawn_history_tasks(
    history: Option<Arc<History>>,
    config: &StoreConfig,
    node: &RaftNode<Replica>,
    connector: Connector,
) -> Vec<JoinHandle<()>> {
    let mut tasks = Vec::new();
    if let Some(restore) = &config.restore {
        let restoring = history_tasks::restore(history.clone(), restore.file.clone());
        tasks.push(tokio::spawn(restoring));
    }

    if let Some(history) = history {
        let filling = history_tasks::fill_gaps(Arc::clone(&history), node.clone(), connector);
        tasks.extend([
            tokio::spawn(filling),
            tokio::spawn(history_tasks::write_lines(Arc::clone(&history))),
            tokio::spawn(history_tasks::drop_old_days(history)),
        ]);
    }
    tasks
}

/// Binds the listener, retrying while the port is in use, since an earlier process may still be exiting.
async fn bind(address: SocketAddr) -> Result<TcpListener, StartError> {
    let start = Instant::now();
    let mut warned = false;
    loop {
        let error = match TcpListener::bind(address).await {
            Ok(listener) => return Ok(listener),
            Err(error) => error,
        };
        if error.kind() != io::ErrorKind::AddrInUse || start.elapsed() > PREDECESSOR_TIMEOUT {
            return Err(StartError::listen(address, &error));
        }

        if !warned {
            warned = true;
            let secs = PREDECESSOR_TIMEOUT.as_secs();
            // Log reference: Another process is using the port, and this one waits up to ten seconds for it. This
            // is normal just after `kill -9`. Otherwise stop the other process or choose another port.
            tracing::warn!(event = "port_in_use", %address, "the port is in use: waiting up to {secs} s for it to be released");
        }
        tokio::time::sleep(PREDECESSOR_POLL).await;
    }
}

/// Opens the history, retrying while an earlier process still has it open.
async fn open_history(config: &HistoryConfig) -> Result<Arc<History>, StartError> {
    let start = Instant::now();
    loop {
        match History::open(config.clone()) {
            Err(HistoryError::Disk(DiskError::InUse { .. }))
                if start.elapsed() < PREDECESSOR_TIMEOUT => {}
            opened => return Ok(Arc::new(opened?)),
        }
        tokio::time::sleep(PREDECESSOR_POLL).await;
    }
}

/// Raises the open file limit to the hard limit. Databases and connections need more than the usual 1024.
fn raise_file_limit() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard).map(|()| hard));
    match raised {
        // Log reference: The open file limit is below 4096. Raise it with `LimitNOFILE=` or `ulimit -n`.
        Ok(files) if files < FILES_NEEDED => tracing::warn!(
            event = "file_limit_low",
            "the open file limit is {files}, but {FILES_NEEDED} are needed: raise it with LimitNOFILE= \
             (systemd) or ulimit -n"
        ),
        Ok(_) => {}
        Err(error) => {
            // Log reference: The node could not read or raise its open file limit. Make sure that it is at least
            // 4096.
            tracing::warn!(event = "file_limit_unknown", %error, "cannot raise the open file limit")
        }
    }
}

async fn serve(
    services: Routes,
    authenticator: Arc<Authenticator>,
    incoming: Incoming,
    stop: CancellationToken,
    ended: watch::Sender<Option<StopReason>>,
) {
    let service = tower::service_fn(move |request| {
        Arc::clone(&authenticator)
            .serve(services.clone(), attach_path(request))
            .map(Ok::<_, Infallible>)
            .boxed()
    });
    let served = tls::server()
        .serve_with_incoming_shutdown(service, incoming, stop.clone().cancelled_owned())
        .await;

    if !stop.is_cancelled() {
        let detail = served.err().map_or_else(
            || "the listener closed".to_owned(),
            |error| error.to_string(),
        );
        end(
            &ended,
            StopReason::Failed(format!("the gRPC server stopped: {detail}")),
        );
    }
}

/// Runs the leader task and stops the node if it fails.
async fn lead(leader: Leader, ended: watch::Sender<Option<StopReason>>) {
    if let Err(reason) = leader.run().await {
        end(&ended, StopReason::Failed(reason));
    }
}

async fn restart_for_plan(
    recovery: Arc<RecoveryService>,
    ended: watch::Sender<Option<StopReason>>,
) {
    let failed = |error| StopReason::Failed(StartError::Plan(error).to_string());
    let reason = recovery
        .run()
        .await
        .map_or_else(failed, |()| StopReason::Restart);
    end(&ended, reason);
}

/// Records why the node stops, unless an earlier reason is known.
fn end(ended: &watch::Sender<Option<StopReason>>, reason: StopReason) {
    ended.send_if_modified(|current| {
        let first = current.is_none();
        if first {
            *current = Some(reason);
        }
        first
    });
}

/// Reports health to load balancers and scripts. Only the leader is healthy for frontends, since only the leader serves
/// them.
async fn report_health(
    health: tonic_health::server::HealthReporter,
    mut leading: watch::Receiver<bool>,
) {
    loop {
        let is_leader = *leading.borrow_and_update();
        let status = if is_leader {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        };
        health
            .set_service_status("leasehold.v1.FrontendSession", status)
            .await;
        if leading.changed().await.is_err() {
            return;
        }
    }
}

/// Waits for a fatal error in Raft, the disk or the machine.
async fn watch_failures(
    mut raft: watch::Receiver<Option<String>>,
    mut machine: watch::Receiver<Option<String>>,
    ended: watch::Sender<Option<StopReason>>,
) {
    tokio::select! {
        // Prefer the machine's reason: Raft knows only that it failed.
        biased;
        Ok(reason) = machine.wait_for(Option::is_some) => failed(&reason, &ended),
        Ok(reason) = raft.wait_for(Option::is_some) => failed(&reason, &ended),
        else => {}
    }
}

fn failed(reason: &Option<String>, ended: &watch::Sender<Option<StopReason>>) {
    if let Some(reason) = reason {
        end(ended, StopReason::Failed(reason.clone()));
    }
}

impl fmt::Debug for StoreHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreHandle")
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

impl StoreHandle {
    /// The bound address, with the actual port if port 0 was configured.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The node's certificates, with the revocations that the store has recorded.
    #[must_use]
    pub fn security(&self) -> &Security {
        &self.credentials.security
    }

    /// Returns a function that checks the credentials of HTTP clients. It has its own connection to the leader.
    #[must_use]
    pub fn authenticate(&self) -> Authenticate {
        let authenticator = Authenticator::new(&self.credentials);
        Arc::new(move |credential| {
            let authenticator = Arc::clone(&authenticator);
            async move { authenticator.check(&credential).await }.boxed()
        })
    }

    /// Replaces the hooks, lookups and backup schedule, and reads their files again. `config` is an error if the
    /// node's file could not be loaded. After a failure, the previous ones stay in use and the node reports a problem.
    pub fn reload(&self, config: Result<&StoreConfig, String>) -> Result<(), String> {
        let opened = config
            .clone()
            .and_then(|config| Integrations::open(config).map_err(|error| error.to_string()));
        self.replica.lock().node_file.reload_failed = opened.is_err();
        self.integrations.send_replace(opened?);
        self.backups.reload(config?.backup.clone());
        Ok(())
    }

    /// Watches whether this node is the leader and serving frontends.
    #[must_use]
    pub fn leading(&self) -> watch::Receiver<bool> {
        self.leading.clone()
    }

    /// Subscribes to Raft's metrics.
    #[must_use]
    pub fn metrics(&self) -> watch::Receiver<NodeMetrics> {
        self.node.metrics()
    }

    /// Computes fresh Raft metrics, omitting an unreachable leader.
    #[must_use]
    pub fn metrics_now(&self) -> NodeMetrics {
        self.node.metrics_now()
    }

    /// Acquires and releases the machine's lock, so that a watchdog can detect a stuck node.
    pub fn wait_for_machine(&self) {
        drop(self.replica.lock());
    }

    /// Collects the node's metrics. Blocks for a time that grows with the number of pools.
    #[must_use]
    pub fn store_metrics(&self) -> StoreMetrics {
        let node_health = self.node_health.borrow().clone();
        metrics::collect(&self.node, node_health)
    }

    /// Waits until the node stops and returns the reason.
    pub async fn wait(&self) -> StopReason {
        let mut stopped = self.stopped.clone();
        tokio::select! {
            biased;
            reason = stopped.wait_for(Option::is_some) => match reason {
                Ok(reason) => reason.clone().unwrap_or(StopReason::Requested),
                Err(_) => StopReason::Requested,
            },
            () = self.stop.cancelled() => StopReason::Requested,
        }
    }

    /// Prepares for a planned stop. One of two voters leaves the other as the only one, if the witness would do that
    /// anyway after an outage.
    pub fn give_up_vote(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if self.has_witness && self.node.give_up_vote().await {
                tracing::info!(
                    event = "vote_given_up",
                    "the other node is the only voter until this one returns"
                );
            }
        })
    }

    /// Stops the node: redirects frontends, flushes pending data and closes the databases. Idempotent.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        self.shutdown_inner().boxed()
    }

    async fn shutdown_inner(&self) {
        self.stop.cancel();
        let tasks = std::mem::take(&mut *self.tasks.lock());
        for task in &tasks {
            task.abort();
        }

        self.replica.lock().follow(None);
        self.node.shutdown().await;

        let server = self.server.lock().take();
        if let Some(mut server) = server
            && tokio::time::timeout(SHUTDOWN_GRACE, &mut server)
                .await
                .is_err()
        {
            server.abort();
        }

        let history = self.replica.lock().history.clone();
        if let Some(history) = history {
            history.close();
        }
    }
}
