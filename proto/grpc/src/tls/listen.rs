//! The server side: an endless stream of authenticated [`Connection`]s for tonic's `serve_with_incoming`.
//!
//! Sets TCP_NODELAY, which tonic omits for such connections, attaches [`PeerInfo`] to requests, and closes
//! connections whose certificates are revoked.
//!
//! To resist floods (FO-304), handshakes never block accepting and are limited in number and duration. Established
//! connections are limited too (see `established`), so one identity cannot use them all.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tokio_rustls::LazyConfigAcceptor;
use tokio_stream::Stream;
use tonic::transport::server::Connected;

use super::error::{TlsError, explain_io};
use super::established::{
    AcceptedPeer, Chain, ConnectionLimits, ConnectionPermit, OpenConnections, Proof,
};
use super::half_open::{HalfOpen, Source};
use super::join::{self, JoinCall};
use super::material::JOIN_PROTOCOL;
use super::security::{Security, is_loopback};
use super::stream::{
    FRAME_BYTES_MAX, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, PeerStream, set_socket_options,
};
use super::verify::certificate_info;
use super::watch::{MutualTls, RECHECK_INTERVAL};
use crate::identity::{Caller, PeerInfo};
use crate::timer::next_tick;

/// Capacity of the queue of connections waiting for tonic.
const READY_QUEUE: usize = 64;

/// Capacity of the queue of join requests. Further ones must retry.
const JOIN_QUEUE: usize = 32;

/// Delay after a failed accept (for example, out of descriptors), to avoid a busy loop.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Maximum concurrent calls per connection; further calls wait. This is the minimum that RFC 9113 §5.1.2 recommends,
/// and Leasehold's clients need only a few.
pub(super) const CALLS_PER_CONNECTION: u32 = 100;

/// A tonic server with keepalives to detect dead peers and a limit on concurrent calls.
#[must_use]
pub fn server() -> tonic::transport::Server {
    tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .max_frame_size(FRAME_BYTES_MAX)
        .max_concurrent_streams(CALLS_PER_CONNECTION)
}

/// Listener counters.
#[derive(Debug, Default)]
pub struct IncomingStats {
    accepted: AtomicU64,
    refused: AtomicU64,
    evicted: AtomicU64,
    last_refusal: Mutex<Option<String>>,
}

impl IncomingStats {
    /// Connections handed to tonic since start.
    #[must_use]
    pub fn accepted(&self) -> u64 {
        self.accepted.load(Ordering::Relaxed)
    }

    /// Handshakes dropped since start to make room for newer ones.
    #[must_use]
    pub fn evicted(&self) -> u64 {
        self.evicted.load(Ordering::Relaxed)
    }

    /// The last refusal: the peer's address and the reason.
    #[cfg(test)]
    pub(crate) fn last_refusal(&self) -> Option<String> {
        self.last_refusal.lock().clone()
    }

    fn refuse(&self, peer: SocketAddr, reason: &str) {
        let count = self.refused.fetch_add(1, Ordering::Relaxed);
        // After the first 64 refusals, warn only at powers of two, so that a flood cannot fill the log.
        if count.is_power_of_two() || count < 64 {
            // Log reference: A store node refused a connection; after the first 64, refusals are logged less and less
            // often. If `peer` is one of your hosts, fix the problem given in `reason`. Otherwise, block it in the
            // firewall.
            tracing::warn!(event = "connection_refused", %peer, reason, refused = count + 1, "connection refused");
        } else {
            tracing::debug!(%peer, reason, "connection refused");
        }
        *self.last_refusal.lock() = Some(format!("{peer}: {reason}"));
    }
}

/// The stream of connections for `serve_with_incoming`. Dropping it closes the listening socket and ends the
/// handshakes in progress; established connections stay.
#[derive(Debug)]
pub struct Incoming {
    ready: mpsc::Receiver<Connection>,
    stats: Arc<IncomingStats>,
    address: SocketAddr,
    acceptor: AbortHandle,
    joins: Arc<OnceLock<mpsc::Sender<JoinCall>>>,
}

impl Incoming {
    /// Starts accepting join requests. Only the first call has an effect.
    #[must_use]
    pub fn accept_joins(&self) -> mpsc::Receiver<JoinCall> {
        let (sender, calls) = mpsc::channel(JOIN_QUEUE);
        self.joins.get_or_init(|| sender);
        calls
    }

    /// The listener's counters; keep a clone before giving the stream to tonic.
    #[must_use]
    pub fn stats(&self) -> Arc<IncomingStats> {
        Arc::clone(&self.stats)
    }

    /// The bound address, including any system-assigned port.
    #[must_use]
    pub const fn local_address(&self) -> SocketAddr {
        self.address
    }
}

impl Stream for Incoming {
    type Item = Result<Connection, io::Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut()
            .ready
            .poll_recv(cx)
            .map(|connection| connection.map(Ok))
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        self.acceptor.abort();
    }
}

/// Starts accepting on a bound listener. Must be called inside a tokio runtime.
///
/// # Errors
/// [`TlsError::NotLoopback`] if `security` is plain text and the listener is not on a loopback address;
/// [`TlsError::Listener`] if the socket has no address.
pub fn listen(
    listener: TcpListener,
    security: &Security,
    limits: ConnectionLimits,
) -> Result<Incoming, TlsError> {
    let address = listener
        .local_addr()
        .map_err(|source| TlsError::Listener { source })?;
    if matches!(security, Security::InsecureLoopback) && !is_loopback(address) {
        return Err(TlsError::NotLoopback { address });
    }

    if let Some(warning) = security.insecurity_warning() {
        // Log reference: The process is running without TLS or without a revocation list. Configure `[tls]`,
        // including `crl`, in its node file.
        tracing::warn!(event = "security_open", "{warning}");
    }

    let (sender, ready) = mpsc::channel(READY_QUEUE);
    let stats = Arc::new(IncomingStats::default());
    let connections = Arc::new(OpenConnections::default());
    tokio::spawn(recheck_loop(Arc::downgrade(&connections), security.clone()));

    let joins = Arc::new(OnceLock::new());
    let gate = Acceptor {
        security: security.clone(),
        limits,
        stats: Arc::clone(&stats),
        connections,
        sender,
        joins: Arc::clone(&joins),
    };
    let acceptor = tokio::spawn(accept_loop(listener, Arc::new(gate))).abort_handle();
    Ok(Incoming {
        ready,
        stats,
        address,
        acceptor,
        joins,
    })
}

/// State shared by a listener's handshakes.
struct Acceptor {
    security: Security,
    limits: ConnectionLimits,
    stats: Arc<IncomingStats>,
    connections: Arc<OpenConnections>,
    sender: mpsc::Sender<Connection>,
    joins: Arc<OnceLock<mpsc::Sender<JoinCall>>>,
}

/// Periodically closes connections that are no longer trusted or never sent the HTTP/2 preface. Runs until the
/// listener and all its connections are dropped.
async fn recheck_loop(connections: Weak<OpenConnections>, security: Security) {
    loop {
        next_tick(RECHECK_INTERVAL).await;
        let Some(connections) = connections.upgrade() else {
            return;
        };

        connections.close_silent(Instant::now());
        if let Some(material) = security.material()
            && connections.needs_reverify(&material)
        {
            // Verifying thousands of signatures would block the async runtime.
            let task = tokio::task::spawn_blocking(move || connections.reverify(&material));
            if let Err(error) = task.await {
                // Log reference: Open connections were not checked against the changed certificate files. Restart the
                // node so that revocations take effect, and report a bug.
                tracing::error!(event = "connections_not_judged", %error, "failed to check open connections against the changed certificate files");
            }
        }
    }
}

async fn accept_loop(listener: TcpListener, gate: Arc<Acceptor>) {
    let mut table: HalfOpen<AbortHandle> = HalfOpen::new(gate.limits.half_open);
    let mut handshakes: JoinSet<u64> = JoinSet::new();

    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, peer)) => {
                    let gate = Arc::clone(&gate);
                    let key = table.next_key();
                    let stats = Arc::clone(&gate.stats);
                    let task = handshakes.spawn(async move {
                        gate.admit(stream, peer).await;
                        key
                    });
                    if let Some(evicted) = table.insert(Source::from(peer.ip()), task) {
                        evicted.abort();
                        stats.evicted.fetch_add(1, Ordering::Relaxed);
                    }
                }
                Err(error) => {
                    // Log reference: A store node cannot accept a connection, usually because it has run out of file
                    // descriptors or memory. Raise the limit indicated by `error`.
                    tracing::warn!(event = "accept_failed", %error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            },
            // An evicted handshake yields an error here, and has already been removed from the table.
            Some(ended) = handshakes.join_next(), if !handshakes.is_empty() => {
                if let Ok(key) = ended {
                    table.remove(key);
                }
            }
        }
    }
}

impl Acceptor {
    /// Performs the handshake, then queues or refuses the connection.
    async fn admit(&self, stream: TcpStream, peer: SocketAddr) {
        match self.establish(stream, peer).await {
            Ok(None) => {}
            Ok(Some(connection)) => {
                // Fails only if the server has shut down.
                if self.sender.send(connection).await.is_ok() {
                    self.stats.accepted.fetch_add(1, Ordering::Relaxed);
                }
            }
            Err(reason) => self.stats.refuse(peer, &reason),
        }
    }

    /// Authenticates the peer and adds it to the open connections. Returns `None` after serving a join request.
    async fn establish(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
    ) -> Result<Option<Connection>, String> {
        set_socket_options(&stream).map_err(|e| e.to_string())?;

        let Authenticated { wire, info, proof } = match &self.security {
            Security::Mutual(tls) => {
                let handshake = handshake(stream, peer, tls, self.joins.get());
                let done = tokio::time::timeout(self.limits.handshake_timeout, handshake)
                    .await
                    .map_err(|_| "TLS handshake timed out".to_owned())??;
                let Some(authenticated) = done else {
                    return Ok(None);
                };
                authenticated
            }
            // Defence in depth: a loopback listener should only ever see local peers.
            Security::InsecureLoopback if !is_loopback(peer) => {
                return Err("plain text connection from a non-loopback address".to_owned());
            }
            Security::InsecureLoopback => Authenticated {
                wire: PeerStream::plain(stream),
                info: PeerInfo {
                    address: peer,
                    caller: Caller::InsecureLoopback,
                    serial: None,
                    chain: [].into(),
                },
                proof: None,
            },
        };

        let accepted = AcceptedPeer {
            peer,
            identity: info.caller.identity().cloned(),
            proof,
            handle: wire.handle(),
        };
        let permit = self
            .connections
            .admit(accepted, &self.limits, Instant::now());
        Ok(Some(Connection {
            wire,
            peer: info,
            _permit: permit,
        }))
    }
}

/// A connection whose peer is known, before it counts against the limits.
struct Authenticated {
    wire: PeerStream,
    info: PeerInfo,
    /// `None` in plain text.
    proof: Option<Proof>,
}

/// Returns `None` after serving a join request.
async fn handshake(
    stream: TcpStream,
    address: SocketAddr,
    tls: &MutualTls,
    joins: Option<&mpsc::Sender<JoinCall>>,
) -> Result<Option<Authenticated>, String> {
    let failed = |error: io::Error| explain_io(&error);
    let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream)
        .await
        .map_err(failed)?;
    let verified_with = tls.current();

    let is_join = start
        .client_hello()
        .alpn()
        .is_some_and(|mut offered| offered.any(|name| name == JOIN_PROTOCOL));
    if is_join && let Some(joins) = joins {
        let stream = start
            .into_stream(Arc::clone(&verified_with.join))
            .await
            .map_err(failed)?;
        return join::serve(stream, address, joins)
            .await
            .map(|()| None)
            .map_err(failed);
    }

    let stream = start
        .into_stream(verified_with.server_config())
        .await
        .map_err(failed)?;

    let (_, session) = stream.get_ref();
    // The verifier has already read the same certificate during the handshake.
    let chain = Chain::from(session.peer_certificates().unwrap_or_default());
    let end_entity = chain
        .first()
        .ok_or_else(|| "the peer presented no certificate".to_owned())?;
    let facts = certificate_info(end_entity).map_err(|error| error.to_string())?;
    let caller = Caller::Authenticated(Arc::new(facts.identity));
    let info = PeerInfo {
        address,
        caller,
        serial: Some(facts.serial.into()),
        chain: Arc::clone(&chain),
    };

    Ok(Some(Authenticated {
        wire: PeerStream::tls(stream),
        info,
        proof: Some(Proof {
            chain,
            verified_with,
        }),
    }))
}

/// One accepted connection. tonic puts its [`PeerInfo`] into the extensions of each request.
#[derive(Debug)]
pub struct Connection {
    wire: PeerStream,
    peer: PeerInfo,
    _permit: ConnectionPermit,
}

impl Connected for Connection {
    type ConnectInfo = PeerInfo;

    fn connect_info(&self) -> PeerInfo {
        self.peer.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().wire).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().wire).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().wire).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.wire.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().wire).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().wire).poll_shutdown(cx)
    }
}
