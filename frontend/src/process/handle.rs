//! The handle to a running frontend's threads.
//!
//! Dropping it stops everything immediately without notifying the store. That is equivalent to a crash: the partner
//! takes over, and R4 covers outstanding promises.

use std::net::SocketAddrV6;
use std::sync::{Arc, mpsc as std_mpsc};
use std::time::Duration;

use leasehold_frontend_core::engine::{Counters, EngineStatus};
use tokio::sync::watch;

use super::handler::{EngineHandler, HandlerRequest, StopOutcome};
use super::metrics::FrontendMetrics;
use super::status_socket::SocketFile;
use crate::io::packet_loop::PacketLoopError;
use crate::io::{InterfaceMonitorThread, PacketThread, Waker};
use crate::leasequery::{Leasequery, LeasequeryCounts};
use crate::session::SessionState;

/// The timeout for a graceful shutdown.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for a status request. The next tick is normally milliseconds away.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// A running frontend.
#[derive(Debug)]
pub struct FrontendHandle {
    pub(super) address: SocketAddrV6,
    pub(super) requests: std_mpsc::Sender<HandlerRequest>,
    pub(super) waker: Waker,
    pub(super) packets: Option<PacketThread<EngineHandler>>,
    pub(super) monitor: Option<InterfaceMonitorThread>,
    pub(super) runtime: Option<tokio::runtime::Runtime>,
    pub(super) leasequery: Option<Leasequery>,
    /// The file of the status socket, removed when this value is dropped.
    pub(super) _status_file: Option<SocketFile>,
    pub(super) session: watch::Receiver<SessionState>,
    pub(super) metrics: watch::Receiver<Option<Arc<FrontendMetrics>>>,
    /// Closed when the packet thread has ended.
    pub(super) ended: watch::Receiver<()>,
}

/// The status of a frontend.
#[derive(Debug, Clone)]
pub struct FrontendStatus {
    /// Leases, ranges, the session and held messages.
    pub engine: EngineStatus,
    pub counters: Counters,
    /// The session's connection.
    pub session: SessionState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShutdownOutcome {
    /// The store has all updates and has ended the session's autonomy, or there was never a session. No waiting
    /// period applies.
    Clean,
    /// The store did not acknowledge in time. Unreported leases are in the journal, as after a crash.
    Unacknowledged,
}

impl FrontendHandle {
    /// The bound address, with the actual port if 0 was requested.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddrV6 {
        self.address
    }

    /// Fetches the status from the packet thread, blocking for up to one second. Returns `None` if the thread has
    /// exited or hangs.
    #[must_use]
    pub fn status(&self) -> Option<FrontendStatus> {
        let (tx, rx) = std_mpsc::sync_channel(1);
        self.requests.send(HandlerRequest::Status(tx)).ok()?;
        self.waker.wake();
        let (engine, counters) = rx.recv_timeout(STATUS_TIMEOUT).ok()?;
        Some(FrontendStatus {
            engine,
            counters,
            session: self.session.borrow().clone(),
        })
    }

    /// Subscribes to the metrics, which are published every second. The initial value is `None`.
    #[must_use]
    pub fn metrics(&self) -> watch::Receiver<Option<Arc<FrontendMetrics>>> {
        self.metrics.clone()
    }

    /// The leasequery counters, if leasequery is enabled.
    #[must_use]
    pub fn leasequeries(&self) -> Option<Arc<LeasequeryCounts>> {
        self.leasequery
            .as_ref()
            .map(|service| Arc::clone(&service.counts))
    }

    /// Resolves when the packet thread exits; [`FrontendHandle::shutdown`] then returns the cause. Needs no tokio
    /// runtime.
    pub fn wait(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut ended = self.ended.clone();
        async move {
            // Nothing is ever sent. The channel closes when the handler is dropped.
            while ended.changed().await.is_ok() {}
        }
    }

    /// Shuts down gracefully: stops making promises, reports pending updates, returns the ranges, closes the session
    /// and stops all threads. Blocks for at most slightly longer than [`STOP_TIMEOUT`].
    ///
    /// Returns the packet thread's error if it had already failed.
    pub fn shutdown(mut self) -> Result<ShutdownOutcome, PacketLoopError> {
        let (done, done_rx) = std_mpsc::sync_channel(1);
        let sent = self.requests.send(HandlerRequest::Stop(done)).is_ok();
        self.waker.wake();
        let answer = if sent {
            done_rx.recv_timeout(STOP_TIMEOUT).ok()
        } else {
            None
        };

        // The journal is sealed only after the packet thread has stopped, so that no Reply can
        // follow the seal (R12).
        let packets = self.packets.take().map(PacketThread::stop);
        let (sealed, failure) = match packets {
            Some(Ok(handler)) => (handler.seal_journal(), None),
            Some(Err(error)) => (Ok(false), Some(error)),
            None => (Ok(false), None),
        };

        let outcome = match answer {
            Some(StopOutcome::Acknowledged) => {
                tracing::info!(
                    event = "stopped_cleanly",
                    "stopped cleanly: all updates were reported to the store"
                );
                ShutdownOutcome::Clean
            }
            Some(StopOutcome::NeverConnected) => {
                tracing::info!(
                    event = "stopped_unused",
                    "stopped: the store was never reached and no leases were assigned"
                );
                ShutdownOutcome::Clean
            }
            None if matches!(sealed, Ok(true)) => {
                tracing::info!(
                    event = "stopped_with_journal",
                    "stopped without reaching the store. The journal holds the unreported updates, and the next \
                     process on this machine will report them"
                );
                ShutdownOutcome::Unacknowledged
            }
            None => {
                // Log reference: The store did not confirm the frontend's shutdown, which therefore counts as
                // a crash. Start the frontend again while the store is reachable.
                tracing::warn!(
                    event = "stopped_unconfirmed",
                    journal_error = sealed.err().map(tracing::field::display),
                    "stopped, but the store did not confirm the shutdown within {} s. This counts as a \
                     crash: the partner renews the leases that were reported, and this frontend's ranges \
                     stay closed temporarily. To free them sooner, start this frontend again while the \
                     store is reachable",
                    STOP_TIMEOUT.as_secs()
                );
                ShutdownOutcome::Unacknowledged
            }
        };

        self.monitor.take();
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
        failure.map_or(Ok(outcome), Err)
    }
}

impl Drop for FrontendHandle {
    fn drop(&mut self) {
        if let Some(packets) = self.packets.take() {
            // A destructor cannot report the thread's error.
            let _ = packets.stop();
        }
        if let Some(runtime) = self.runtime.take() {
            // An ordinary drop would panic inside another runtime.
            runtime.shutdown_background();
        }
    }
}
