//! The engine's view of the network: interfaces, received datagrams and the sink for replies.

use std::net::Ipv6Addr;

/// The current state of an interface listed in the node file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Interface {
    /// The kernel's index, or 0 if the interface does not exist.
    pub index: u32,
    pub name: String,
    /// Name of the link that it serves; `None` for an interface that only receives relayed messages.
    pub link: Option<String>,
    /// Whether relayed messages are also accepted (SEC-05).
    pub relays: bool,
}

impl Interface {
    /// The `link` that stands for whichever link contains one of the interface's addresses.
    pub const ANY_LINK: &str = "*";

    #[must_use]
    pub fn is_present(&self) -> bool {
        self.index != 0
    }
}

/// A received datagram.
#[derive(Debug, Clone, Copy)]
pub struct Packet<'a> {
    /// The UDP payload.
    pub bytes: &'a [u8],
    pub source: Ipv6Addr,
    pub source_port: u16,
    /// A multicast group or a local address.
    pub destination: Ipv6Addr,
    /// The receiving interface.
    pub interface_index: u32,
    /// The sender's MAC address, if known. Ignored for relayed messages.
    pub link_layer: Option<[u8; 6]>,
}

/// The addressing of a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplyTo {
    /// Client or relay.
    pub address: Ipv6Addr,
    /// 546, 547, or the relay's source port (SV-102, SV-103).
    pub port: u16,
    /// The outgoing interface, or 0 to use the routing table.
    pub interface_index: u32,
    /// The interface on which the receiver was heard, or 0 if unknown. It selects the routing table if it is in a VRF.
    pub heard_on: u32,
    /// Source address of the reply: the packet's destination, if that was unicast.
    pub source: Option<Ipv6Addr>,
}

/// Receives encoded replies. The sink owns the buffer and reuses it.
pub trait ReplySink {
    /// An empty buffer for the next reply. A second call without a commit discards what was written.
    fn begin(&mut self) -> &mut Vec<u8>;
    /// Completes the reply in the buffer.
    fn commit(&mut self, to: ReplyTo);
}
