//! The connecting side: a tonic channel to a server that is identified by its certificate.
//!
//! Owns: resolving, connecting, the client's half of the handshake, and the text that says why a connection failed.
//! Does not know: services, retries and where servers are. Output: a [`Connector`] for tonic's endpoints, or a lazy
//! [`channel`] that connects by itself, again and again.
//!
//! Invariants: a TLS connection counts as made only once the server has accepted our certificate. In TLS 1.3 a client's
//! handshake ends before the server has checked the certificate. So we wait for the server's first bytes, the HTTP/2
//! SETTINGS that every server sends at once (RFC 9113 §3.4). All of this must happen within the connect timeout.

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
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::Service;

use super::error::{ConnectError, TlsError};
use super::listen::is_loopback;
use super::live::Chain;
use super::stream::{PeerStream, StreamHandle};
use super::verify::ExpectedServer;
use super::{KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, Material, MutualTls, REVIEW_INTERVAL, Security};

/// Time for resolving, connecting and the handshake together.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A lazy channel to `address` (`HOST:PORT` or `[IPV6]:PORT`): it connects at the first call, and again whenever the
/// connection is lost. A call on a channel that cannot connect fails as `Unavailable` with the text of
/// [`ConnectError`].
///
/// # Errors
/// [`TlsError::Address`] if the address cannot be read.
pub fn channel(address: &str, security: &Security, expected: ExpectedServer) -> Result<Channel, TlsError> {
    Ok(endpoint(address)?.connect_with_connector_lazy(connector(security, expected)))
}

/// The endpoint that [`channel`] uses, with keepalive: for `connect_with_connector`, or to add a call timeout.
///
/// # Errors
/// [`TlsError::Address`] if the address cannot be read.
pub fn endpoint(address: &str) -> Result<Endpoint, TlsError> {
    let unreadable = || TlsError::Address { address: address.to_owned() };
    // The scheme stays http: with https, tonic would want to do TLS itself.
    let uri: Uri = format!("http://{address}").parse().map_err(|_| unreadable())?;
    if uri.port_u16().is_none() || uri.host().is_none_or(str::is_empty) || uri.path() != "/" {
        return Err(unreadable());
    }
    Ok(Endpoint::from(uri)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true))
}

/// A connector for tonic's `connect_with_connector` and `connect_with_connector_lazy`. In plain text `expected` is not
/// checked, because no server proves its identity there.
#[must_use]
pub fn connector(security: &Security, expected: ExpectedServer) -> Connector {
    Connector { security: security.clone(), expected: Arc::new(expected), timeout: CONNECT_TIMEOUT }
}

/// Makes connections to one server. Each uses the certificates that the files have at that moment.
#[derive(Clone, Debug)]
pub struct Connector {
    security: Security,
    expected: Arc<ExpectedServer>,
    timeout: Duration,
}

impl Connector {
    /// Sets another limit than [`CONNECT_TIMEOUT`].
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    async fn connect(self, uri: Uri) -> Result<TokioIo<PeerStream>, ConnectError> {
        let address = uri.authority().map_or_else(String::new, ToString::to_string);
        let attempt = async {
            let (stream, peer) = self.open_tcp(&address).await?;
            match &self.security {
                Security::InsecureLoopback => Ok(PeerStream::plain(stream)),
                Security::Mutual(tls) => {
                    let material = tls.current();
                    let config = material.client_config(&self.expected)?;
                    let stream = handshake(TlsConnector::from(Arc::new(config)), stream, peer).await?;
                    let chain = Chain::from(stream.get_ref().1.peer_certificates().unwrap_or_default());
                    let wire = PeerStream::tls(stream);
                    let handle = Arc::downgrade(&wire.handle());
                    tokio::spawn(review(Arc::clone(tls), material, chain, handle, peer));
                    Ok(wire)
                }
            }
        };
        match tokio::time::timeout(self.timeout, attempt).await {
            Ok(outcome) => outcome.map(TokioIo::new),
            Err(_) => Err(ConnectError::Timeout { address, timeout_ms: self.timeout.as_millis() }),
        }
    }

    /// Tries the addresses of a name one after the other. If all fail, returns the error of the last.
    async fn open_tcp(&self, address: &str) -> Result<(TcpStream, SocketAddr), ConnectError> {
        let unresolved = |detail: String| ConnectError::Resolve { address: address.to_owned(), detail };
        let found = lookup_host(address).await.map_err(|error| unresolved(error.to_string()))?;
        let mut failure = unresolved("no addresses found".to_owned());
        for peer in found {
            if let Err(refused) = may_dial(&self.security, peer) {
                failure = refused;
                continue;
            }
            match TcpStream::connect(peer).await.and_then(|stream| stream.set_nodelay(true).map(|()| stream))
            {
                Ok(stream) => return Ok((stream, peer)),
                Err(source) => failure = ConnectError::Tcp { address: peer, source },
            }
        }
        Err(failure)
    }
}

/// Allows plain text only to addresses of this host.
pub(super) fn may_dial(security: &Security, peer: SocketAddr) -> Result<(), ConnectError> {
    match security {
        Security::InsecureLoopback if !is_loopback(peer) => Err(ConnectError::NotLoopback { address: peer }),
        _ => Ok(()),
    }
}

/// Ends a connection when its server's certificate is no longer trusted. Runs as long as the connection lives.
async fn review(
    tls: Arc<MutualTls>,
    mut judged: Arc<Material>,
    chain: Chain,
    handle: Weak<StreamHandle>,
    peer: SocketAddr,
) {
    loop {
        tokio::time::sleep(REVIEW_INTERVAL).await;
        let Some(handle) = handle.upgrade() else { return };
        let now = tls.current();
        if Arc::ptr_eq(&now, &judged) {
            continue;
        }
        if let Some(reason) = now.distrusts(&chain) {
            // Log reference: This process closed its connection to a store node whose certificate is no longer
            // trusted. This is expected after a revocation. Otherwise, check this process's `ca` and `crl` files.
            tracing::warn!(event = "server_distrusted", %peer, reason, "closing the connection to a server that is no longer trusted");
            handle.end();
            return;
        }
        judged = now;
    }
}

pub(super) async fn handshake(
    connector: TlsConnector,
    stream: TcpStream,
    peer: SocketAddr,
) -> Result<TlsStream<TcpStream>, ConnectError> {
    let failed = |error: &io::Error| ConnectError::handshake(peer, error);
    // The name is not used to verify the server (see `verify`), and TLS never sends an address as a name.
    let mut stream =
        connector.connect(ServerName::IpAddress(peer.ip().into()), stream).await.map_err(|e| failed(&e))?;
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
