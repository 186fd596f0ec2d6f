//! Mutual TLS for tonic servers ([`listen()`]) and clients ([`channel`]). Handlers perform authorisation with
//! `identity::require_role`.
//!
//! Both peers must present certificates for the same cluster, which are verified using only local files (RFC 7031
//! §8). Changed files are reloaded. Revocation closes a peer's connections within seconds, but expiry closes none.
//! Only [`join()`] and [`Https`] work without a client certificate.
//! Plaintext is opt-in and restricted to loopback. Uses ring, with TLS 1.3 or 1.2 (RFC 8156 §10).

mod connect;
mod error;
mod established;
mod expiry;
mod half_open;
mod https;
mod install;
mod join;
mod listen;
mod material;
mod origin;
mod pem;
mod progress;
mod provider;
mod resolve;
mod revocation;
mod security;
mod stream;
mod verify;
mod watch;

#[cfg(test)]
mod tests;

pub use connect::{CONNECT_TIMEOUT, Connector, channel, connector, endpoint};
pub use error::{
    ConnectError, FileKind, OWN_CERTIFICATE_REVOKED, TlsError, is_certificate_refusal,
};
pub use established::ConnectionLimits;
pub use half_open::{HalfOpen, Source};
pub use https::{Https, HttpsFiles};
pub use install::{InstallError, install_cas, install_certificate, switch_ca};
pub use join::{JoinCall, join, rejoin};
pub use listen::{Connection, Incoming, IncomingStats, listen, server};
pub use material::{Material, TlsFiles};
pub use origin::{BACKDATE_SECS, CA_NAME, Origin, RevokedBefore, is_revoked};
pub use pem::{certificates_in, explain_pem, read_public, with_keys_of};
pub use progress::Progress;
pub use provider::crypto_provider;
pub use resolve::prefetch;
pub use revocation::revoked_serials;
pub use rustls::pki_types::CertificateDer;
pub use security::{Security, SecurityConfig};
pub use stream::{KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, PeerStream};
pub use verify::{CertificateInfo, ExpectedServer, certificate_info, key_hash, root_subject};
pub use watch::MutualTls;
