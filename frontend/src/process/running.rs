//! A running frontend: its status, when it ends, and how to stop it.
//!
//! Owns the handles of all threads. Does not know why it is stopped. Dropping it stops everything at once without
//! telling the store. This is like a crash: the partner takes over, and R4 covers what was promised.

use std::net::SocketAddrV6;
use std::sync::Arc;
use std::sync::mpsc as std_mpsc;
use std::time::Duration;

use tokio::sync::watch;

use super::figures::FrontendFigures;
use super::handler::{EngineHandler, HandlerRequest, StoreKnows};
use super::status_socket::SocketFile;
use crate::engine::{Counters, EngineStatus};
use crate::io::packet_loop::PacketLoopError;
use crate::io::{InterfaceWatchThread, PacketThread, Waker};
use crate::leasequery::{Leasequery, LeasequeryCounts};
use crate::session::SessionState;

/// How long a clean stop may take.
pub const STOP_WITHIN: Duration = Duration::from_secs(5);

/// How long the packet thread may take to send its status. Its next turn is normally milliseconds away.
const STATUS_WITHIN: Duration = Duration::from_secs(1);

/// A running frontend.
#[derive(Debug)]
pub struct Running {
    pub(super) address: SocketAddrV6,
    pub(super) requests: std_mpsc::Sender<HandlerRequest>,
    pub(super) waker: Waker,
    pub(super) packets: Option<PacketThread<EngineHandler>>,
    pub(super) watch: Option<InterfaceWatchThread>,
    pub(super) runtime: Option<tokio::runtime::Runtime>,
    pub(super) leasequery: Option<Leasequery>,
    /// The file of the status socket, removed when this value is dropped.
    pub(super) _status_file: Option<SocketFile>,
    pub(super) session: watch::Receiver<SessionState>,
    pub(super) figures: watch::Receiver<Option<Arc<FrontendFigures>>>,
    /// Closed when the packet thread has ended.
    pub(super) ended: watch::Receiver<()>,
}

/// The status of a frontend.
#[derive(Debug, Clone)]
pub struct FrontendStatus {
    /// Leases, ranges, the session's number, whether a newer one exists, and what is kept for the partner.
    pub engine: EngineStatus,
    /// What the engine counted.
    pub counters: Counters,
    /// The session's connection.
    pub session: SessionState,
}

/// The result of a stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stopped {
    /// The store knows everything and has ended the session's autonomy, or there never was a session. Nobody has to
    /// wait.
    Clean,
    /// The store did not acknowledge in time. R4 and R7 cover what it does not know, as after a crash.
    Unacknowledged,
}

impl Running {
    /// The address and port that are served. If port 0 was asked for, this is the port that was chosen.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddrV6 {
        self.address
    }

    /// The present status; `None` if the packet thread has ended or hangs. Waits for the thread's next turn:
    /// milliseconds, at most one second.
    #[must_use]
    pub fn status(&self) -> Option<FrontendStatus> {
        let (answer, answered) = std_mpsc::sync_channel(1);
        self.requests.send(HandlerRequest::Status(answer)).ok()?;
        self.waker.wake();
        let (engine, counters) = answered.recv_timeout(STATUS_WITHIN).ok()?;
        Some(FrontendStatus { engine, counters, session: self.session.borrow().clone() })
    }

    /// The figures that the packet thread publishes once a second; `None` before the first.
    #[must_use]
    pub fn figures(&self) -> watch::Receiver<Option<Arc<FrontendFigures>>> {
        self.figures.clone()
    }

    /// What became of leasequeries, if they are answered.
    #[must_use]
    pub fn leasequeries(&self) -> Option<Arc<LeasequeryCounts>> {
        self.leasequery.as_ref().map(|service| Arc::clone(&service.counts))
    }

    /// Resolves when the packet thread has ended by itself; [`Running::shutdown`] then says why. Needs no tokio
    /// runtime.
    pub fn wait(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut ended = self.ended.clone();
        async move {
            // Nothing is ever sent. An error means that the handler is gone, and the thread with it.
            while ended.changed().await.is_ok() {}
        }
    }

    /// Stops cleanly: promises nothing new, tells the store all waiting updates, gives the ranges back, and closes the
    /// session. Then it ends all threads. Blocks for at most a little more than [`STOP_WITHIN`].
    ///
    /// # Errors
    /// Why the packet thread had ended before, if it had.
    pub fn shutdown(mut self) -> Result<Stopped, PacketLoopError> {
        let (done, told) = std_mpsc::sync_channel(1);
        let asked = self.requests.send(HandlerRequest::Stop(done)).is_ok();
        self.waker.wake();
        let answer = if asked { told.recv_timeout(STOP_WITHIN).ok() } else { None };
        let stopped = match answer {
            Some(StoreKnows::Everything) => {
                tracing::info!(
                    event = "stopped_cleanly",
                    "stopped cleanly: all updates were reported to the store"
                );
                Stopped::Clean
            }
            Some(StoreKnows::NothingEverBegan) => {
                tracing::info!(
                    event = "stopped_unused",
                    "stopped: the store was never reached and no leases were assigned"
                );
                Stopped::Clean
            }
            None => {
                // Log reference: The store did not confirm the frontend's shutdown, which therefore counts as
                // a crash. Start the frontend again while the store is reachable.
                tracing::warn!(
                    event = "stopped_unconfirmed",
                    "stopped, but the store did not confirm the shutdown within {} s. This counts as a \
                     crash: the partner renews the leases that were reported, and this frontend's ranges \
                     stay closed temporarily. To free them sooner, start this frontend again while the \
                     store is reachable",
                    STOP_WITHIN.as_secs()
                );
                Stopped::Unacknowledged
            }
        };
        let packets = self.packets.take().map(PacketThread::stop);
        self.watch.take();
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
        match packets {
            Some(Err(error)) => Err(error),
            _ => Ok(stopped),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(packets) = self.packets.take() {
            // If the thread had ended with an error, nobody is left to read it.
            let _ = packets.stop();
        }
        if let Some(runtime) = self.runtime.take() {
            // An ordinary drop would panic inside another runtime.
            runtime.shutdown_background();
        }
    }
}
