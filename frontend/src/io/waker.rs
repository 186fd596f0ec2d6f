//! Wakes the packet thread from another thread, by an event counter beside the socket in its `poll`.
//!
//! Owns the wake-up and the order to stop. Carries no data: callers store their data elsewhere before they wake the
//! thread. Invariant: whatever a thread did before [`Waker::wake`] is visible to the handler's next `turn`, and that
//! turn comes without another wake-up. Many calls between two turns cost one system call.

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
    /// A wake-up was written and not taken yet, so no other need be written.
    pending: AtomicBool,
    stopping: AtomicBool,
}

impl Waker {
    /// Makes a waker for one packet thread.
    ///
    /// # Errors
    /// [`SocketError::System`] when the process has no descriptor left.
    pub fn new() -> Result<Self, SocketError> {
        let flags = EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC;
        let counter = EventFd::from_flags(flags)
            .map_err(|errno| SocketError::System { doing: "creating the packet thread's eventfd", errno })?;
        let shared = Shared { counter, pending: AtomicBool::new(false), stopping: AtomicBool::new(false) };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Makes the packet thread call its handler's `turn` soon. Never blocks.
    pub fn wake(&self) {
        if !self.shared.pending.swap(true, Ordering::AcqRel) {
            // The only possible error is "counter full", and then the thread wakes anyway.
            let _ = self.shared.counter.write(1);
        }
    }

    /// Tells the packet thread to end after the present batch. This cannot be undone.
    pub fn stop(&self) {
        self.shared.stopping.store(true, Ordering::Release);
        self.wake();
    }

    /// Whether [`Waker::stop`] was called.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.shared.stopping.load(Ordering::Acquire)
    }

    /// Takes the wake-up. To be called before the turn that it asked for.
    ///
    /// Why this order: first the counter is emptied, then the flag is lowered. A wake in between finds the flag up and
    /// writes nothing, but its turn is still to come. In the other order, its write would be lost and the flag would
    /// stay up.
    pub(super) fn take(&self) {
        let _ = self.shared.counter.read();
        self.shared.pending.swap(false, Ordering::AcqRel);
    }

    /// Readable when a wake-up is waiting.
    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.shared.counter.as_fd()
    }
}
