//! TLS error types, and operator-friendly descriptions of rustls errors.
//!
//! Messages identify the file or address and suggest a fix. They never contain key material (SEC-07).

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use rustls::{AlertDescription, CertificateError};

use crate::identity::IdentityError;

/// Part of the error when a peer has refused this process as revoked.
pub const OWN_CERTIFICATE_REVOKED: &str = "our certificate has been revoked";

/// Whether an error says that the peer is running, and that one side has refused the other's certificate.
#[must_use]
pub fn is_certificate_refusal(message: &str) -> bool {
    message.contains("the peer's certificate") || message.contains("the peer rejected")
}

/// The file that an error is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileKind {
    Ca,
    Cert,
    Key,
    Crl,
}

impl fmt::Display for FileKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ca => "CA file",
            Self::Cert => "certificate file",
            Self::Key => "key file",
            Self::Crl => "revocation list",
        })
    }
}

/// An error loading TLS files or opening a listener.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read {what} {}: {source}", path.display())]
    Read {
        what: FileKind,
        path: PathBuf,
        source: io::Error,
    },
    /// The file does not contain the expected PEM item.
    #[error("{what} {} is not usable: {detail}", path.display())]
    Content {
        what: FileKind,
        path: PathBuf,
        /// What is wrong with it, and what to do.
        detail: String,
    },
    #[error("key file {} is world-readable (mode {mode:03o}); run `chmod 600` on it", path.display())]
    KeyExposed { path: PathBuf, mode: u32 },
    #[error("key file {} does not match certificate {}; use a pair created together by `leasehold certs issue`", key.display(), cert.display())]
    KeyMismatch { key: PathBuf, cert: PathBuf },
    #[error("certificate {} was not signed by the CA in {}: {detail}; reissue it with that CA or \
     configure the correct CA file", cert.display(), ca.display())]
    Chain {
        cert: PathBuf,
        ca: PathBuf,
        detail: String,
    },
    /// The certificate has no valid Leasehold identity.
    #[error("certificate {}: {source}", path.display())]
    Identity {
        path: PathBuf,
        source: IdentityError,
    },
    /// A reloaded certificate has a different identity.
    #[error("certificate {} is now for {found}, but this process is running as {wanted}; restore the \
     original certificate or restart", path.display())]
    IdentityChanged {
        path: PathBuf,
        /// The identity that the process started with.
        wanted: String,
        /// The identity in the new file.
        found: String,
    },
    /// The TLS library refused a configuration built from the files.
    #[error("cannot set up TLS: {detail}")]
    Setup { detail: String },
    /// Plain text was configured for an address that other hosts can reach.
    #[error(
        "cannot listen on {address} without TLS: plain text is allowed on loopback addresses only; \
     configure [tls]"
    )]
    NotLoopback { address: SocketAddr },
    #[error("cannot use the listening socket: {source}")]
    Listener { source: io::Error },
    #[error("invalid address `{address}`: expected HOST:PORT or [IPV6]:PORT")]
    Address { address: String },
}

/// A failed connection attempt. Its text becomes the message of the resulting tonic `Status`.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("cannot resolve {address}: {detail}")]
    Resolve { address: String, detail: String },
    #[error(
        "cannot connect to {address} without TLS: plain text is allowed to loopback addresses only; \
     configure [tls]"
    )]
    NotLoopback { address: SocketAddr },
    #[error("cannot connect to {address}: {source}")]
    Tcp {
        address: SocketAddr,
        source: io::Error,
    },
    #[error("connection to {address} timed out after {timeout_ms} ms")]
    Timeout { address: String, timeout_ms: u128 },
    /// The handshake failed locally or was rejected by the server.
    #[error("TLS handshake with {address} failed: {reason}")]
    Handshake {
        address: SocketAddr,
        reason: String,
        /// The peer does not use TLS, or is not the expected node.
        is_wrong_server: bool,
    },
    /// Local TLS setup failed.
    #[error(transparent)]
    Setup(#[from] TlsError),
}

impl ConnectError {
    pub(super) fn handshake(address: SocketAddr, error: &io::Error) -> Self {
        let is_wrong_server = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(rustls::Error::InvalidMessage(_)) => true,
            Some(rustls::Error::InvalidCertificate(CertificateError::Other(other))) => {
                matches!(
                    other.0.downcast_ref(),
                    Some(IdentityError::UnexpectedServer { .. })
                )
            }
            _ => false,
        };

        Self::Handshake {
            address,
            reason: explain_io(error),
            is_wrong_server,
        }
    }
}

/// Describes an I/O error on a TLS stream.
pub(super) fn explain_io(error: &io::Error) -> String {
    match error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<rustls::Error>())
    {
        Some(tls) => explain(tls),
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            "the peer closed the connection".to_owned()
        }
        None => error.to_string(),
    }
}

/// Describes a TLS error: which side refused, why, and any known fix.
pub(super) fn explain(error: &rustls::Error) -> String {
    match error {
        rustls::Error::NoCertificatesPresented => {
            "the peer presented no certificate; it needs one issued by this cluster's CA".to_owned()
        }
        rustls::Error::InvalidCertificate(why) => explain_certificate(why),
        rustls::Error::AlertReceived(alert) => {
            format!(
                "the peer rejected the connection: {}",
                explain_alert(*alert)
            )
        }
        rustls::Error::InvalidMessage(_) => "the peer does not speak TLS".to_owned(),
        other => other.to_string(),
    }
}

fn explain_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            format!("the peer's certificate has expired ({error})")
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            format!("the peer's certificate is not valid yet ({error}); check the clocks")
        }
        CertificateError::Revoked => "the peer's certificate has been revoked".to_owned(),
        CertificateError::UnknownIssuer => {
            "the peer's certificate was signed by a CA that is not in our CA file".to_owned()
        }
        CertificateError::UnknownRevocationStatus => {
            "our revocation list does not cover the CA that signed the peer's certificate"
                .to_owned()
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            format!("the peer's certificate is not valid for this purpose ({error})")
        }
        CertificateError::BadSignature => {
            "the peer's certificate was signed by a different CA with the same name as ours"
                .to_owned()
        }
        CertificateError::Other(other) => other.to_string(),
        other => format!("the peer's certificate is invalid ({other})"),
    }
}

fn explain_alert(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::CertificateRequired | AlertDescription::NoCertificate => {
            "it requires a certificate issued by its cluster's CA".to_owned()
        }
        AlertDescription::CertificateRevoked => OWN_CERTIFICATE_REVOKED.to_owned(),
        AlertDescription::CertificateExpired => "our certificate has expired or is not valid yet; check the clocks, then renew it or join with a token for the same name".to_owned(),
        AlertDescription::UnknownCA => "it does not trust the CA that signed our certificate".to_owned(),
        AlertDescription::DecryptError => {
            "it cannot verify our certificate's signature (a different CA with the same name?)".to_owned()
        }
        AlertDescription::UnsupportedCertificate => {
            "our certificate is not valid for this purpose".to_owned()
        }
        AlertDescription::CertificateUnknown => {
            "our certificate is for a different cluster or node than expected; see the peer's log".to_owned()
        }
        other => format!("{other:?}"),
    }
}

pub(super) fn content_error(what: FileKind, path: &Path, detail: &dyn fmt::Display) -> TlsError {
    let detail = format!("{detail}; regenerate it with `leasehold certs`");
    TlsError::Content {
        what,
        path: path.to_owned(),
        detail,
    }
}
