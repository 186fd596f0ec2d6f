//! Accepts connections, and bounds their number and how long they can stall.
//!
//! A new connection is always admitted, if necessary by closing the oldest one that has not authenticated. Idle or
//! slow connections therefore cannot lock users out.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use leasehold_proto_grpc::tls::{HalfOpen, Https};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::callers::Peer;
use super::gate::Gate;
use super::limits::{ANONYMOUS_DELAY, Rate, source_of};

/// Not counting those that the gate protects.
const CONNECTIONS_MAX: usize = 512;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// For each source, not counting connections that authenticate.
const HANDSHAKES_PER_SECOND: u32 = 100;
/// How long a client may send no request, or read nothing. Load balancers usually reuse connections for 60 s.
const IDLE_MAX: Duration = Duration::from_secs(75);
const LINGER: Duration = Duration::from_secs(2);
const HEAD_LEN_MAX: usize = 64 << 10;
/// Backoff after `accept` fails, for example when file descriptors run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
const USE_HTTPS: &[u8] =
    b"HTTP/1.0 400 Bad Request\r\ncontent-type: text/plain\r\n\r\nThis port needs https:// instead of http://.\n";

/// A server's counters.
#[derive(Debug, Default)]
pub struct Stats {
    responses: [AtomicU64; 5],
    connections: AtomicUsize,
}

impl Stats {
    /// The number of responses with each outcome.
    pub fn responses(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counts = self
            .responses
            .iter()
            .map(|count| count.load(Ordering::Relaxed));
        ["ok", "denied", "limited", "refused", "failed"]
            .into_iter()
            .zip(counts)
    }

    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    /// Counts a response at the index of its outcome in [`Self::responses`].
    fn count(&self, status: StatusCode) {
        let outcome = match status.as_u16() {
            ..=399 => 0,
            401 | 403 => 1,
            429 => 2,
            500.. => 4,
            _ => 3,
        };
        self.responses[outcome].fetch_add(1, Ordering::Relaxed);
    }
}

pub(super) struct Server {
    gate: Gate,
    tls: Option<Https>,
    stats: Arc<Stats>,
    handshakes: Rate,
}

impl Server {
    pub(super) fn new(gate: Gate, tls: Option<Https>, stats: Arc<Stats>) -> Self {
        Self {
            gate,
            tls,
            stats,
            handshakes: Rate::new(HANDSHAKES_PER_SECOND),
        }
    }

    pub(super) async fn run(self, listener: TcpListener) -> Infallible {
        let server = Arc::new(self);
        let mut newest = HalfOpen::new(CONNECTIONS_MAX);
        let mut tasks = JoinSet::new();

        loop {
            server
                .stats
                .connections
                .store(tasks.len(), Ordering::Relaxed);
            let accepted = tokio::select! {
                biased;
                Some(ended) = tasks.join_next() => {
                    if let Ok(key) = ended {
                        newest.remove(key);
                    }
                    continue;
                }
                accepted = listener.accept() => accepted,
            };
            let Ok((stream, address)) = accepted else {
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            };

            let address = SocketAddr::new(address.ip().to_canonical(), address.port());
            let peer = Arc::new(Peer {
                address,
                chain: OnceLock::new(),
                protected: OnceLock::new(),
            });
            let server = Arc::clone(&server);
            let key = newest.next_key();
            let own = Arc::clone(&peer);
            let task = tasks.spawn(async move {
                if let Err(error) = server.connection(stream, &own).await {
                    tracing::debug!(peer = %address, %error, "HTTP connection failed");
                }
                key
            });

            // At the limit, this displaces an older connection. Close that one, unless it is
            // protected.
            if let Some((task, peer)) = newest.insert(address.ip().into(), (task, peer))
                && peer.protected.get().is_none()
            {
                task.abort();
            }

            // Let the connection run before a later one can displace it.
            tokio::task::yield_now().await;
        }
    }

    async fn connection(&self, mut stream: TcpStream, peer: &Peer) -> io::Result<()> {
        stream.set_nodelay(true)?;
        socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(IDLE_MAX))?;
        let served = match &self.tls {
            Some(tls) => self.https(tls, &mut stream, peer).await,
            None => self.http(&mut stream, peer).await,
        };

        // Closing with unread data would reset the connection, and the client would miss why it was refused.
        let _ = stream.shutdown().await;
        let _ = timeout(LINGER, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
        served
    }

    async fn https(&self, tls: &Https, stream: &mut TcpStream, peer: &Peer) -> io::Result<()> {
        // Plain HTTP starts with a method in capitals, which a TLS record never does.
        let mut first = [0];
        timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await??;
        if first[0].is_ascii_uppercase() {
            return stream.write_all(USE_HTTPS).await;
        }

        // Refusing the excess would lock out the users and health checks of a load balancer that a flood passes through.
        let source = source_of(peer.address.ip());
        let is_counted = self.handshakes.admit(&source, Instant::now()).is_ok();
        if !is_counted {
            tokio::time::sleep(ANONYMOUS_DELAY).await;
        }

        let acceptor = TlsAcceptor::from(tls.config().map_err(io::Error::other)?);
        let stream = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await??;
        if let Some(chain) = stream.get_ref().1.peer_certificates() {
            peer.chain.get_or_init(|| chain.into());
        }

        let served = self.http(stream, peer).await;
        if is_counted && peer.protected.get().is_some() {
            self.handshakes.refund(&source);
        }
        served
    }

    async fn http(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        peer: &Peer,
    ) -> io::Result<()> {
        let service = hyper::service::service_fn(|request: Request<Incoming>| async move {
            let response = self.gate.handle(request.map(Body::new), peer).await;
            self.stats.count(response.status());
            Ok::<_, Infallible>(response)
        });

        let mut builder = http1::Builder::new();
        builder
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_MAX)
            .max_buf_size(HEAD_LEN_MAX);
        builder
            .serve_connection(TokioIo::new(stream), service)
            .await
            .map_err(io::Error::other)
    }
}
