//! Why a frontend process did not start, as text for the operator.

use leasehold_proto::tls::TlsError;

use super::status_socket::StatusSocketError;
use crate::io::{SocketError, packet_loop::PacketLoopError};

/// Why a frontend did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// No store node is configured.
    #[error("no store node is configured: list at least one address (`store` under [frontend])")]
    NoStore,
    /// A store node's address, or the certificates, cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The certificate is not this frontend's.
    #[error(
        "the certificate in [tls] is that of {found}, but by its `name` and `cluster` this frontend is {wanted}: give it its \
         own certificate (`leasehold certs issue`), or mend the names"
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
    #[error(
        "the threads of the session with the store cannot be started: {0}; is a limit on processes or memory reached?"
    )]
    Runtime(std::io::Error),
    /// The kernel gives no random numbers.
    #[error("the kernel gives no random numbers: {0}")]
    Entropy(getrandom::Error),
}
