//! The session task's settings, and the state that it publishes.

use leasehold_proto::types::{Epoch, FrontendId};
use leasehold_proto::v1::{ProcessInfo, SharedSettings};
use leasehold_proto_grpc::tls::Security;
use tokio::sync::watch;

#[derive(Debug, Clone)]
pub struct SessionConfig {
    pub frontend: FrontendId,
    /// The cluster's name, as in all its certificates.
    pub cluster: String,
    /// Store nodes as `HOST:PORT` or `[IPV6]:PORT`, at least one. Other nodes are tried only if an authenticated node
    /// advertises them.
    pub stores: Vec<String>,
    pub security: Security,
    /// Sent with heartbeats.
    pub shared_settings: Option<SharedSettings>,
    /// The packet thread's latest counters and problems, sent with heartbeats.
    pub report: watch::Receiver<ProcessInfo>,
}

/// The connection state, for status output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionState {
    /// No store node has accepted the session. The frontend serves with the leases and ranges that it has.
    Searching {
        /// The latest errors; `None` until the first attempt has ended.
        problem: Option<String>,
    },
    /// The store's leader has accepted the session.
    Connected {
        /// The leader's address.
        address: String,
        epoch: Epoch,
    },
}
