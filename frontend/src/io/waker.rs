//! Wakes or stops the packet thread through an eventfd that it polls alongside the socket.
//!
//! Invariant: [`Waker::wake`] is always followed by a `tick` that sees everything the caller did beforehand. Any
//! number of calls between two ticks cost one system call.

use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::sys::eventfd::{EfdFlags, EventFd};

use super::socket::SocketError;

/// Wakes the packet thread; cheap to clone and to call.
#[derive(Clone, Debug)]
pub struct Waker {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    counter: EventFd,
    /// Set while a wake-up is unconsumed, to skip redundant writes.
    pending: AtomicBool,
    stopping: AtomicBool,
}

impl Waker {
    /// Creates a waker for one packet thread. Fails with [`SocketError::System`] if no file descriptor is available.
    pub fn new() -> Result<Self, SocketError> {
        let flags = EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC;
        let counter = EventFd::from_flags(flags).map_err(|errno| SocketError::System {
            operation: "creating the packet thread's eventfd",
            errno,
        })?;
        let shared = Shared {
            counter,
            pending: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
        };
        Ok(Self {
            shared: Arc::new(shared),
        })
    }

    /// Schedules a call to the handler's `tick`. Never blocks.
    pub fn wake(&self) {
        if !self.shared.pending.swap(true, Ordering::AcqRel) {
            // The only possible error is "counter full", and then the thread wakes anyway.
            let _ = self.shared.counter.write(1);
        }
    }

    /// Stops the packet thread after the current batch. This cannot be undone.
    pub fn stop(&self) {
        self.shared.stopping.store(true, Ordering::Release);
        self.wake();
    }

    /// Whether [`Waker::stop`] was called.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.shared.stopping.load(Ordering::Acquire)
    }

    /// Consumes the wake-up. Call it before the resulting tick.
    ///
    /// The eventfd must be drained before the flag is cleared. A concurrent wake then skips its write, but is covered
    /// by the upcoming tick. In the opposite order, its write would be lost and the flag would stay set.
    pub(super) fn take(&self) {
        let _ = self.shared.counter.read();
        self.shared.pending.swap(false, Ordering::AcqRel);
    }

    /// Readable when a wake-up is waiting.
    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.shared.counter.as_fd()
    }
}
