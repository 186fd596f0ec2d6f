//! Traces: which client's messages are followed by `admin trace`.
//!
//! Owns how a client is identified, and the limits of a trace. Does not know what an event says: a frontend's engine
//! writes it, the store only passes it on, and people read it. Nothing depends on an event, so it stays in its Protobuf
//! form. Invariant: an event has no field for a secret (SEC-07).

use crate::words::Duid;
use std::fmt;

/// What a frontend saw since its last report.
pub use crate::v1::TraceReport;

/// The most traces in the whole cluster at one time. Why 8: with each trace, every frontend makes one more comparison
/// for every message.
pub const TRACES_MAX: usize = 8;
/// The longest link-layer address that can be traced, in octets.
pub const LINK_LAYER_LEN_MAX: usize = 32;

/// One client, identified by one of its properties.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TracedClient {
    /// By its DUID.
    Duid(Duid),
    /// By its link-layer address, as given by the relay next to it (RFC 6939), without the hardware type, or as its
    /// DUID holds it.
    LinkLayer(Vec<u8>),
    /// By its own address: the source address of a message that it sent directly, or the innermost peer-address.
    Peer(u128),
}

impl fmt::Display for TracedClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Duid(duid) => write!(f, "duid {duid}"),
            Self::LinkLayer(octets) => {
                f.write_str("link-layer address ")?;
                for (at, octet) in octets.iter().enumerate() {
                    write!(f, "{}{octet:02x}", if at > 0 { ":" } else { "" })?;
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
    /// The number that the leader gave it.
    pub id: u64,
    /// The client whose messages are followed.
    pub client: TracedClient,
}
