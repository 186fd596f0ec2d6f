//! The client side: tonic channels to a server identified by its certificate.
//!
//! A connection is established only once the server has accepted the client's certificate. In TLS 1.3 the client's
//! handshake finishes before that, so the connector also waits for the server's initial HTTP/2 SETTINGS frame (RFC
//! 9113 §3.4). The connect timeout includes this wait.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::AsyncBufReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::Service;

use super::error::{ConnectError, TlsError};
use super::established::Chain;
use super::material::Material;
use super::progress::Progress;
use super::resolve::resolve;
use super::security::{Security, is_loopback};
use super::stream::{
    FRAME_BYTES_MAX, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, PeerStream, StreamHandle,
    set_socket_options,
};
use super::verify::ExpectedServer;
use super::watch::{MutualTls, RECHECK_INTERVAL};
use crate::timer::next_tick;

/// Total timeout for connecting and the handshake.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout for name resolution. A silent name server costs a second for each search domain that is tried.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(6);

/// Creates a channel to `address` (`HOST:PORT` or `[IPV6]:PORT`) that connects lazily and reconnects automatically.
/// If it cannot connect, calls fail with `Unavailable` and the [`ConnectError`] message.
///
/// # Errors
/// [`TlsError::Address`] if the address is invalid.
pub fn channel(
    address: &str,
    security: &Security,
    expected: ExpectedServer,
) -> Result<Channel, TlsError> {
    Ok(endpoint(address)?.connect_with_connector_lazy(connector(security, expected)))
}

/// The endpoint behind [`channel`], with keepalive enabled. Use it to connect eagerly or set a call timeout.
///
/// # Errors
/// [`TlsError::Address`] if the address is invalid.
pub fn endpoint(address: &str) -> Result<Endpoint, TlsError> {
    let invalid = || TlsError::Address {
        address: address.to_owned(),
    };

    // Use the http scheme, or tonic would try to do TLS itself.
    let uri: Uri = format!("http://{address}").parse().map_err(|_| invalid())?;
    if uri.port_u16().is_none() || uri.host().is_none_or(str::is_empty) || uri.path() != "/" {
        return Err(invalid());
    }

    Ok(Endpoint::from(uri)
        // Each stream has its own window. A few unread streams must not use up the connection's and stall the rest.
        .initial_connection_window_size(1 << 30)
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true))
}

/// A connector for tonic's `connect_with_connector` and `connect_with_connector_lazy`. Plaintext mode ignores
/// `expected`, because servers are not authenticated.
#[must_use]
pub fn connector(security: &Security, expected: ExpectedServer) -> Connector {
    Connector {
        security: security.clone(),
        expected: Arc::new(expected),
        timeout: CONNECT_TIMEOUT,
        resolve_timeout: RESOLVE_TIMEOUT,
        progress: Progress::default(),
    }
}

/// Connects to one server, using the current certificate files each time.
#[derive(Clone, Debug)]
pub struct Connector {
    security: Security,
    expected: Arc<ExpectedServer>,
    timeout: Duration,
    resolve_timeout: Duration,
    progress: Progress,
}

impl Connector {
    /// Overrides [`CONNECT_TIMEOUT`], and the timeout for name resolution. A query continues after its timeout, so a
    /// later attempt gets the answer.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self.resolve_timeout = timeout;
        self
    }

    /// The progress of large transfers on its connections, in either direction.
    #[must_use]
    pub fn progress(&self) -> Progress {
        self.progress.clone()
    }

    async fn connect(self, uri: Uri) -> Result<TokioIo<PeerStream>, ConnectError> {
        let address = uri
            .authority()
            .map_or_else(String::new, ToString::to_string);

        let Ok(resolved) = timeout(self.resolve_timeout, resolve(&address)).await else {
            return Err(ConnectError::Resolve {
                address,
                detail: format!(
                    "no answer from DNS within {} ms",
                    self.resolve_timeout.as_millis()
                ),
            });
        };

        match timeout(self.timeout, self.open_stream(&address, resolved?)).await {
            Ok(Ok(mut stream)) => {
                stream.progress = self.progress;
                Ok(TokioIo::new(stream))
            }
            Ok(Err(error)) => Err(error),
            Err(_) => Err(ConnectError::Timeout {
                address,
                timeout_ms: self.timeout.as_millis(),
            }),
        }
    }

    async fn open_stream(
        &self,
        address: &str,
        peers: Vec<SocketAddr>,
    ) -> Result<PeerStream, ConnectError> {
        let (stream, peer) = self.open_tcp(address, peers).await?;
        let tls = match &self.security {
            Security::InsecureLoopback => return Ok(PeerStream::plain(stream)),
            Security::Mutual(tls) => tls,
        };

        let material = tls.current();
        let config = material.client_config(&self.expected)?;
        let stream = handshake(TlsConnector::from(Arc::new(config)), stream, peer).await?;

        let chain = Chain::from(stream.get_ref().1.peer_certificates().unwrap_or_default());
        let wire = PeerStream::tls(stream);
        let handle = Arc::downgrade(&wire.handle());
        tokio::spawn(recheck_loop(Arc::clone(tls), material, chain, handle, peer));
        Ok(wire)
    }

    /// Tries each resolved address in turn, and returns the last error if all fail.
    async fn open_tcp(
        &self,
        address: &str,
        peers: Vec<SocketAddr>,
    ) -> Result<(TcpStream, SocketAddr), ConnectError> {
        let mut failure = ConnectError::Resolve {
            address: address.to_owned(),
            detail: "no addresses found".to_owned(),
        };
        for peer in peers {
            if let Err(refused) = may_dial(&self.security, peer) {
                failure = refused;
                continue;
            }

            match TcpStream::connect(peer)
                .await
                .and_then(|stream| set_socket_options(&stream).map(|()| stream))
            {
                Ok(stream) => return Ok((stream, peer)),
                Err(source) => {
                    failure = ConnectError::Tcp {
                        address: peer,
                        source,
                    }
                }
            }
        }
        Err(failure)
    }
}

/// Restricts plaintext connections to loopback addresses.
pub(super) fn may_dial(security: &Security, peer: SocketAddr) -> Result<(), ConnectError> {
    match security {
        Security::InsecureLoopback if !is_loopback(peer) => {
            Err(ConnectError::NotLoopback { address: peer })
        }
        _ => Ok(()),
    }
}

/// Closes the connection if the server's certificate stops being trusted. Runs until the connection is dropped.
async fn recheck_loop(
    tls: Arc<MutualTls>,
    mut verified_with: Arc<Material>,
    chain: Chain,
    handle: Weak<StreamHandle>,
    peer: SocketAddr,
) {
    loop {
        next_tick(RECHECK_INTERVAL).await;
        let Some(handle) = handle.upgrade() else {
            return;
        };

        let current = tls.current();
        if Arc::ptr_eq(&current, &verified_with) {
            continue;
        }

        if let Some(reason) = current.distrust_reason(&chain) {
            // Log reference: This process closed its connection to a store node whose certificate is no longer
            // trusted. This is expected after a revocation. Otherwise, check this process's `ca` and `crl` files.
            tracing::warn!(event = "server_distrusted", %peer, reason, "closing the connection to a server that is no longer trusted");
            handle.close();
            return;
        }
        verified_with = current;
    }
}

pub(super) async fn handshake(
    connector: TlsConnector,
    stream: TcpStream,
    peer: SocketAddr,
) -> Result<TlsStream<TcpStream>, ConnectError> {
    let failed = |error: &io::Error| ConnectError::handshake(peer, error);
    // The name is a placeholder: verification ignores it (see `verify`), and IP addresses are never sent in SNI.
    let mut stream = connector
        .connect(ServerName::IpAddress(peer.ip().into()), stream)
        .await
        .map_err(|e| failed(&e))?;

    // The server sends its first bytes only after it has accepted the client's certificate.
    match stream.fill_buf().await {
        Ok([]) => Err(failed(&io::ErrorKind::UnexpectedEof.into())),
        Ok(_) => Ok(stream),
        Err(error) => Err(failed(&error)),
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<PeerStream>;
    type Error = ConnectError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, ConnectError>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}
