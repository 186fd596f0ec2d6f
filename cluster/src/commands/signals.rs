//! Waits for the signal that asks a process to stop cleanly, and has the process watched meanwhile.

use std::net::TcpListener;
use std::sync::Arc;

use tokio::signal::unix::{SignalKind, signal};

use crate::monitoring::{self, Watched};

/// Returns at SIGTERM or SIGINT. Systemd hears that the process is up only once these signals are caught.
pub(super) async fn serve_until_asked_to_stop(process: Arc<dyn Watched>, metrics: Option<TcpListener>) {
    match signal(SignalKind::terminate()).and_then(|first| Ok((first, signal(SignalKind::interrupt())?))) {
        Ok((mut terminate, mut interrupt)) => {
            let signal = tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                _ = interrupt.recv() => "SIGINT",
                never = monitoring::watch(process, metrics) => never,
            };
            tracing::info!(event = "stopping", "received {signal}, shutting down");
        }
        // Log reference: The process could not install its signal handlers and is shutting down. Check its
        // resource limits and sandbox settings.
        Err(error) => {
            tracing::error!(event = "signals_failed", %error, "cannot install signal handlers, shutting down")
        }
    }
    monitoring::tell_stopping();
}
