//! The settings with which a frontend process is started. They are checked on start. The caller decides where they
//! come from.

use std::net::{Ipv6Addr, SocketAddrV6};
use std::path::PathBuf;

use leasehold_proto::tls::Security;
use leasehold_proto::words::FrontendId;
use serde::Serialize;

use crate::io::socket::{RECEIVE_BUFFER_LEN, SERVER_PORT};
use crate::leasequery::LeasequeryConfig;

/// A frontend's configuration.
#[derive(Debug, Clone)]
pub struct FrontendConfig {
    /// Its name, as in its certificate and in the network's relationships.
    pub frontend: FrontendId,
    /// The cluster's name, as in all certificates.
    pub cluster: String,
    /// The addresses of store nodes; at least one.
    pub stores: Vec<String>,
    /// The address and port to serve; [`FrontendConfig::LISTEN`] for real service. A single address receives only what
    /// is sent to it, so no clients directly. Port 0 takes any free port. Both are for tests and for serving relays
    /// alone.
    pub listen: SocketAddrV6,
    /// The interfaces to serve; empty if only relays are served, by unicast.
    pub interfaces: Vec<FrontendInterface>,
    /// How connections to the store are protected. With mutual TLS, the certificate must be this frontend's.
    pub security: Security,
    /// Path of the status socket, on which the user who runs the process can ask for the survival budget. `None`: no
    /// status socket.
    pub status_socket: Option<PathBuf>,
    /// A file on this machine that is locked while the process runs. With it, a restarted frontend proves that its
    /// predecessor is gone, and the store need not wait until that one's autonomy ends (R6).
    pub lock_file: LockFile,
    /// Key of the hashes that choose addresses (SV-214). `None` gets a random one from the kernel. Tests set it to get
    /// the same result each time.
    pub hash_key: Option<[u8; 16]>,
    /// What happens when more messages come in than can be answered.
    pub overload: Overload,
    /// Whether leasequeries are answered.
    pub leasequery: Option<LeasequeryConfig>,
}

impl FrontendConfig {
    /// All addresses, port 547. Source: RFC 9915 §7.2.
    pub const LISTEN: SocketAddrV6 = SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, SERVER_PORT, 0, 0);
}

/// Which file is locked while the process runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LockFile {
    /// No file: there is no proof.
    None,
    /// A file of this frontend's own, in a place where it outlasts the process.
    Usual,
    /// This file.
    At(PathBuf),
}

/// What happens when more messages come in than can be answered. It is written as in a frontend's file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Overload {
    /// Messages that extend leases go before Requests, and Requests before everything else; relays take turns. If
    /// false, messages are handled in the order of arrival, as long as the socket's buffer has room. That is for
    /// comparison, and for finding faults.
    pub priorities: bool,
    /// Bytes of receive buffer to ask the kernel for; it may give less.
    #[serde(rename = "receive_buffer_bytes")]
    pub receive_buffer_len: usize,
    /// How many further threads send replies while messages wait. `None`: as suits the machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub send_threads: Option<u8>,
}

impl Overload {
    /// Half of the cores send, and the others are left to the engine and the session. Sending costs about as
    /// much as receiving and processing, so three senders keep up with the engine even behind a slow firewall.
    /// There is only one engine thread because several would need locks on limits, ranges and the update order.
    pub(super) fn send_threads_for(&self, cores: usize) -> u8 {
        self.send_threads.unwrap_or_else(|| u8::try_from(cores / 2).unwrap_or(u8::MAX).min(3))
    }
}

impl Default for Overload {
    fn default() -> Self {
        Self { priorities: true, receive_buffer_len: RECEIVE_BUFFER_LEN, send_threads: None }
    }
}

/// An interface that a frontend serves. It is written as in a frontend's file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FrontendInterface {
    /// Its name, as in `ip link`; it need not exist yet.
    pub name: String,
    /// The link of the clients on this interface, by its name in the network configuration. If set, the frontend joins
    /// ff02::1:2 there (SV-101).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// Whether relays may send multicast to servers there. If so, the frontend joins ff05::1:3 (SV-101).
    pub relays: bool,
}
