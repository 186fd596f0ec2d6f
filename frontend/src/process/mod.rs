//! Puts a frontend process together: engine, packet thread, watch over interfaces, session with the store, status
//! socket.
//!
//! Owns which work runs in which thread, the start, the clean stop, and the messages about both. The engine decides
//! about leases. The `leasehold` command reads files, installs signal handlers and sets up logging. In: a
//! [`FrontendConfig`]. Out: [`Running`].
//!
//! Threads: `packets` runs the engine between receiving and sending, and each `sender` helps it in an overload;
//! `interfaces` checks the interfaces five times a second; one tokio worker keeps the session and answers on the status
//! socket. They exchange data through queues for which the packet thread never waits. Invariants: a frontend starts even
//! if it finds no store, and goes on serving if it loses the store. A clean stop tells the store everything or says that
//! it could not, within [`STOP_WITHIN`].
//! Source: FO-904 (service without the store), docs/design/safety.md#r4-autonomy.

mod config;
mod error;
mod figures;
mod handler;
mod health;
pub mod host_lock;
mod link_log;
mod lock_place;
mod relay_log;
mod reporter;
mod running;
mod send_log;
mod shed;
pub mod status_socket;
mod survival_log;

#[cfg(test)]
mod tests;

pub use config::{FrontendConfig, FrontendInterface, LockFile, Overload};
pub use error::StartError;
pub use figures::FrontendFigures;
pub use handler::EngineHandler;
pub use running::{FrontendStatus, Running, STOP_WITHIN, Stopped};

use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::identity::Role;
use leasehold_proto::tls::{Security, endpoint};
use tokio::sync::watch;

use crate::engine::admission::Bounds;
use crate::engine::{Engine, Limits, Settings};
use crate::io::interfaces::SCAN_PERIOD;
use crate::io::neighbours::NeighboursMax;
use crate::io::{
    InterfaceConfig, InterfaceWatch, PacketLoop, PacketStats, ServerSocket, SocketConfig, Waker,
};
use crate::leasequery::Leasequery;
use crate::session::{SessionConfig, SessionState, inbox, keep};
use host_lock::{HostLock, HostLockError};

/// Pause before the session task is started again after a panic, which is a bug.
const AFTER_PANIC: Duration = Duration::from_secs(1);

/// Starts frontends.
#[derive(Debug)]
pub struct FrontendProcess;

impl FrontendProcess {
    /// Starts a frontend. On return its socket is open and its interfaces were checked once. It needs no store to
    /// start. May be called inside or outside a tokio runtime: it has its own.
    ///
    /// # Errors
    /// [`StartError`], as text for the operator; nothing is left running.
    pub fn start(config: FrontendConfig) -> Result<Running, StartError> {
        check(&config)?;
        let mut hash_key = [0; 16];
        match config.hash_key {
            Some(key) => hash_key = key,
            None => getrandom::fill(&mut hash_key).map_err(StartError::Entropy)?,
        }
        let Overload { priorities, receive_buffer_len, .. } = config.overload;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let socket =
            Arc::new(ServerSocket::open(&SocketConfig { local: config.listen, receive_buffer_len })?);
        tell_receive_buffer(&socket, receive_buffer_len);
        tell_of_start(&config);
        let waker = Waker::new()?;
        // A socket that is bound to one address receives no multicast. So its interfaces are watched, but no groups
        // are joined.
        let hears_multicast = config.listen.ip().is_unspecified();
        let interfaces = config.interfaces.iter().map(|interface| InterfaceConfig {
            name: interface.name.clone(),
            clients: interface.link.is_some() && hears_multicast,
            site: interface.relays && hears_multicast,
        });
        let watch_over = InterfaceWatch::start(Arc::clone(&socket), interfaces.collect(), waker.clone())?;
        let table = watch_over.table();
        let (status_listener, status_file) = match &config.status_socket {
            None => (None, None),
            Some(path) => status_socket::open(path).map(|(listener, file)| (Some(listener), Some(file)))?,
        };
        let address = socket.local_addr();
        let start = |leasequery| {
            Leasequery::start(
                leasequery,
                (config.frontend.clone(), address),
                (&config.stores, &config.security),
                waker.clone(),
            )
        };
        let (leasequery, queries) =
            config.leasequery.clone().map(start).transpose().map_err(StartError::Leasequery)?.unzip();
        let stats = Arc::new(PacketStats::default());
        let (session_inbox, from_session) = inbox(waker.clone());
        let (requests, requests_taken) = std::sync::mpsc::channel();
        let (alive, ended) = watch::channel(());
        let (budget, published) = watch::channel(None);
        let (figures, figures_read) = watch::channel(None);
        let (report, report_read) = watch::channel(Default::default());
        let (state, session) = watch::channel(SessionState::Searching { problem: None });
        let mut engine = Engine::new(Settings {
            frontend: config.frontend.clone(),
            hash_key,
            limits: Limits::in_service(),
        });
        let host_lock = take_lock(&config);
        engine.set_host_proof(host_lock.as_ref().map(HostLock::proof));
        let handler = EngineHandler::new(handler::Parts {
            engine,
            interfaces: config.interfaces.clone(),
            table: Arc::clone(&table),
            stats: Arc::clone(&stats),
            from_session,
            queries,
            requests: requests_taken,
            session: session.clone(),
            budget,
            figures,
            report,
            _host_lock: host_lock,
            _alive: alive,
        });
        let watch_thread = watch_over.spawn(SCAN_PERIOD)?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("session")
            .enable_all()
            .build()
            .map_err(StartError::Runtime)?;
        let packets = PacketLoop {
            socket,
            interfaces: table,
            waker: waker.clone(),
            stats,
            admission: priorities.then(|| (hash_key, Bounds::default())),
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
            cluster: config.cluster,
            stores: config.stores,
            security: config.security,
            report: report_read,
        };
        runtime.spawn(keep_session_running(session_config, session_inbox, state));
        if let Some(listener) = status_listener {
            runtime.spawn(serve_status(listener, published));
        }
        tracing::info!(
            event = "frontend_up",
            "{} is up at {address}; connecting to the store",
            config.frontend
        );
        Ok(Running {
            address,
            requests,
            waker,
            packets: Some(packets),
            watch: Some(watch_thread),
            runtime: Some(runtime),
            leasequery,
            _status_file: status_file,
            session,
            figures: figures_read,
            ended,
        })
    }
}

/// Runs the session task again and again. If it panics, which is a bug, only the connection is lost, not the session.
async fn keep_session_running(
    config: SessionConfig,
    inbox: crate::session::Inbox,
    state: watch::Sender<SessionState>,
) {
    loop {
        let task = tokio::spawn(keep(config.clone(), inbox.clone(), state.clone()));
        match task.await {
            Err(error) if error.is_panic() => {
                // Log reference: The frontend's store session task panicked and is being restarted. Report a
                // bug and include this log line.
                tracing::error!(
                    event = "session_panicked",
                    %error,
                    "the session task panicked and is being restarted; this is a bug"
                );
                tokio::time::sleep(AFTER_PANIC).await;
            }
            _ => return,
        }
    }
}

/// Answers on the status socket. If that fails, the frontend still serves its clients.
async fn serve_status(
    listener: std::os::unix::net::UnixListener,
    published: watch::Receiver<status_socket::Published>,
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

/// Takes the lock that proves a predecessor gone (R6), and logs where it is. Without the lock the frontend still
/// serves.
fn take_lock(config: &FrontendConfig) -> Option<HostLock> {
    let environment = |variable: &str| std::env::var(variable).ok();
    type Take = fn(&std::path::Path) -> Result<HostLock, HostLockError>;
    let (places, take): (_, Take) = match &config.lock_file {
        LockFile::None => return None,
        LockFile::At(path) => (vec![path.clone()], HostLock::take),
        LockFile::Usual => {
            let places = lock_place::usual_places(&config.cluster, &config.frontend, &environment);
            (places, HostLock::take_among_others)
        }
    };
    let mut problems = Vec::new();
    for place in places {
        match take(&place) {
            Ok(lock) => {
                let is_new = lock.proof().holding == 1;
                match lock_place::why_lost(&place, &environment).filter(|_| is_new) {
                    // Log reference: The lock file was just created, in a directory that systemd may remove.
                    // This is expected on the first start. If it recurs, set `lock_file` to a path that
                    // survives restarts.
                    Some(why) => tracing::warn!(
                        event = "lock_file_new",
                        "lock file {} is new and cannot prove that a previous process has terminated, so \
                         ranges stay closed longer after a crash. The file may not survive restarts: {why}",
                        place.display()
                    ),
                    None => {
                        tracing::info!(event = "lock_file_held", "acquired lock file {}", place.display())
                    }
                }
                return Some(lock);
            }
            Err(error) => {
                let is_held = matches!(error, HostLockError::Held { .. });
                problems.push(error.to_string());
                // Do not try another place: that would hide that two processes run.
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

/// Logs what the security settings leave open (no TLS, or no revocation list), and warns if the kernel has room for
/// few neighbours.
fn tell_of_start(config: &FrontendConfig) {
    if let Some(words) = config.security.what_is_open() {
        tracing::warn!(event = "security_open", "{words}");
    }
    if config.interfaces.iter().any(|interface| interface.link.is_some()) {
        match NeighboursMax::read() {
            Ok(bound) => {
                if let Some(words) = bound.words() {
                    tracing::info!(event = "neighbour_table_small", "{words}");
                }
            }
            Err(error) => tracing::debug!(%error, "cannot read the neighbour table limit"),
        }
    }
}

/// Warns if the kernel gave a smaller receive buffer than was asked for. What the kernel drops is dropped without
/// regard to rank.
fn tell_receive_buffer(socket: &ServerSocket, asked_len: usize) {
    // The kernel reports double the size that it was asked for, because it counts its own overhead.
    match socket.receive_buffer_len() {
        // Log reference: The receive buffer is smaller than requested. Raise `net.core.rmem_max` and restart
        // the frontend. On a small site, you can lower `receive_buffer_bytes` instead.
        Ok(given) if given / 2 < asked_len => tracing::warn!(
            event = "receive_buffer_small",
            "the kernel limited the receive buffer to {} bytes (requested {asked_len}), so messages can be \
             lost during bursts. Raise the sysctl net.core.rmem_max, or grant CAP_NET_ADMIN",
            given / 2
        ),
        Ok(_) => {}
        Err(error) => {
            // Log reference: The receive buffer size could not be read. Check `net.core.rmem_max` manually.
            tracing::warn!(event = "receive_buffer_unknown", %error, "cannot read the receive buffer size")
        }
    }
}

fn check(config: &FrontendConfig) -> Result<(), StartError> {
    if config.stores.is_empty() {
        return Err(StartError::NoStore);
    }
    for store in &config.stores {
        endpoint(store)?;
    }
    let Security::Mutual(tls) = &config.security else { return Ok(()) };
    let material = tls.current();
    let found = material.identity();
    let fits = found.cluster() == config.cluster
        && found.role() == Role::Frontend
        && found.name() == config.frontend.as_str();
    if fits {
        Ok(())
    } else {
        let wanted = format!("leasehold://{}/{}/{}", config.cluster, Role::Frontend, config.frontend);
        Err(StartError::WrongCertificate { wanted, found: found.to_string() })
    }
}
