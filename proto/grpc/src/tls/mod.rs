//! Mutual TLS for tonic servers ([`listen()`]) and clients ([`channel`]). Handlers perform authorisation with
//! `identity::require_role`.
//!
//! Both peers must present certificates for the same cluster, which are verified using only local files (RFC 7031
//! §8). Changed files are reloaded. Revocation closes a peer's connections within seconds, but expiry closes none.
//! Plaintext is opt-in and restricted to loopback. Uses ring, with TLS 1.3 or 1.2 (RFC 8156 §10).

mod connect;
mod error;
mod established;
mod half_open;
mod listen;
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
pub use verify::{CertificateInfo, ExpectedServer, certificate_info};
pub use watch::MutualTls;

use crate::identity::Identity;

/// Idle time before an HTTP/2 ping is sent, even if no calls are in flight.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);

/// How long to wait for a ping response before closing the connection.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// How often the files are checked while connections are open, which bounds the delay before a revocation takes
/// effect.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum concurrent calls per connection; further calls wait. This is the minimum that RFC 9113 §5.1.2 recommends,
/// and Leasehold's clients need only a few.
const CALLS_PER_CONNECTION: u32 = 100;

/// A node's transport security settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecurityConfig {
    /// Mutual TLS with these files.
    Tls(TlsFiles),
    /// Plaintext, allowed only on loopback addresses.
    InsecureLoopback,
}

impl SecurityConfig {
    /// Loads the certificates, if any.
    pub fn open(&self) -> Result<Security, TlsError> {
        match self {
            Self::Tls(files) => Security::open(files.clone()),
            Self::InsecureLoopback => Ok(Security::InsecureLoopback),
        }
    }
}

/// Transport security for both incoming and outgoing connections. Cheap to clone.
#[derive(Clone, Debug)]
pub enum Security {
    /// Mutual TLS.
    Mutual(Arc<MutualTls>),
    /// Plaintext on loopback (`insecure_loopback = true`). Peers have no identity and pass every role check.
    InsecureLoopback,
}

impl Security {
    /// Loads the certificates for mutual TLS.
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

    /// A warning to log at startup if this configuration is insecure.
    #[must_use]
    pub fn insecurity_warning(&self) -> Option<&'static str> {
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

    /// A warning if this node's certificate has expired or will soon.
    #[must_use]
    pub fn expiry_warning(&self) -> Option<String> {
        watch::expiry_warning(&*self.material()?, watch::unix_now())
    }

    /// This node's identity, or `None` in plaintext mode.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        self.material().map(|material| material.identity().clone())
    }
}

/// A tonic server with keepalives to detect dead peers and a limit on concurrent calls.
#[must_use]
pub fn server() -> tonic::transport::Server {
    tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .max_concurrent_streams(CALLS_PER_CONNECTION)
}
