//! Startup errors, worded for the operator.

use leasehold_proto_grpc::tls::TlsError;

use super::status_socket::StatusSocketError;
use crate::io::{SocketError, packet_loop::PacketLoopError};

/// Why a frontend did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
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
        /// The configured identity.
        wanted: String,
        /// The certificate's identity.
        found: String,
    },
    /// The UDP socket or an interface cannot be used.
    #[error(transparent)]
    Socket(#[from] SocketError),
    #[error(transparent)]
    StatusSocket(#[from] StatusSocketError),
    #[error("[leasequery]: {0}")]
    Leasequery(String),
    #[error(
        "cannot open the sockets for neighbour lookups: {0}; allow AF_NETLINK for this process"
    )]
    Neighbours(std::io::Error),
    /// The packet thread cannot be started.
    #[error(transparent)]
    Packets(#[from] PacketLoopError),
    #[error("cannot start the store session threads: {0}; check the process and memory limits")]
    Runtime(std::io::Error),
    #[error("cannot get random numbers from the kernel: {0}")]
    Entropy(getrandom::Error),
}
