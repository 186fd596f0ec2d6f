//! Why a frontend process did not start, as text for the operator.

use leasehold_proto::tls::TlsError;

use super::status_socket::StatusSocketError;
use crate::io::{SocketError, packet_loop::PacketLoopError};

/// Why a frontend did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// No store node is configured.
    #[error("no store node is configured; list at least one address in `store` under [frontend]")]
    NoStore,
    /// A store node's address, or the certificates, cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The certificate is not this frontend's.
    #[error(
        "the certificate in [tls] was issued to {found}, but `name` and `cluster` identify this frontend \
         as {wanted}; issue a matching certificate with `leasehold certs issue`, or correct those keys"
    )]
    WrongCertificate {
        /// The identity by the configuration.
        wanted: String,
        /// The identity by the certificate.
        found: String,
    },
    /// The UDP socket or an interface cannot be used.
    #[error(transparent)]
    Socket(#[from] SocketError),
    /// The status socket cannot be had.
    #[error(transparent)]
    StatusSocket(#[from] StatusSocketError),
    /// Leasequeries cannot be answered.
    #[error("[leasequery]: {0}")]
    Leasequery(String),
    /// The packet thread cannot be started.
    #[error(transparent)]
    Packets(#[from] PacketLoopError),
    /// The runtime of the session cannot be started.
    #[error("cannot start the store session threads: {0}; check the process and memory limits")]
    Runtime(std::io::Error),
    /// The kernel gives no random numbers.
    #[error("cannot get random numbers from the kernel: {0}")]
    Entropy(getrandom::Error),
}
