//! Mutual TLS between all parts of Leasehold.
//!
//! Owns: certificates from files to handshakes, the listener that gives tonic authenticated connections ([`listen()`])
//! and the channel to a server that is identified by its certificate ([`channel`]). Does not know: what is sent over
//! the connections, and who may do what (`identity::require_role` in each handler).
//!
//! Invariants: both sides present certificates of one cluster. Only local files are used to verify them (RFC 7031 §8).
//! Certificates are read again when their files change. If a peer's certificate was revoked, its connections end within
//! seconds. Expiry ends no connection. Plain text is possible on loopback only, and only if it is configured. TLS 1.3,
//! or 1.2 (RFC 8156 §10); ring.

mod connect;
mod error;
mod half_open;
mod listen;
mod live;
mod material;
mod pem;
mod revocation;
mod stream;
mod verify;
mod watch;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

pub use connect::{CONNECT_TIMEOUT, Connector, channel, connector, endpoint};
pub use error::{ConnectError, TlsError};
pub use listen::{Connection, ConnectionLimits, Incoming, IncomingStats, listen};
pub use material::{Material, TlsFiles};
pub use pem::{explain_pem, pem_text};
pub use stream::PeerStream;
pub use verify::{CertificateFacts, ExpectedServer, certificate_facts};
pub use watch::MutualTls;

use crate::identity::Identity;

/// An HTTP/2 ping is sent when nothing was received for this long, also on a connection without calls.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);

/// How long a ping may go unanswered before the connection is given up.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// How often the files are checked while connections are open. After a revocation, connections end within this time.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

/// The most calls that may be under way on one connection. A client waits before it makes more. Why 100: a smaller
/// number is not advised (RFC 9113 §5.1.2), and none of our clients has more than a few.
const CALLS_PER_CONNECTION: u32 = 100;

/// How a node's configuration wants its connections protected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecurityConfig {
    /// Mutual TLS with these files.
    Tls(TlsFiles),
    /// Plain text between processes of one host; refused on any address that is not a loopback one.
    InsecureLoopback,
}

impl SecurityConfig {
    /// Reads the certificates.
    ///
    /// # Errors
    /// [`TlsError`], naming the file and the remedy.
    pub fn open(&self) -> Result<Security, TlsError> {
        match self {
            Self::Tls(files) => Security::open(files.clone()),
            Self::InsecureLoopback => Ok(Security::InsecureLoopback),
        }
    }
}

/// How a node's connections are protected, for listening and for connecting alike. Cheap to clone.
#[derive(Clone, Debug)]
pub enum Security {
    /// Mutual TLS.
    Mutual(Arc<MutualTls>),
    /// Plain text, on loopback addresses only: `insecure_loopback = true`. Nobody has an identity, and every role check
    /// passes.
    InsecureLoopback,
}

impl Security {
    /// Mutual TLS with the certificates in these files.
    ///
    /// # Errors
    /// [`TlsError`], naming the file and the remedy.
    pub fn open(files: TlsFiles) -> Result<Self, TlsError> {
        Ok(Self::Mutual(Arc::new(MutualTls::open(files)?)))
    }

    /// The certificates in use; `None` in plain text.
    #[must_use]
    pub fn material(&self) -> Option<Arc<Material>> {
        match self {
            Self::Mutual(tls) => Some(tls.current()),
            Self::InsecureLoopback => None,
        }
    }

    /// A warning about what this setting leaves unprotected. It is logged when a node starts, since nobody would notice
    /// otherwise.
    #[must_use]
    pub fn what_is_open(&self) -> Option<&'static str> {
        match self {
            Self::InsecureLoopback => Some(
                "`insecure_loopback` is on: any local user can impersonate a store node, frontend or \
                 administrator and change leases; use [tls] except for testing",
            ),
            Self::Mutual(tls) if !tls.has_revocation_list() => Some(
                "[tls] has no `crl`, so a compromised certificate cannot be revoked; set `crl` to the \
                 crl.pem maintained by `leasehold certs`",
            ),
            Self::Mutual(_) => None,
        }
    }

    /// The warning that our certificate expires soon, or has expired.
    #[must_use]
    pub fn expiry_warning(&self) -> Option<String> {
        watch::expiry_warning(&*self.material()?, watch::unix_now())
    }

    /// The identity in our certificate. `None` in plain text.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        self.material().map(|material| material.identity().clone())
    }
}

/// A tonic server with the keepalive that all our servers use, so that the connection of a vanished peer ends. It also
/// limits the calls under way on one connection.
#[must_use]
pub fn server() -> tonic::transport::Server {
    tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .max_concurrent_streams(CALLS_PER_CONNECTION)
}
