//! Settings for a frontend process, validated at startup.

use std::net::SocketAddrV6;
use std::num::NonZeroU32;
use std::path::PathBuf;

use leasehold_frontend_core::engine::Interface;
use leasehold_model::network::Network;
use leasehold_proto::types::{FrontendId, Prefix};
use leasehold_proto::v1::SharedSettings;
use leasehold_proto_grpc::tls::Security;
use serde::Serialize;

use crate::io::InterfaceHealth;
use crate::io::socket::RECEIVE_BUFFER_LEN;
use crate::leasequery::LeasequeryConfig;

/// A frontend's configuration.
#[derive(Debug, Clone)]
pub struct FrontendConfig {
    /// The name used in the certificate and in relationships.
    pub frontend: FrontendId,
    /// The cluster's name, as in all certificates.
    pub cluster: String,
    /// The addresses of store nodes; at least one.
    pub stores: Vec<String>,
    /// The address to bind, normally `[::]:547`. A specific address receives no multicast, so it
    /// suits only relay-only service and tests. Port 0 picks a free port.
    pub listen: SocketAddrV6,
    /// The interfaces to serve; empty if only relays are served, by unicast.
    pub interfaces: Vec<FrontendInterface>,
    /// How connections to the store are protected. With mutual TLS, the certificate must be this frontend's.
    pub security: Security,
    /// The path of the status socket, which serves the survival budget to the process's user. `None` disables it.
    pub status_socket: Option<PathBuf>,
    /// A local file that is locked while the process runs. It lets a restarted frontend prove that its predecessor
    /// has terminated, so that the store need not wait out the predecessor's autonomy (R6).
    pub lock_file: LockFile,
    /// Whether to keep a journal of unreported updates (R12). It needs the lock.
    pub journal: bool,
    /// Whether to keep a working set too, which a very recent copy of the disk could pass for.
    pub working_set: bool,
    /// Identifies the run of `init` or `join` that set up this frontend, so that older files are no evidence (R11).
    pub installation: Option<String>,
    /// Keys the hashes that choose addresses (SV-214). Random if `None`; tests set it for reproducibility.
    pub hash_key: Option<[u8; 16]>,
    pub overload: Overload,
    /// `None` disables leasequery.
    pub leasequery: Option<LeasequeryConfig>,
    /// What the frontend reports of its file, for the leader to compare and to pass on to new frontends.
    pub shared_settings: Option<SharedSettings>,
}

/// Which file is locked while the process runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LockFile {
    /// No lock, and therefore no host proof.
    None,
    /// A per-frontend file in a default location that outlives the process.
    Default,
    At(PathBuf),
}

/// Overload handling. Serialises as in the node file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Overload {
    /// Handle renewals first, then Requests, then everything else, with relays served round-robin. If false, messages
    /// are handled in arrival order until the socket buffer overflows, which is useful for comparison and debugging.
    pub priorities: bool,
    /// The requested receive buffer size in bytes. The kernel may grant less.
    #[serde(rename = "receive_buffer_bytes")]
    pub receive_buffer_len: usize,
    /// The number of extra threads that send replies during a backlog. `None` derives it from the core count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub send_threads: Option<u8>,
}

impl Overload {
    /// Defaults to half the cores, up to three, leaving the rest for the engine and the session. Sending costs about
    /// as much as receiving and processing, so three senders keep up even behind a slow firewall. There is only one
    /// engine thread, because several would need locks on limits, ranges and the update order.
    pub(super) fn send_threads_for(&self, cores: usize) -> u8 {
        self.send_threads
            .unwrap_or_else(|| u8::try_from(cores / 2).unwrap_or(u8::MAX).min(3))
    }
}

impl Default for Overload {
    fn default() -> Self {
        Self {
            priorities: true,
            receive_buffer_len: RECEIVE_BUFFER_LEN,
            send_threads: None,
        }
    }
}

/// An interface to serve. Serialises as in the node file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FrontendInterface {
    /// The name shown by `ip link`, or a pattern. The interface need not exist yet.
    pub name: String,
    /// The name of the directly attached link, or [`Interface::ANY_LINK`]. If set, the frontend joins ff02::1:2 (SV-101).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// Whether relays may send multicast to servers there. If so, the frontend joins ff05::1:3 (SV-101).
    pub relays: bool,
}

impl FrontendInterface {
    /// Applies this entry to an interface that it matches.
    pub(super) fn apply(&self, found: InterfaceHealth, network: Option<&Network>) -> Interface {
        let mut link = self.link.clone();
        if let Some(network) = network
            && link.as_deref() == Some(Interface::ANY_LINK)
        {
            let attached = found
                .addresses
                .iter()
                .find_map(|address| network.link_at(Prefix::address(address.to_bits())));
            // An interface that serves neither a link nor relays keeps the wildcard, and is reported as unserved.
            if let Some(attached) = attached {
                link = Some(attached.name.clone());
            } else if self.relays {
                link = None;
            }
        }

        Interface {
            index: found.index.map_or(0, NonZeroU32::get),
            name: found.config.name,
            link,
            relays: self.relays,
        }
    }
}
