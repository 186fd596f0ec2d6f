//! The errors of certificates, listeners and connections, as texts for the operator.
//!
//! Owns: the error types of module `tls`, and the translation of the TLS library's errors into sentences. Does not know
//! how anything is loaded or sent. Every message names the file or address and says what to do. None contains key
//! material (SEC-07).

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use rustls::{AlertDescription, CertificateError};

use crate::identity::IdentityError;

/// Why TLS files cannot be used, or why a listener cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {what} {}: {source}", path.display())]
    Read {
        /// `CA file`, `certificate file`, `key file` or `revocation list`.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
    /// The content of a file is not the expected PEM.
    #[error("{what} {} is not usable: {detail}", path.display())]
    Content {
        /// As in [`TlsError::Read`].
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// What is wrong with it, and what to do.
        detail: String,
    },
    /// The private key can be read by everybody.
    #[error("key file {} is world-readable (mode {mode:03o}); run `chmod 600` on it", path.display())]
    KeyExposed {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The key does not belong to the certificate.
    #[error("key file {} does not match certificate {}; use a pair created together by `leasehold certs issue`", key.display(), cert.display())]
    KeyMismatch {
        /// The key file.
        key: PathBuf,
        /// The certificate file.
        cert: PathBuf,
    },
    /// The certificate was not signed by the CA given with it.
    #[error("certificate {} was not signed by the CA in {}: {detail}; reissue it with that CA or \
     configure the correct CA file", cert.display(), ca.display())]
    Chain {
        /// The certificate file.
        cert: PathBuf,
        /// The CA file.
        ca: PathBuf,
        /// What the verifier said.
        detail: String,
    },
    /// The certificate has no valid identity of a node.
    #[error("certificate {}: {source}", path.display())]
    Identity {
        /// The certificate file.
        path: PathBuf,
        /// What is wrong.
        source: IdentityError,
    },
    /// A certificate that was replaced while the process runs has another identity.
    #[error("certificate {} is now for {found}, but this process is running as {wanted}; restore the \
     original certificate or restart", path.display())]
    IdentityChanged {
        /// The certificate file.
        path: PathBuf,
        /// The identity that the process started with.
        wanted: String,
        /// The identity in the new file.
        found: String,
    },
    /// The TLS library refused a configuration built from the files.
    #[error("cannot set up TLS: {detail}")]
    Setup {
        /// What the library said.
        detail: String,
    },
    /// Plain text was configured for an address that other hosts can reach.
    #[error(
        "cannot listen on {address} without TLS: plain text is allowed on loopback addresses only; \
     configure [tls]"
    )]
    NotLoopback {
        /// The address.
        address: SocketAddr,
    },
    /// The listening socket cannot be used.
    #[error("cannot use the listening socket: {source}")]
    Listener {
        /// The system's answer.
        source: io::Error,
    },
    /// An address text is no `HOST:PORT`.
    #[error("invalid address `{address}`: expected HOST:PORT or [IPV6]:PORT")]
    Address {
        /// The text.
        address: String,
    },
}

/// Why a connection to a server failed. A tonic `Status` made from it has this text as its message.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The name has no address.
    #[error("cannot resolve {address}: {detail}")]
    Resolve {
        /// The address that was to be resolved.
        address: String,
        /// The resolver's answer.
        detail: String,
    },
    /// Plain text was wanted to an address on another host.
    #[error(
        "cannot connect to {address} without TLS: plain text is allowed to loopback addresses only; \
     configure [tls]"
    )]
    NotLoopback {
        /// The address.
        address: SocketAddr,
    },
    /// TCP failed.
    #[error("cannot connect to {address}: {source}")]
    Tcp {
        /// The address.
        address: SocketAddr,
        /// The system's answer.
        source: io::Error,
    },
    /// The connection was not ready within the connect timeout.
    #[error("connection to {address} timed out after {timeout_ms} ms")]
    Timeout {
        /// The address of the server.
        address: String,
        /// The limit.
        timeout_ms: u128,
    },
    /// The TLS handshake failed on our side or was refused by the server.
    #[error("TLS handshake with {address} failed: {reason}")]
    Handshake {
        /// The address.
        address: SocketAddr,
        /// The reason, as text.
        reason: String,
        /// The peer does not use TLS, or is not the expected node.
        is_wrong_server: bool,
    },
    /// Our own TLS set-up failed.
    #[error(transparent)]
    Setup(#[from] TlsError),
}

impl ConnectError {
    pub(super) fn handshake(address: SocketAddr, error: &io::Error) -> Self {
        let is_wrong_server = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(rustls::Error::InvalidMessage(_)) => true,
            Some(rustls::Error::InvalidCertificate(CertificateError::Other(other))) => {
                matches!(other.0.downcast_ref(), Some(IdentityError::UnexpectedServer { .. }))
            }
            _ => false,
        };
        Self::Handshake { address, reason: explain_io(error), is_wrong_server }
    }
}

/// An I/O error of a TLS stream in words.
pub(super) fn explain_io(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(tls) => explain(tls),
        None if error.kind() == io::ErrorKind::UnexpectedEof => "the peer closed the connection".to_owned(),
        None => error.to_string(),
    }
}

/// The text for a TLS error: which side refused, why, and what to do if that is known.
pub(super) fn explain(error: &rustls::Error) -> String {
    match error {
        rustls::Error::NoCertificatesPresented => {
            "the peer presented no certificate; it needs one issued by this cluster's CA".to_owned()
        }
        rustls::Error::InvalidCertificate(why) => explain_certificate(why),
        rustls::Error::AlertReceived(alert) => {
            format!("the peer rejected the connection: {}", explain_alert(*alert))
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
            "our revocation list does not cover the CA that signed the peer's certificate".to_owned()
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            format!("the peer's certificate is not valid for this purpose ({error})")
        }
        CertificateError::BadSignature => {
            "the peer's certificate was signed by a different CA with the same name as ours".to_owned()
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
        AlertDescription::CertificateRevoked => "our certificate has been revoked".to_owned(),
        AlertDescription::CertificateExpired => "our certificate has expired or is not valid yet".to_owned(),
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
