//! The stream of one connection, in plain text or TLS. It can be ended from outside.
//!
//! Owns: reading and writing for both sides, and the [`StreamHandle`]. Its holder can end the connection, whatever the
//! connection's task is waiting for, and sees how much the peer has sent. Does not know: who ends a connection, and
//! why.
//!
//! Invariant: one task polls both reading and writing, as HTTP/2 does. So one waker is enough.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// Ends a connection from outside.
#[derive(Debug, Default)]
pub(super) struct StreamHandle {
    ended: AtomicBool,
    /// Octets read from the peer.
    received: AtomicU64,
    waker: Mutex<Option<Waker>>,
}

impl StreamHandle {
    /// Ends the connection. Its task is woken at once, and its next read or write fails.
    pub(super) fn end(&self) {
        self.ended.store(true, Ordering::SeqCst);
        if let Some(waker) = self.waker().take() {
            waker.wake();
        }
    }

    /// The number of octets that the peer has sent so far.
    pub(super) fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Adds to the number of octets that the peer has sent.
    pub(super) fn count_received(&self, octets: usize) {
        self.received.fetch_add(u64::try_from(octets).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    fn waker(&self) -> std::sync::MutexGuard<'_, Option<Waker>> {
        self.waker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails if the connection was ended. Otherwise its task is woken when that happens.
    fn check(&self, cx: &Context<'_>) -> io::Result<()> {
        let mut waker = self.waker();
        if !waker.as_ref().is_some_and(|known| known.will_wake(cx.waker())) {
            *waker = Some(cx.waker().clone());
        }
        drop(waker);
        if self.ended.load(Ordering::SeqCst) {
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
}

impl PeerStream {
    /// Plain text to or from a loopback address.
    pub(super) fn plain(stream: TcpStream) -> Self {
        Self { io: Io::Plain(stream), handle: Arc::default() }
    }

    /// Mutual TLS.
    pub(super) fn tls(stream: impl Into<TlsStream<TcpStream>>) -> Self {
        Self { io: Io::Tls(Box::new(stream.into())), handle: Arc::default() }
    }

    /// The handle that ends this connection.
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
        stream.handle.count_received(buffer.filled().len().saturating_sub(before));
        read
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let stream = self.get_mut();
        stream.handle.check(cx)?;
        match &mut stream.io {
            Io::Plain(io) => Pin::new(io).poll_write(cx, bytes),
            Io::Tls(io) => Pin::new(io).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let stream = self.get_mut();
        stream.handle.check(cx)?;
        match &mut stream.io {
            Io::Plain(io) => Pin::new(io).poll_flush(cx),
            Io::Tls(io) => Pin::new(io).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().io {
            Io::Plain(io) => Pin::new(io).poll_shutdown(cx),
            Io::Tls(io) => Pin::new(io).poll_shutdown(cx),
        }
    }
}
