//! The packet thread: it waits, receives a batch, lets the handler work, and sends a batch, again and again.
//!
//! Owns the order of these steps, and the thread. Does not know what a packet means: the [`PacketHandler`] decides
//! everything. In: datagrams, wake-ups, deadlines. Out: the handler's replies, counters.
//!
//! One round: wait (socket, wake-up, deadline) -> receive -> `handle` each -> `turn` -> send. While datagrams wait, in
//! the socket or in the admission queue, the next round starts without waiting. `receiver` decides what a round
//! receives, and in which order it is handled; `senders` decides which thread sends. Invariants: a full socket cannot
//! delay a wake-up or a deadline for longer than one bounded round; in steady state nothing here allocates.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use leasehold_proto::time::LocalTime;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use thiserror::Error;

use super::clock;
use super::interface_table::InterfaceTable;
use super::outbox::Outbox;
use super::receive::Received;
use super::receiver::Receiver;
use super::scheduler;
use super::senders::{Round, SendLimit, Senders};
use super::socket::ServerSocket;
use super::stats::{PacketStats, add};
use super::waker::Waker;
use crate::engine::admission::Bounds;

/// The longest wait. Why: the kernel's timeouts do not count while the machine is suspended, but deadlines do. Without
/// this limit, a deadline would come late by the time of the suspend.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// What the packet thread calls. The owner of the engine implements it.
pub trait PacketHandler: Send {
    /// Whether its thread takes a core from others when a packet comes. A load generator must not: it would disturb the
    /// servers that it measures.
    const HAS_SHORT_SLICE: bool = false;

    /// Handles one datagram, whole and with packet information; replies go into `out`.
    fn handle(&mut self, now: LocalTime, packet: &Received<'_>, out: &mut Outbox);

    /// Called after each batch of packets, on each wake-up, at each deadline, and sometimes without a cause, always
    /// before replies are sent. Here the handler applies messages of the session and passes waiting updates on.
    fn turn(&mut self, now: LocalTime, out: &mut Outbox);

    /// Until when the replies of this round may be sent; asked after `turn`. Later ones are dropped and counted.
    fn send_limit(&self) -> SendLimit;

    /// When `turn` must be called next even if no packet comes. A time in the past means at once.
    fn next_deadline(&self) -> Option<LocalTime>;
}

/// Why the packet thread ended without being told to.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum PacketLoopError {
    /// Waiting failed.
    #[error("the packet thread cannot poll its socket: {0}; restart the frontend")]
    Wait(Errno),
    /// Receiving failed again and again.
    #[error("the packet thread repeatedly failed to receive: {0}; restart the frontend")]
    Receive(Errno),
    /// The thread could not be started.
    #[error("cannot start the packet thread: {0}; check the process and memory limits")]
    Start(Errno),
    /// The handler panicked: a bug.
    #[error("the packet thread panicked: {0}")]
    Panicked(String),
}

impl PacketLoopError {
    pub(super) fn start(error: &std::io::Error) -> Self {
        Self::Start(Errno::from_raw(error.raw_os_error().unwrap_or(0)))
    }
}

/// Everything that the loop needs except its handler.
#[derive(Clone, Debug)]
pub struct PacketLoop {
    /// The socket to serve.
    pub socket: Arc<ServerSocket>,
    /// The table whose datagram counters the loop updates.
    pub interfaces: Arc<InterfaceTable>,
    /// Wakes and stops the loop.
    pub waker: Waker,
    /// Counts what happens.
    pub stats: Arc<PacketStats>,
    /// The limits on waiting datagrams, and the key of the queue's hashes. If more come in than can be handled, they
    /// are handled by rank. `None` handles datagrams in the order of their arrival, whatever waits in the socket.
    pub admission: Option<([u8; 16], Bounds)>,
    /// How many further threads send replies while datagrams wait.
    pub send_threads: u8,
}

impl PacketLoop {
    /// Runs the loop in a thread of its own, named `packets`.
    ///
    /// # Errors
    /// [`PacketLoopError::Start`].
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

    /// Runs the loop in the calling thread until [`Waker::stop`]. The replies of the present round are still sent, and
    /// nothing is sent after the return (R6).
    ///
    /// # Errors
    /// The socket is broken, or a thread cannot be started. A panic of the handler is passed on.
    pub fn run<H: PacketHandler>(&self, handler: &mut H) -> Result<(), PacketLoopError> {
        std::thread::scope(|scope| {
            let mut receiver = Receiver::new(self);
            let mut senders = Senders::start(self, scope)?;
            if H::HAS_SHORT_SLICE {
                // Without it, replies are only later on a busy machine.
                scheduler::shorten_slice().ok();
            }
            let mut round = Round::new();
            let mut more_waits = false;
            while !self.waker.is_stopping() {
                if more_waits || self.wait(handler.next_deadline())? {
                    more_waits = receiver.round(handler, &mut round)? || receiver.is_behind();
                }
                handler.turn(clock::now(), &mut round.out);
                senders.send(&mut round, handler.send_limit(), more_waits);
            }
            Ok(())
        })
    }

    /// Waits for a datagram, a wake-up or the deadline. Returns whether the socket has data or an error.
    fn wait(&self, deadline: Option<LocalTime>) -> Result<bool, PacketLoopError> {
        let timeout =
            deadline.map_or(WAIT_MAX, |deadline| deadline.saturating_since(clock::now()).min(WAIT_MAX));
        let mut fds = [self.socket.fd(), self.waker.fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        match ppoll(&mut fds, Some(timeout.into()), None) {
            // An interrupting signal ends the wait, with nothing ready.
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(PacketLoopError::Wait(errno)),
        }
        let [socket_ready, woken] = fds.map(|fd| fd.any().unwrap_or(true));
        if woken {
            self.waker.take();
            add(&self.stats.wakeups, 1);
        }
        Ok(socket_ready)
    }
}

/// The running packet thread.
#[derive(Debug)]
pub struct PacketThread<H> {
    thread: JoinHandle<Result<H, PacketLoopError>>,
    waker: Waker,
}

impl<H> PacketThread<H> {
    /// Whether the thread has ended by itself, without [`Waker::stop`]. [`PacketThread::stop`] then returns the error.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    /// Stops the thread after the present round, waits for it, and returns the handler.
    ///
    /// # Errors
    /// Why the thread had ended before, if it had.
    pub fn stop(self) -> Result<H, PacketLoopError> {
        self.waker.stop();
        match self.thread.join() {
            Ok(result) => result,
            Err(panic) => Err(PacketLoopError::Panicked(panic_words(&*panic))),
        }
    }
}

fn panic_words(panic: &(dyn std::any::Any + Send)) -> String {
    let words = panic.downcast_ref::<&str>().map(|words| (*words).to_owned());
    words.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "no panic message".to_owned())
}
