//! `leasehold frontend -c FILE`.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use leasehold_client::{StoreAccess, keep_renewed};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::runtime;
use leasehold_frontend::process::{FrontendConfig, FrontendProcess, LockFile, StartError};

use super::signals;
use crate::config::FrontendFile;
use crate::logging;
use crate::monitoring::{self, MonitoredFrontend};

/// Arguments of `leasehold frontend`.
#[derive(Args, Debug)]
pub(crate) struct FrontendCommand {
    /// Node file (validate it with `leasehold config check FILE`).
    #[arg(short = 'c', long, value_name = "FILE")]
    pub(super) config: PathBuf,
}

/// Serves until SIGTERM or SIGINT. It then stops making promises, reports all leases and returns its ranges.
pub(crate) fn run(command: &FrontendCommand) -> Result<(), Failure> {
    let file = FrontendFile::load(&command.config)
        .map_err(|e| Failure::new(ExitKind::Configuration, e))?;
    logging::init(file.log);

    let runtime = runtime()?;
    let metrics = monitoring::listen(file.metrics.map(|metrics| metrics.listen))?;
    let process_config = process_config(file, &command.config)?;
    let security = process_config.security.clone();
    let access =
        StoreAccess::new(process_config.stores.clone(), security.clone()).with_learned_members();

    let running =
        FrontendProcess::start(process_config).map_err(|e| Failure::new(exit_kind(&e), e))?;
    keep_renewed(access, |problem| {
        // Log reference: The frontend's certificate is due for renewal, which failed for the reason in the message.
        // Clients are still served, and renewal is retried. If the certificate expires, see
        // docs/guides/maintenance.md#replace-an-expired-certificate.
        tracing::warn!(event = "renewal_failed", "{problem}");
    });

    let watched = Arc::new(MonitoredFrontend {
        metrics: running.metrics(),
        leasequeries: running.leasequeries(),
        security,
    });
    let ended = running.wait();
    runtime.block_on(async {
        tokio::select! {
            () = signals::serve_until_signal(watched, metrics) => {}
            // Log reference: The frontend's packet thread exited, so the frontend is shutting down. Restart
            // it and report a bug, including the preceding log lines.
            () = ended => tracing::error!(event = "packet_thread_ended", "the packet thread has failed"),
        }
    });

    // The frontend's own threads do the rest, so this call may block the runtime.
    running.shutdown().map(|_| ()).map_err(Failure::other)
}

fn process_config(mut file: FrontendFile, path: &Path) -> Result<FrontendConfig, Failure> {
    let shared_settings = file.prepare_shared_settings(path);
    let security = file
        .security
        .open()
        .map_err(|e| Failure::new(ExitKind::Configuration, e))?;
    Ok(FrontendConfig {
        frontend: file.name,
        cluster: file.cluster,
        stores: file.store,
        listen: file.listen,
        interfaces: file.interfaces,
        security,
        status_socket: file.status_socket,
        lock_file: lock_file(file.lock_file, file.data)?,
        journal: file.journal,
        working_set: file.working_set,
        installation: file.installation,
        hash_key: None,
        overload: file.overload,
        leasequery: file.leasequery,
        shared_settings,
    })
}

fn lock_file(file: Option<PathBuf>, data: Option<PathBuf>) -> Result<LockFile, Failure> {
    let (None, Some(dir)) = (&file, data) else {
        return Ok(file.map_or(LockFile::Default, LockFile::At));
    };

    let created = DirBuilder::new().recursive(true).mode(0o700).create(&dir);
    created.map_err(|error| {
        Failure::other(format!(
            "cannot create {}: {error}; change `data`",
            dir.display()
        ))
    })?;
    Ok(LockFile::At(dir.join("lock")))
}

/// A wrong certificate or address is a configuration error; a port in use is not.
fn exit_kind(error: &StartError) -> ExitKind {
    match error {
        StartError::NoStore | StartError::WrongCertificate { .. } => ExitKind::Configuration,
        _ => ExitKind::Other,
    }
}
