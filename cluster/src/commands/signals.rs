//! Runs a process's monitoring until it receives a shutdown signal.

use std::net::TcpListener;
use std::sync::Arc;

use tokio::signal::unix::{SignalKind, signal};

use crate::monitoring::{self, Monitored};

/// Returns on SIGTERM or SIGINT. systemd is notified of readiness only after the handlers are installed.
pub(super) async fn serve_until_signal(process: Arc<dyn Monitored>, metrics: Option<TcpListener>) {
    match signal(SignalKind::terminate())
        .and_then(|first| Ok((first, signal(SignalKind::interrupt())?)))
    {
        Ok((mut terminate, mut interrupt)) => {
            let signal = tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                _ = interrupt.recv() => "SIGINT",
                never = monitoring::monitor(process, metrics) => never,
            };
            tracing::info!(event = "stopping", "received {signal}, shutting down");
        }
        // Log reference: The process could not install its signal handlers and is shutting down. Check its
        // resource limits and sandbox settings.
        Err(error) => {
            tracing::error!(event = "signals_failed", %error, "cannot install signal handlers, shutting down")
        }
    }
    monitoring::notify_stopping();
}
