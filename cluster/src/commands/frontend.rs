//! `leasehold frontend -c FILE`.

use std::sync::Arc;

use leasehold_frontend::process::{FrontendConfig, FrontendProcess, LockFile, StartError};

use super::{NodeCommand, logging, signals};
use crate::cli::runtime;
use crate::config::FrontendFile;
use crate::exit::{ExitKind, Failure};
use crate::monitoring::{self, WatchedFrontend};

/// Serves until SIGTERM or SIGINT, then stops cleanly: promises nothing new, tells the store everything, and gives the
/// ranges back.
///
/// # Errors
/// Configuration errors with file, line and field; why it cannot start; why it ended by itself.
pub fn run(command: &NodeCommand) -> Result<(), Failure> {
    let file = FrontendFile::load(&command.config).map_err(|e| Failure::new(ExitKind::Configuration, e))?;
    logging::begin(file.log);
    let runtime = runtime()?;
    let metrics = monitoring::listen(file.metrics.map(|metrics| metrics.listen))?;
    let process = process(file)?;
    let security = process.security.clone();
    let running = FrontendProcess::start(process).map_err(|e| Failure::new(kind_of(&e), e))?;
    let watched = Arc::new(WatchedFrontend {
        figures: running.figures(),
        leasequeries: running.leasequeries(),
        security,
    });
    let ended = running.wait();
    runtime.block_on(async {
        tokio::select! {
            () = signals::serve_until_asked_to_stop(watched, metrics) => {}
            // Log reference: The frontend's packet thread exited, so the frontend is shutting down. Restart
            // it and report a bug, including the preceding log lines.
            () = ended => tracing::error!(event = "packet_thread_ended", "the packet thread has failed"),
        }
    });
    // The frontend's own threads do the rest, so this call may block the runtime.
    running.shutdown().map(|_| ()).map_err(|e| Failure::new(ExitKind::Other, e))
}

fn process(file: FrontendFile) -> Result<FrontendConfig, Failure> {
    let security = file.security.open().map_err(|e| Failure::new(ExitKind::Configuration, e))?;
    Ok(FrontendConfig {
        frontend: file.name,
        cluster: file.cluster,
        stores: file.store,
        listen: file.listen,
        interfaces: file.interfaces,
        security,
        status_socket: file.status_socket,
        lock_file: file.lock_file.map_or(LockFile::Usual, LockFile::At),
        hash_key: None,
        overload: file.overload,
        leasequery: file.leasequery,
    })
}

/// Whether the configuration is to blame: it is for a wrong certificate or address, not for a port that is in use.
fn kind_of(error: &StartError) -> ExitKind {
    match error {
        StartError::NoStore | StartError::WrongCertificate { .. } => ExitKind::Configuration,
        _ => ExitKind::Other,
    }
}
