//! Assembles a frontend process from the engine, packet thread, interface monitor, store session and status socket.
//! The `leasehold` binary reads files, installs signal handlers and sets up logging.
//!
//! Threads: `packets` runs the engine, and `sender` threads send for it under overload. `interfaces` polls the
//! interfaces five times per second, and `working-set` and `saved-files` sync files. One tokio worker runs the session
//! and the status socket. They communicate through queues on which the packet thread never blocks.
//!
//! A frontend starts without the store and keeps serving if it loses it (FO-904, docs/design/safety.md#r4-autonomy).
//! Within [`STOP_TIMEOUT`], a graceful shutdown either reports all updates to the store or seals its journal.

mod config;
mod error;
mod handle;
mod handler;
mod hardware;
mod health;
pub mod host_lock;
mod journal_files;
mod link_log;
mod local_file;
mod lock_path;
mod metrics;
mod pool_figures;
mod relay_log;
mod reporter;
mod saved_files;
mod send_log;
mod shed;
mod sink;
pub mod status_socket;
mod survival_log;
mod tick_timer;
mod unanswered;

#[cfg(test)]
mod tests;

pub use config::{FrontendConfig, FrontendInterface, LockFile, Overload};
pub use error::StartError;
pub use handle::{FrontendHandle, FrontendStatus, STOP_TIMEOUT, ShutdownOutcome};
pub use handler::EngineHandler;
pub use metrics::FrontendMetrics;

use std::net::SocketAddrV6;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use leasehold_frontend_core::engine::overload::Bounds;
use leasehold_frontend_core::engine::{Engine, Limits, Settings};
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::tls::{Security, endpoint};
use tokio::sync::watch;

use crate::io::interfaces::SCAN_PERIOD;
use crate::io::link_layer::LinkLayerResolver;
use crate::io::neighbours::NeighboursMax;
use crate::io::{
    InterfaceConfig, InterfaceMonitor, PacketLoop, PacketStats, ServerSocket, SocketConfig, Waker,
};
use crate::leasequery::{Leasequery, UdpQueries};
use crate::session::{SessionConfig, SessionState, inbox, maintain};
use host_lock::{HostLock, HostLockError};
use journal_files::JournalFiles;

/// The delay before restarting a panicked session task.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Starts frontends.
#[derive(Debug)]
pub struct FrontendProcess;

impl FrontendProcess {
    /// Starts a frontend, without waiting for the store. On return its socket is open and its interfaces have been
    /// scanned once. It has its own tokio runtime, and may be called from inside another.
    ///
    /// On error, nothing is left running.
    pub fn start(config: FrontendConfig) -> Result<FrontendHandle, StartError> {
        validate_config(&config)?;

        let hash_key = config.hash_key.map_or_else(random_key, Ok)?;
        let socket = open_socket(&config)?;
        log_startup_warnings(&config);

        let waker = Waker::new()?;
        let monitor = InterfaceMonitor::start(
            Arc::clone(&socket),
            monitored_interfaces(&config),
            waker.clone(),
        )?;
        let table = monitor.table();
        let link_layers = open_link_layers(&config)?;

        let (status_listener, status_file) = match &config.status_socket {
            None => (None, None),
            Some(path) => {
                status_socket::open(path).map(|(listener, file)| (Some(listener), Some(file)))?
            }
        };
        let address = socket.local_addr();
        let (leasequery, queries) = start_leasequery(&config, address, &waker)?.unzip();

        let stats = Arc::new(PacketStats::default());
        let (session_inbox, from_session) = inbox(waker.clone());
        let (requests, requests_rx) = std::sync::mpsc::channel();
        let (alive, ended) = watch::channel(());
        let (budget, published) = watch::channel(None);
        let (metrics, metrics_rx) = watch::channel(None);
        let (report, report_rx) = watch::channel(Default::default());
        let (state, session) = watch::channel(SessionState::Searching { problem: None });

        let (engine, host_lock, journal) = start_engine(&config, hash_key, &waker);
        let handler = EngineHandler::new(handler::Parts {
            engine,
            interfaces: config.interfaces.clone(),
            table: Arc::clone(&table),
            stats: Arc::clone(&stats),
            link_layers,
            from_session,
            queries,
            requests: requests_rx,
            session: session.clone(),
            budget,
            metrics,
            report,
            lacks_journal: journal.is_none() && expects_journal(&config),
            journal,
            _host_lock: host_lock,
            _alive: alive,
        });

        let monitor_thread = monitor.spawn(SCAN_PERIOD)?;
        let runtime = session_runtime()?;

        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let packets = PacketLoop {
            socket,
            interfaces: table,
            waker: waker.clone(),
            stats,
            overload_queue: config
                .overload
                .priorities
                .then(|| (hash_key, Bounds::default())),
            send_threads: config.overload.send_threads_for(cores),
        };
        let packets = match packets.spawn(handler) {
            Ok(packets) => packets,
            Err(error) => {
                // An ordinary drop would panic inside another runtime.
                runtime.shutdown_background();
                return Err(error.into());
            }
        };

        let session_config = SessionConfig {
            frontend: config.frontend.clone(),
            cluster: config.cluster,
            stores: config.stores,
            security: config.security,
            shared_settings: config.shared_settings,
            report: report_rx,
        };
        runtime.spawn(supervise_session(session_config, session_inbox, state));
        if let Some(listener) = status_listener {
            runtime.spawn(serve_status(listener, published));
        }

        tracing::info!(
            event = "frontend_up",
            "{} is up at {address}; connecting to the store",
            config.frontend
        );
        Ok(FrontendHandle {
            address,
            requests,
            waker,
            packets: Some(packets),
            monitor: Some(monitor_thread),
            runtime: Some(runtime),
            leasequery,
            _status_file: status_file,
            session,
            metrics: metrics_rx,
            ended,
        })
    }
}

fn random_key() -> Result<[u8; 16], StartError> {
    let mut key = [0; 16];
    getrandom::fill(&mut key).map_err(StartError::Entropy)?;
    Ok(key)
}

/// Opens the DHCPv6 socket, and warns if its buffer is smaller than configured.
fn open_socket(config: &FrontendConfig) -> Result<Arc<ServerSocket>, StartError> {
    let receive_buffer_len = config.overload.receive_buffer_len;
    let socket = ServerSocket::open(&SocketConfig {
        local: config.listen,
        receive_buffer_len,
    })?;
    check_receive_buffer(&socket, receive_buffer_len);
    Ok(Arc::new(socket))
}

/// The configured interfaces, with the multicast groups to join on each.
fn monitored_interfaces(config: &FrontendConfig) -> Vec<InterfaceConfig> {
    // A socket bound to one address receives no multicast, so its interfaces are monitored without joining groups.
    let receives_multicast = config.listen.ip().is_unspecified();
    let interfaces = config.interfaces.iter().map(|interface| InterfaceConfig {
        name: interface.name.clone(),
        clients: interface.link.is_some() && receives_multicast,
        site: interface.relays && receives_multicast,
    });
    interfaces.collect()
}

/// Opens the resolver of MAC addresses, which only directly attached clients need.
fn open_link_layers(config: &FrontendConfig) -> Result<Option<LinkLayerResolver>, StartError> {
    let has_clients = config
        .interfaces
        .iter()
        .any(|interface| interface.link.is_some());
    has_clients
        .then(LinkLayerResolver::open)
        .transpose()
        .map_err(StartError::Neighbours)
}

/// Creates the engine, and gives it what the lock file and the journal prove about the previous process (R6, R12).
fn start_engine(
    config: &FrontendConfig,
    hash_key: [u8; 16],
    waker: &Waker,
) -> (Engine, Option<HostLock>, Option<JournalFiles>) {
    let mut engine = Engine::new(Settings {
        frontend: config.frontend.clone(),
        hash_key,
        limits: Limits::production(),
    });
    let Some((lock, path)) = acquire_lock(config) else {
        return (engine, None, None);
    };

    engine.set_host_proof(Some(lock.proof()));
    let journal = open_journal(config, &lock, &path, &mut engine, waker.clone());
    (engine, Some(lock), journal)
}

/// A journal needs the lock file, so none is expected if that is switched off.
fn expects_journal(config: &FrontendConfig) -> bool {
    config.journal && !matches!(config.lock_file, LockFile::None)
}

/// The runtime for the session and the status socket.
fn session_runtime() -> Result<tokio::runtime::Runtime, StartError> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("session")
        .enable_all()
        .build()
        .map_err(StartError::Runtime)
}

/// Starts the leasequery service, if it is configured.
fn start_leasequery(
    config: &FrontendConfig,
    address: SocketAddrV6,
    waker: &Waker,
) -> Result<Option<(Leasequery, UdpQueries)>, StartError> {
    let Some(leasequery) = &config.leasequery else {
        return Ok(None);
    };

    Leasequery::start(
        leasequery.clone(),
        config.frontend.clone(),
        address,
        &config.stores,
        &config.security,
        waker.clone(),
    )
    .map(Some)
    .map_err(StartError::Leasequery)
}

/// Restarts the session task if it panics, so that such a bug costs only the connection and not the session.
async fn supervise_session(
    config: SessionConfig,
    inbox: crate::session::Inbox,
    state: watch::Sender<SessionState>,
) {
    loop {
        let task = tokio::spawn(maintain(config.clone(), inbox.clone(), state.clone()));
        match task.await {
            Err(error) if error.is_panic() => {
                // Log reference: The frontend's store session task panicked and is being restarted. Report a
                // bug and include this log line.
                tracing::error!(
                    event = "session_panicked",
                    %error,
                    "the session task panicked and is being restarted; this is a bug"
                );
                tokio::time::sleep(RESTART_DELAY).await;
            }
            _ => return,
        }
    }
}

/// Serves the status socket. A failure does not affect DHCP service.
async fn serve_status(
    listener: std::os::unix::net::UnixListener,
    published: watch::Receiver<status_socket::LatestBudget>,
) {
    match tokio::net::UnixListener::from_std(listener) {
        Ok(listener) => status_socket::serve(listener, published).await,
        Err(error) => {
            // Log reference: The status socket failed, so `leasehold frontend-status` cannot query this
            // process. Fix the reported error and restart the frontend.
            tracing::warn!(event = "status_socket_failed", %error, "cannot serve the status socket")
        }
    }
}

/// Acquires the host lock, which proves that a predecessor has terminated (R6), and logs the result. The frontend
/// still serves without it.
fn acquire_lock(config: &FrontendConfig) -> Option<(HostLock, PathBuf)> {
    type Acquire = fn(&Path) -> Result<HostLock, HostLockError>;
    let (paths, acquire): (_, Acquire) = match &config.lock_file {
        LockFile::None => return None,
        LockFile::At(path) => (vec![path.clone()], HostLock::acquire),
        LockFile::Default => {
            let paths = lock_path::default_paths(&config.cluster, &config.frontend, &environment);
            (paths, HostLock::acquire_in_shared_dir)
        }
    };

    let mut problems = Vec::new();
    for lock_path in paths {
        match acquire(&lock_path) {
            Ok(lock) => {
                log_acquired_lock(&lock, &lock_path);
                return Some((lock, lock_path));
            }
            Err(error) => {
                let is_held = matches!(error, HostLockError::Held { .. });
                problems.push(error.to_string());
                // Trying another path would hide that two processes are running.
                if is_held {
                    break;
                }
            }
        }
    }

    // Log reference: No lock file is usable, so ranges will stay closed longer after a crash. Set `lock_file`
    // to a path that the frontend can write to.
    tracing::warn!(
        event = "no_lock_file",
        "no lock file is usable, so this frontend's ranges will stay closed longer after a crash: {}",
        problems.join("; ")
    );
    None
}

/// Logs the lock file, with a warning if it is new and may not survive a restart.
fn log_acquired_lock(lock: &HostLock, path: &Path) {
    let is_new = lock.proof().generation == 1;
    if is_new && let Some(reason) = lock_path::why_ephemeral(path, &environment) {
        // Log reference: The lock file was just created, in a directory that systemd may remove.
        // This is expected on the first start. If it recurs, set `lock_file` to a path that
        // survives restarts.
        tracing::warn!(
            event = "lock_file_new",
            "lock file {} is new and cannot prove that a previous process has terminated, so \
             ranges stay closed longer after a crash. The file may not survive restarts: {reason}",
            path.display()
        );
    } else {
        tracing::info!(
            event = "lock_file_held",
            "acquired lock file {}",
            path.display()
        );
    }
}

/// Opens the journal and the working set (R12). The frontend still serves without them.
fn open_journal(
    config: &FrontendConfig,
    lock: &HostLock,
    lock_path: &Path,
    engine: &mut Engine,
    waker: Waker,
) -> Option<JournalFiles> {
    if !config.journal {
        return None;
    }

    let base = match config.lock_file {
        LockFile::Default => lock_path::default_journal_base(lock_path, &environment),
        _ => lock_path.to_owned(),
    };
    match JournalFiles::open(&base, config, lock.proof(), engine, waker) {
        Ok(files) => Some(files),
        Err(error) => {
            // Log reference: The frontend keeps no journal, so a crash will close its ranges and may lose leases. Set
            // `lock_file` to a path on a local disk, in a directory that the frontend can write to.
            tracing::warn!(
                event = "no_journal",
                "keeping no journal, so a crash will close ranges: {error}"
            );
            None
        }
    }
}

fn environment(variable: &str) -> Option<String> {
    std::env::var(variable).ok()
}

/// Logs weak security settings (no TLS or no revocation list) and a small neighbour table.
fn log_startup_warnings(config: &FrontendConfig) {
    if let Some(warning) = config.security.insecurity_warning() {
        tracing::warn!(event = "security_open", "{warning}");
    }

    if config
        .interfaces
        .iter()
        .any(|interface| interface.link.is_some())
    {
        match NeighboursMax::read() {
            Ok(limit) => {
                if let Some(warning) = limit.warning() {
                    tracing::info!(event = "neighbour_table_small", "{warning}");
                }
            }
            Err(error) => tracing::debug!(%error, "cannot read the neighbour table limit"),
        }
    }
}

/// Warns if the receive buffer is smaller than requested, because the kernel drops datagrams regardless of priority.
fn check_receive_buffer(socket: &ServerSocket, requested_len: usize) {
    // The kernel reports twice the requested size, to cover its overhead.
    match socket.receive_buffer_len() {
        // Log reference: The receive buffer is smaller than requested. Raise `net.core.rmem_max` and restart
        // the frontend. On a small site, you can lower `receive_buffer_bytes` instead.
        Ok(actual) if actual / 2 < requested_len => tracing::warn!(
            event = "receive_buffer_small",
            "the kernel limited the receive buffer to {} bytes (requested {requested_len}), so messages can be \
             lost during bursts. Raise the sysctl net.core.rmem_max, or grant CAP_NET_ADMIN",
            actual / 2
        ),
        Ok(_) => {}
        Err(error) => {
            // Log reference: The receive buffer size could not be read. Check `net.core.rmem_max` manually.
            tracing::warn!(event = "receive_buffer_unknown", %error, "cannot read the receive buffer size")
        }
    }
}

fn validate_config(config: &FrontendConfig) -> Result<(), StartError> {
    if config.stores.is_empty() {
        return Err(StartError::NoStore);
    }
    for store in &config.stores {
        endpoint(store)?;
    }

    let Security::Mutual(tls) = &config.security else {
        return Ok(());
    };

    let material = tls.current();
    let found = material.identity();
    let is_match = found.cluster() == config.cluster
        && found.role() == Role::Frontend
        && found.name() == config.frontend.as_str();
    if is_match {
        Ok(())
    } else {
        let wanted = format!(
            "leasehold://{}/{}/{}",
            config.cluster,
            Role::Frontend,
            config.frontend
        );
        Err(StartError::WrongCertificate {
            wanted,
            found: found.to_string(),
        })
    }
}
