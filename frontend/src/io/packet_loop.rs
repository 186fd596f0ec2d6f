//! The packet thread's event loop, which drives a [`PacketHandler`].
//!
//! One round: wait (socket, wake-up or deadline) -> receive -> `handle` each datagram -> `tick` -> send. The wait is
//! skipped while the socket or overload queue has a backlog. `receiver` selects and orders the datagrams, and
//! `senders` chooses the sending thread. On a standby, `pause` replaces the wait for the socket.
//!
//! Invariants: a full socket delays a wake-up or deadline by at most one bounded round. Nothing is allocated in
//! steady state.

use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use leasehold_frontend_core::engine::overload::Bounds;
use leasehold_proto::time::LocalTime;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use smallvec::SmallVec;
use thiserror::Error;

use super::handler::PacketHandler;
use super::interface_table::InterfaceTable;
use super::pause::ReadPause;
use super::receiver::Receiver;
use super::senders::{Round, Senders};
use super::socket::ServerSocket;
use super::stats::{PacketStats, add};
use super::waker::Waker;
use super::{clock, scheduler};

/// Maximum poll timeout. Kernel timeouts stop during suspend but deadlines do not, so an unbounded wait could
/// overshoot by the length of the suspend.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Why the packet thread failed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum PacketLoopError {
    #[error("the packet thread cannot poll its socket: {0}; restart the frontend")]
    Wait(Errno),
    #[error("the packet thread repeatedly failed to receive: {0}; restart the frontend")]
    Receive(Errno),
    #[error("cannot start the packet thread: {0}; check the process and memory limits")]
    Start(Errno),
    #[error("the packet thread panicked: {0}")]
    Panicked(String),
}

impl PacketLoopError {
    fn start(error: &std::io::Error) -> Self {
        Self::Start(Errno::from_raw(error.raw_os_error().unwrap_or(0)))
    }
}

/// Everything that the loop needs except its handler.
#[derive(Clone, Debug)]
pub struct PacketLoop {
    pub socket: Arc<ServerSocket>,
    /// The table whose datagram counters the loop updates.
    pub interfaces: Arc<InterfaceTable>,
    /// Wakes and stops the loop.
    pub waker: Waker,
    pub stats: Arc<PacketStats>,
    /// The overload queue's hash key and capacity. With `None`, datagrams are handled in arrival order even under
    /// overload.
    pub overload_queue: Option<([u8; 16], Bounds)>,
    /// The number of extra threads that send replies during a backlog.
    pub send_threads: u8,
}

impl PacketLoop {
    /// Runs the loop in a new thread named `packets`. Fails with [`PacketLoopError::Start`].
    pub fn spawn<H: PacketHandler + 'static>(
        self,
        mut handler: H,
    ) -> Result<PacketThread<H>, PacketLoopError> {
        let waker = self.waker.clone();
        let thread = std::thread::Builder::new()
            .name("packets".to_owned())
            .spawn(move || self.run(&mut handler).map(|()| handler))
            .map_err(|error| PacketLoopError::start(&error))?;
        Ok(PacketThread { thread, waker })
    }

    /// Runs the loop on the calling thread until [`Waker::stop`]. The current round's replies are still sent, but
    /// nothing is sent after this returns (R6).
    ///
    /// Fails if the socket breaks or a thread cannot be started. Handler panics propagate.
    pub fn run<H: PacketHandler>(&self, handler: &mut H) -> Result<(), PacketLoopError> {
        std::thread::scope(|scope| {
            let mut receiver = Receiver::new(
                &self.socket,
                &self.interfaces,
                &self.stats,
                self.overload_queue,
            );
            let mut senders = Senders::start(&self.socket, &self.stats, self.send_threads, scope)
                .map_err(|error| PacketLoopError::start(&error))?;
            if H::IS_SERVER {
                // Best effort: failure only adds latency on a busy machine.
                scheduler::shorten_slice().ok();
            }

            let mut round = Round::new();
            let mut has_backlog = false;
            let mut pause = ReadPause::default();
            while !self.waker.is_stopping() {
                let read_pause = if H::IS_SERVER { pause.get() } else { None };
                if has_backlog
                    || self.wait(receiver.sockets(), handler.next_deadline(), read_pause)?
                {
                    let has_more = receiver
                        .round(handler, &mut round)
                        .map_err(PacketLoopError::Receive)?;
                    has_backlog = has_more || receiver.has_backlog();
                }

                let now = clock::now();
                handler.tick(now, &mut round.out);
                pause.update(
                    now,
                    self.stats.datagrams_handled.load(Ordering::Relaxed),
                    !round.out.is_empty(),
                );

                senders.send(&mut round, handler.send_limit(), has_backlog);
            }
            Ok(())
        })
    }

    /// Waits for a datagram, a wake-up or the deadline. Returns whether to read the socket.
    ///
    /// A datagram does not end a `pause`. The socket is read however the pause ends, because the responder rule must
    /// see a message before the partner's update for it.
    fn wait<'s>(
        &'s self,
        sockets: impl Iterator<Item = BorrowedFd<'s>>,
        deadline: Option<LocalTime>,
        pause: Option<Duration>,
    ) -> Result<bool, PacketLoopError> {
        let longest = pause.unwrap_or(WAIT_MAX);
        let timeout = deadline.map_or(longest, |deadline| {
            deadline.saturating_since(clock::now()).min(longest)
        });

        let polled = std::iter::once(self.waker.fd()).chain(sockets.filter(|_| pause.is_none()));
        let mut fds: SmallVec<PollFd<'_>, 8> = polled
            .map(|fd| PollFd::new(fd, PollFlags::POLLIN))
            .collect();
        match ppoll(&mut fds, Some(timeout.into()), None) {
            // An interrupting signal ends the wait, with nothing ready.
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(PacketLoopError::Wait(errno)),
        }

        let is_ready = |fd: &PollFd<'_>| fd.any().unwrap_or(true);
        if is_ready(&fds[0]) {
            self.waker.take();
            add(&self.stats.wakeups, 1);
        }
        Ok(pause.is_some() || fds[1..].iter().any(is_ready))
    }
}

/// The running packet thread.
#[derive(Debug)]
pub struct PacketThread<H> {
    thread: JoinHandle<Result<H, PacketLoopError>>,
    waker: Waker,
}

impl<H> PacketThread<H> {
    /// Whether the thread has exited. If it failed, [`PacketThread::stop`] returns the error.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    /// Stops the thread after the current round and joins it. Returns the handler, or the error that ended the thread
    /// earlier.
    pub fn stop(self) -> Result<H, PacketLoopError> {
        self.waker.stop();
        match self.thread.join() {
            Ok(result) => result,
            Err(panic) => Err(PacketLoopError::Panicked(panic_message(&*panic))),
        }
    }
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    if let Some(message) = panic.downcast_ref::<&str>() {
        (*message).to_owned()
    } else if let Some(message) = panic.downcast_ref::<String>() {
        message.clone()
    } else {
        "no panic message".to_owned()
    }
}
