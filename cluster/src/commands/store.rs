//! `leasehold store -c FILE`.

use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_config::ConfigErrors;
use leasehold_http::server::{HttpConfig, Node, Stats};
use leasehold_proto::v1::SharedSettings;
use leasehold_store::{
    RestoreFrom, StartError, StopReason, StoreConfig, StoreHandle, StoreProcess,
};
use leasehold_store_raft::OnDamage;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::spawn_blocking;

use super::signals;
use crate::config::{StoreFile, shared};
use crate::logging;
use crate::monitoring::{self, Monitored, MonitoredStore};

/// How long a stopped node waits for background work, such as a backup on a mount that hangs.
const EXIT_GRACE: Duration = Duration::from_secs(2);

/// Arguments of `leasehold store`.
#[derive(Args, Debug)]
pub(crate) struct StoreCommand {
    /// Node file (validate it with `leasehold config check FILE`).
    #[arg(short = 'c', long, value_name = "FILE")]
    config: PathBuf,
    /// Rejoin the cluster as a new member if the data on disk is damaged or unreadable.
    ///
    /// The damaged data is moved to `damaged-N`, and the node receives a fresh copy from the leader. Use this
    /// only while the other nodes have a quorum.
    #[arg(long)]
    rejoin: bool,
    /// Restore the cluster from a backup or export.
    ///
    /// Accepts a file written by `leasehold backup` or `leasehold store-export`. Use this only if
    /// quorum is permanently lost, and prefer `leasehold recover`. Start every node with an empty data
    /// directory and the same file and options. With `bootstrap = false` in the node file, an export can be
    /// restored only once, which is recorded in EXPORT.restored.
    ///
    /// Unless running frontends hand over their leases, each pool waits until any leases missing from
    /// the file have expired, which can take days. Hashed address pools of /68 or larger do not wait. See docs/guides/recovery.md.
    #[arg(long, value_name = "EXPORT")]
    restore: Option<PathBuf>,
    /// Grant ranges immediately after the restore (risks duplicate assignments).
    ///
    /// Leases that are missing from the backup may still be in use, so an address may be assigned twice.
    #[arg(long, requires = "restore")]
    without_waiting: bool,
    /// Confirm that the network configuration and host reservations have not changed since the backup was taken.
    ///
    /// Host reservations then work immediately, even if no frontend survived.
    #[arg(long, requires = "restore", conflicts_with = "without_waiting")]
    same_network: bool,
}

/// Runs until SIGTERM, SIGINT or a fatal error. SIGHUP reloads hooks, lookups and the backup schedule.
pub(crate) fn run(command: &StoreCommand) -> Result<(), Failure> {
    let file =
        StoreFile::load(&command.config).map_err(|e| Failure::new(ExitKind::Configuration, e))?;
    if let Some(files) = file
        .http
        .as_ref()
        .and_then(|http| http.certificate.as_ref())
    {
        files
            .check()
            .map_err(|error| Failure::new(ExitKind::Configuration, format!("[http]: {error}")))?;
    }

    logging::init(file.log);
    let mut process = file.usable_process(&command.config);
    let settings = process.shared_settings.clone();
    if command.rejoin {
        process.on_damage = OnDamage::Rejoin;
    }
    process.restore = command.restore.clone().map(|file| RestoreFrom {
        file,
        without_waiting: command.without_waiting,
        same_network: command.same_network,
    });

    // Resolve this now, because an upgrade may replace the file.
    let program = std::env::current_exe().unwrap_or_else(|_| "leasehold".into());
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::other(format!("cannot start the runtime: {error}")))?;

    let result = runtime.block_on(async {
        let hangups = signal(SignalKind::hangup())
            .map_err(|error| Failure::other(format!("cannot handle SIGHUP: {error}")))?;
        let running = Arc::new(
            StoreProcess::start(process)
                .await
                .map_err(|e| Failure::new(exit_kind(&e), e))?,
        );

        let stopped = async {
            let reason = running.wait().await;
            if reason == StopReason::Restart {
                tracing::info!(event = "restarting", "restarting to continue the recovery");
                // Shut down while signals are still handled, so that a request to stop is not lost.
                running.shutdown().await;
            }
            reason
        };

        // Bind only after startup, which waits for this node's previous process to exit.
        let listening = listen(&file, &running);
        let reason = match listening {
            Ok((monitored, metrics)) => tokio::select! {
                () = signals::serve_until_signal(monitored, metrics) => StopReason::Requested,
                reason = stopped => reason,
                never = reload_on_hangup(hangups, &command.config, &file, settings, &running) => never,
            },
            Err(failure) => StopReason::Failed(failure.message),
        };

        if reason == StopReason::Requested {
            running.give_up_vote().await;
        }
        running.shutdown().await;
        match reason {
            StopReason::Requested => Ok(()),
            // Replacing the process releases all state and keeps the PID, so no supervisor is needed.
            StopReason::Restart => {
                // Lines that the writer thread has not written yet would be lost.
                logging::shutdown();
                let error = Command::new(program)
                    .args(std::env::args_os().skip(1))
                    .exec();
                Err(Failure::other(format!(
                    "cannot restart: {error}; start this node again to continue"
                )))
            }
            StopReason::Failed(message) => {
                // Log reference: The store node has stopped because of the failure in the message. See
                // `store_stops`.
                tracing::error!(event = "stopped_by_failure", "stopped: {message}");
                Err(Failure::other(message))
            }
        }
    });

    runtime.shutdown_timeout(EXIT_GRACE);
    result
}

/// Opens the metrics port and starts the HTTP API, if they are configured.
fn listen(
    file: &StoreFile,
    running: &Arc<StoreHandle>,
) -> Result<(Arc<MonitoredStore>, Option<TcpListener>), Failure> {
    let metrics = monitoring::listen(file.metrics.map(|metrics| metrics.listen))?;
    let http = match &file.http {
        Some(config) => serve_http(config.clone(), running)?,
        None => Arc::default(),
    };

    let monitored = MonitoredStore {
        node: Arc::clone(running),
        http,
    };
    Ok((Arc::new(monitored), metrics))
}

/// `started` is the file's content when the node started, and `settings` is what it reported then.
async fn reload_on_hangup(
    mut hangups: Signal,
    path: &Path,
    started: &StoreFile,
    settings: Option<SharedSettings>,
    running: &Arc<StoreHandle>,
) -> StopReason {
    while hangups.recv().await.is_some() {
        let file = StoreFile::load(path);
        if let Err(error) = reload(running, &file, path, settings.clone()).await {
            // Log reference: The node file or a file that it names is invalid, so the previous hooks and lookups stay in
            // use. Correct it and reload again.
            tracing::error!(
                event = "reload_failed",
                "cannot reload the node file: {error}"
            );
            continue;
        }

        tracing::info!(
            event = "reloaded",
            "reloaded hooks and lookups, and the backup schedule"
        );

        // Compare the rest of the file, ignoring what has just been reloaded.
        if let Ok(mut file) = file {
            file.process.hooks.clone_from(&started.process.hooks);
            file.process.lookups.clone_from(&started.process.lookups);
            file.process.backup.clone_from(&started.process.backup);
            if file != *started {
                // Log reference: Only hooks, lookups and the backup schedule are reloaded. Restart the node to apply the
                // other changes.
                tracing::warn!(
                    event = "restart_needed",
                    "the node file has other changes, which need a restart"
                );
            }
        }
    }
    std::future::pending().await
}

/// Runs on another thread, because it looks at paths that may hang, and signals must still be handled.
async fn reload(
    running: &Arc<StoreHandle>,
    file: &Result<StoreFile, ConfigErrors>,
    path: &Path,
    started: Option<SharedSettings>,
) -> Result<(), String> {
    let running = Arc::clone(running);
    let file = file.as_ref().cloned().map_err(ToString::to_string);
    let path = path.to_owned();

    let reloading = spawn_blocking(move || {
        let process = file.map(|file| reloaded_process(&file, &path, started));
        running.reload(process.as_ref().map_err(String::clone))
    });
    reloading.await.map_err(|error| error.to_string())?
}

fn reloaded_process(file: &StoreFile, path: &Path, started: Option<SharedSettings>) -> StoreConfig {
    let settings = started.zip(file.shared_settings(path));
    StoreConfig {
        shared_settings: settings.map(|(started, new)| shared::after_reload(started, new)),
        ..file.process.clone()
    }
}

fn serve_http(config: HttpConfig, running: &Arc<StoreHandle>) -> Result<Arc<Stats>, Failure> {
    let handle = Arc::clone(running);
    let node = Node {
        address: running.address(),
        security: running.security().clone(),
        authenticate: running.authenticate(),
        is_ready: Arc::new(move || handle.readiness().is_ok()),
    };
    node.serve(config, leasehold_console::server::FILES)
}

/// Wrong names and certificates are configuration errors; port and disk failures are not.
fn exit_kind(error: &StartError) -> ExitKind {
    match error {
        StartError::Tls(_)
        | StartError::Name(_)
        | StartError::Witness(_)
        | StartError::WrongCertificate { .. } => ExitKind::Configuration,
        _ => ExitKind::Other,
    }
}
