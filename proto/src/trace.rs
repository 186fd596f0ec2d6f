//! Client selectors and limits for `admin trace`.
//!
//! The store only forwards trace events for display, so they stay in Protobuf form. An event must never have a field
//! for a secret (SEC-07).

use crate::types::Duid;
use std::fmt;

/// A frontend's trace events since its last report.
pub use crate::v1::TraceReport;

/// Maximum concurrent traces per cluster. Each costs every frontend one comparison per message.
pub const TRACES_MAX: usize = 8;
/// Maximum length of a traced link-layer address, in bytes.
pub const LINK_LAYER_LEN_MAX: usize = 32;

/// Identifies the client to trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TracedClient {
    Duid(Duid),
    /// Link-layer address without the hardware type, from the first-hop relay (RFC 6939) or the DUID.
    LinkLayer(Vec<u8>),
    /// The source address of a direct message, or the innermost peer-address.
    Peer(u128),
}

impl fmt::Display for TracedClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Duid(duid) => write!(f, "duid {duid}"),
            Self::LinkLayer(bytes) => {
                f.write_str("link-layer address ")?;
                for (at, byte) in bytes.iter().enumerate() {
                    write!(f, "{}{byte:02x}", if at > 0 { ":" } else { "" })?;
                }
                Ok(())
            }
            Self::Peer(bits) => write!(f, "address {}", std::net::Ipv6Addr::from_bits(*bits)),
        }
    }
}

/// A trace as it is sent to frontends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceFilter {
    /// Assigned by the leader.
    pub id: u64,
    pub client: TracedClient,
}
