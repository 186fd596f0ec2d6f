//! A plaintext or TLS stream that another task can close, or measure, through a [`StreamHandle`].
//!
//! One task must poll both reads and writes, as HTTP/2 does, because only one waker is stored.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::progress::Progress;

/// Idle time before an HTTP/2 ping is sent, even if no calls are in flight.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);

/// How long to wait for a ping response before closing the connection.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The largest HTTP/2 frame that a peer may send. Each frame costs it a system call.
pub(super) const FRAME_BYTES_MAX: u32 = 60 << 10;

/// Limits the data that waits in the kernel without having been sent. Pings and their responses queue behind it.
const UNSENT_BYTES_MAX: u32 = 32 << 10;

/// A shorter read may be a ping or a heartbeat, which says nothing about a transfer.
const TRANSFER_BYTES_MIN: usize = 1024;

pub(super) fn set_socket_options(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX)
}

/// Closes a connection from another task.
#[derive(Debug, Default)]
pub(super) struct StreamHandle {
    closed: AtomicBool,
    /// Bytes read from the peer.
    received: AtomicU64,
    waker: Mutex<Option<Waker>>,
}

impl StreamHandle {
    /// Wakes the connection's task and makes its next read or write fail.
    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        if let Some(waker) = self.waker.lock().take() {
            waker.wake();
        }
    }

    /// Total bytes received.
    pub(super) fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    pub(super) fn add_received(&self, bytes: usize) {
        self.received
            .fetch_add(u64::try_from(bytes).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Registers the task's waker, and fails if the connection has been closed.
    fn check(&self, cx: &Context<'_>) -> io::Result<()> {
        let mut waker = self.waker.lock();
        if !waker
            .as_ref()
            .is_some_and(|known| known.will_wake(cx.waker()))
        {
            *waker = Some(cx.waker().clone());
        }
        drop(waker);

        if self.closed.load(Ordering::SeqCst) {
            return Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the connection was closed locally",
            ));
        }
        Ok(())
    }
}

#[derive(Debug)]
enum Io {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// One connection, made by a [`Connector`](super::Connector) or accepted by [`listen`](super::listen()).
#[derive(Debug)]
pub struct PeerStream {
    io: Io,
    handle: Arc<StreamHandle>,
    pub(super) progress: Progress,
    /// The last write or flush had to wait for the network.
    is_blocked: bool,
}

impl PeerStream {
    /// Plain text to or from a loopback address.
    pub(super) fn plain(stream: TcpStream) -> Self {
        Self::new(Io::Plain(stream))
    }

    pub(super) fn tls(stream: impl Into<TlsStream<TcpStream>>) -> Self {
        Self::new(Io::Tls(Box::new(stream.into())))
    }

    fn new(io: Io) -> Self {
        Self {
            io,
            handle: Arc::default(),
            progress: Progress::default(),
            is_blocked: false,
        }
    }

    /// The kernel accepts writes to a dead peer too. Only one that had to wait shows that data is arriving.
    fn track_write<T>(&mut self, result: Poll<T>) -> Poll<T> {
        if self.is_blocked && result.is_ready() {
            self.progress.record();
        }
        self.is_blocked = result.is_pending();
        result
    }

    pub(super) fn handle(&self) -> Arc<StreamHandle> {
        Arc::clone(&self.handle)
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let stream = self.get_mut();
        stream.handle.check(cx)?;

        let before = buffer.filled().len();
        let read = match &mut stream.io {
            Io::Plain(io) => Pin::new(io).poll_read(cx, buffer),
            Io::Tls(io) => Pin::new(io).poll_read(cx, buffer),
        };

        let received = buffer.filled().len().saturating_sub(before);
        stream.handle.add_received(received);
        if received >= TRANSFER_BYTES_MIN {
            stream.progress.record();
        }
        read
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let stream = self.get_mut();
        stream.handle.check(cx)?;
        let result = match &mut stream.io {
            Io::Plain(io) => Pin::new(io).poll_write(cx, bytes),
            Io::Tls(io) => Pin::new(io).poll_write(cx, bytes),
        };
        stream.track_write(result)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let stream = self.get_mut();
        stream.handle.check(cx)?;
        let result = match &mut stream.io {
            Io::Plain(io) => Pin::new(io).poll_write_vectored(cx, parts),
            Io::Tls(io) => Pin::new(io).poll_write_vectored(cx, parts),
        };
        stream.track_write(result)
    }

    /// Otherwise HTTP/2 sends a frame's header and its data in separate packets.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let stream = self.get_mut();
        stream.handle.check(cx)?;
        let result = match &mut stream.io {
            Io::Plain(io) => Pin::new(io).poll_flush(cx),
            Io::Tls(io) => Pin::new(io).poll_flush(cx),
        };
        stream.track_write(result)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().io {
            Io::Plain(io) => Pin::new(io).poll_shutdown(cx),
            Io::Tls(io) => Pin::new(io).poll_shutdown(cx),
        }
    }
}
