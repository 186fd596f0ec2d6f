//! The listening side: accepted, authenticated connections for tonic's `serve_with_incoming`.
//!
//! Owns: accepting; TCP_NODELAY, which tonic does not set on such connections; concurrent handshakes, with a timeout
//! and a bound on their number; the bound on established connections (`live`); ending those whose certificate is
//! revoked; and attaching [`PeerInfo`] to each request. Does not know: services and roles. Input: a bound listener;
//! output: a stream of [`Connection`]s that never ends.
//!
//! Invariants (FO-304): a connection that has not proved its identity takes one place in a bounded table, for no longer
//! than the handshake timeout. Accepting never waits for a handshake. One identity cannot take all places.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use tokio_stream::Stream;
use tonic::transport::server::Connected;

use super::error::{TlsError, explain_io};
use super::half_open::{HalfOpen, Source};
use super::live::{Chain, ConnectionPlace, Newcomer, OpenConnections, Proof};
use super::stream::PeerStream;
use super::verify::certificate_facts;
use super::{MutualTls, REVIEW_INTERVAL, Security};
use crate::identity::{Caller, PeerInfo};

/// How many connections may be ready before tonic takes them.
const READY_QUEUE: usize = 64;

/// How long to pause after the system refused to accept a connection (for lack of descriptors, say), so that the loop
/// does not use the whole processor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Bounds of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// Time for a TLS handshake.
    pub handshake_timeout: Duration,
    /// The most handshakes in progress. For one more, the oldest is dropped.
    pub half_open: usize,
    /// The most established connections. For one more, a connection of the identity that has the most is ended.
    pub connections: usize,
    /// The most established connections of one identity. For one more, one of them is ended.
    pub connections_per_identity: usize,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self {
            handshake_timeout: Duration::from_secs(5),
            half_open: 256,
            connections: 4096,
            connections_per_identity: 256,
        }
    }
}

/// Counts of a listener.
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
    #[must_use]
    pub fn last_refusal(&self) -> Option<String> {
        lock(&self.last_refusal).clone()
    }

    fn refuse(&self, peer: SocketAddr, reason: &str) {
        let count = self.refused.fetch_add(1, Ordering::Relaxed);
        // A flood must not fill the log. After the first refusals, only each one whose number is a power of two is
        // logged as a warning.
        if count.is_power_of_two() || count < 64 {
            // Log reference: A store node refused a connection; after the first 64, refusals are logged less and less
            // often. If `peer` is one of your hosts, fix the problem given in `reason`. Otherwise, block it in the
            // firewall.
            tracing::warn!(event = "connection_refused", %peer, reason, refused = count + 1, "connection refused");
        } else {
            tracing::debug!(%peer, reason, "connection refused");
        }
        *lock(&self.last_refusal) = Some(format!("{peer}: {reason}"));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No panic leaves the value half changed, so a poisoned lock is safe to use.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The stream of connections for `serve_with_incoming`. Dropping it closes the listening socket and ends the
/// handshakes in progress; established connections stay.
#[derive(Debug)]
pub struct Incoming {
    ready: mpsc::Receiver<Connection>,
    stats: Arc<IncomingStats>,
    address: SocketAddr,
    acceptor: AbortHandle,
}

impl Incoming {
    /// The listener's counters; keep a clone before giving the stream to tonic.
    #[must_use]
    pub fn stats(&self) -> Arc<IncomingStats> {
        Arc::clone(&self.stats)
    }

    /// The address on which it listens. If port 0 was configured, it has the port that the system chose.
    #[must_use]
    pub const fn local_address(&self) -> SocketAddr {
        self.address
    }
}

impl Stream for Incoming {
    type Item = Result<Connection, io::Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().ready.poll_recv(cx).map(|connection| connection.map(Ok))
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
    let address = listener.local_addr().map_err(|source| TlsError::Listener { source })?;
    if matches!(security, Security::InsecureLoopback) && !is_loopback(address) {
        return Err(TlsError::NotLoopback { address });
    }
    if let Some(words) = security.what_is_open() {
        // Log reference: The process is running without TLS or without a revocation list. Configure `[tls]`,
        // including `crl`, in its node file.
        tracing::warn!(event = "security_open", "{words}");
    }
    let (sender, ready) = mpsc::channel(READY_QUEUE);
    let stats = Arc::new(IncomingStats::default());
    let live = Arc::new(OpenConnections::default());
    tokio::spawn(review(Arc::downgrade(&live), security.clone()));
    let gate = Gate { security: security.clone(), limits, stats: Arc::clone(&stats), live, sender };
    let acceptor = tokio::spawn(accept_loop(listener, Arc::new(gate))).abort_handle();
    Ok(Incoming { ready, stats, address, acceptor })
}

/// Whether plain text may be used with this address.
pub(super) fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

/// The data that all handshakes of a listener share.
struct Gate {
    security: Security,
    limits: ConnectionLimits,
    stats: Arc<IncomingStats>,
    live: Arc<OpenConnections>,
    sender: mpsc::Sender<Connection>,
}

/// Ends connections whose certificates are no longer trusted, soon after the files change, and those that never send
/// anything. Runs as long as the listener or one of its connections lives.
async fn review(live: Weak<OpenConnections>, security: Security) {
    loop {
        tokio::time::sleep(REVIEW_INTERVAL).await;
        let Some(live) = live.upgrade() else { return };
        live.end_mute(Instant::now());
        if let Some(material) = security.material()
            && live.has_unjudged(&material)
        {
            // There may be some thousand signatures to check. That is too much work for the thread on which other tasks
            // run.
            let judging = tokio::task::spawn_blocking(move || live.judge(&material));
            if let Err(error) = judging.await {
                // Log reference: Open connections were not checked against the changed certificate files. Restart the
                // node so that revocations take effect, and report a bug.
                tracing::error!(event = "connections_not_judged", %error, "failed to check open connections against the changed certificate files");
            }
        }
    }
}

async fn accept_loop(listener: TcpListener, gate: Arc<Gate>) {
    let mut table: HalfOpen<AbortHandle> = HalfOpen::new(gate.limits.half_open);
    let mut handshakes: JoinSet<u64> = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, peer)) => {
                    let (gate, key) = (Arc::clone(&gate), table.next_key());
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
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
            // A handshake that was dropped from the table ends here with an error, and is no longer in the table.
            Some(ended) = handshakes.join_next(), if !handshakes.is_empty() => {
                if let Ok(key) = ended {
                    table.remove(key);
                }
            }
        }
    }
}

impl Gate {
    /// Takes one accepted connection through its handshake and makes it ready, or refuses it.
    async fn admit(&self, stream: TcpStream, peer: SocketAddr) {
        let admitted = async {
            stream.set_nodelay(true).map_err(|e| e.to_string())?;
            let (wire, info, proof) = match &self.security {
                Security::Mutual(tls) => {
                    tokio::time::timeout(self.limits.handshake_timeout, handshake(stream, peer, tls))
                        .await
                        .map_err(|_| "TLS handshake timed out".to_owned())??
                }
                // A listener on a loopback address only gets connections from this host. This is checked all the same.
                Security::InsecureLoopback if !is_loopback(peer) => {
                    return Err("plain text connection from a non-loopback address".to_owned());
                }
                Security::InsecureLoopback => {
                    let info = PeerInfo { address: peer, caller: Caller::InsecureLoopback, serial: None };
                    (PeerStream::plain(stream), info, None)
                }
            };
            let newcomer =
                Newcomer { peer, identity: info.caller.identity().cloned(), proof, handle: wire.handle() };
            let place = self.live.admit(newcomer, &self.limits, Instant::now());
            Ok(Connection { wire, peer: info, _place: place })
        };
        match admitted.await {
            Ok(connection) => {
                // This fails only if the server is gone. Then nobody needs the connection.
                if self.sender.send(connection).await.is_ok() {
                    self.stats.accepted.fetch_add(1, Ordering::Relaxed);
                }
            }
            Err(reason) => self.stats.refuse(peer, &reason),
        }
    }
}

async fn handshake(
    stream: TcpStream,
    address: SocketAddr,
    tls: &MutualTls,
) -> Result<(PeerStream, PeerInfo, Option<Proof>), String> {
    let judge = tls.current();
    let acceptor = TlsAcceptor::from(judge.server_config());
    let stream = acceptor.accept(stream).await.map_err(|error| explain_io(&error))?;
    let (_, session) = stream.get_ref();
    // The verifier has already read the same certificate during the handshake.
    let chain = Chain::from(session.peer_certificates().unwrap_or_default());
    let end_entity = chain.first().ok_or_else(|| "the peer presented no certificate".to_owned())?;
    let facts = certificate_facts(end_entity).map_err(|error| error.to_string())?;
    let caller = Caller::Authenticated(Arc::new(facts.identity));
    let info = PeerInfo { address, caller, serial: Some(facts.serial.into()) };
    Ok((PeerStream::tls(stream), info, Some(Proof { chain, judge })))
}

/// One accepted connection. tonic puts its [`PeerInfo`] into the extensions of each request.
#[derive(Debug)]
pub struct Connection {
    wire: PeerStream,
    peer: PeerInfo,
    _place: ConnectionPlace,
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
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().wire).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().wire).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().wire).poll_shutdown(cx)
    }
}
