//! Looks up the MAC addresses of directly attached clients in the kernel's neighbour table. Unlike reading frames,
//! this needs no capability.
//!
//! A new client has no entry yet, so an empty datagram to its discard port triggers neighbour discovery, and its
//! message is delayed until that completes. The response could not have been delivered any sooner.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::net::{Ipv6Addr, SocketAddrV6};
use std::time::Duration;

use leasehold_frontend_core::codec::wire::msg;
use leasehold_frontend_core::engine::Packet;
use leasehold_frontend_core::engine::overload::is_too_old;
use leasehold_proto::time::LocalTime;
use socket2::{Domain, Socket, Type};

const DISCARD_PORT: u16 = 9;
/// Allows for one lost Neighbor Solicitation, which the kernel repeats after a second.
const DELAY_MAX: Duration = Duration::from_millis(1200);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
/// Maximum delayed messages, because source addresses can be spoofed.
const DELAYED_MAX: usize = 1024;
/// A probe occupies the send buffer until its neighbour responds.
const PROBE_BUFFER_LEN: usize = 4 << 20;

/// An interface index and an address on that interface's link.
type Neighbour = (u32, Ipv6Addr);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Entry {
    Missing,
    /// Neighbour discovery is in progress.
    Incomplete,
    /// Holds `None` on a link without MAC addresses.
    Complete(Option<[u8; 6]>),
}

impl Entry {
    fn address(self) -> Option<[u8; 6]> {
        if let Self::Complete(address) = self {
            address
        } else {
            None
        }
    }

    /// Whether a message that cannot wait any longer may proceed. An unrecognised host would lose its leases and name,
    /// so it has to retransmit the messages that could change them.
    fn suffices_for(self, message: &[u8]) -> bool {
        matches!(self, Self::Complete(_))
            || !matches!(message, [msg::REQUEST | msg::RENEW | msg::REBIND, ..])
    }
}

/// A copy of a delayed message.
pub(crate) struct Delayed {
    bytes: Vec<u8>,
    envelope: Packet<'static>,
}

impl Delayed {
    pub(crate) fn packet(&self) -> Packet<'_> {
        Packet {
            bytes: &self.bytes,
            ..self.envelope
        }
    }
}

struct Discovery {
    since: LocalTime,
    poll_at: LocalTime,
    /// In arrival order.
    messages: Vec<Delayed>,
}

pub(crate) struct LinkLayerResolver {
    netlink: Socket,
    probes: Socket,
    discoveries: BTreeMap<Neighbour, Discovery>,
    delayed: usize,
}

impl LinkLayerResolver {
    pub(crate) fn open() -> io::Result<Self> {
        let netlink = Socket::new(
            libc::AF_NETLINK.into(),
            Type::DGRAM.nonblocking(),
            Some(libc::NETLINK_ROUTE.into()),
        )?;
        let probes = Socket::new(Domain::IPV6, Type::DGRAM.nonblocking(), None)?;
        probes.set_send_buffer_size(PROBE_BUFFER_LEN)?;
        Ok(Self {
            netlink,
            probes,
            discoveries: BTreeMap::new(),
            delayed: 0,
        })
    }

    /// Adds the sender's MAC address if it is available. Returns `None` if the message was delayed or dropped.
    pub(crate) fn resolve<'p>(&mut self, now: LocalTime, packet: Packet<'p>) -> Option<Packet<'p>> {
        let neighbour = (packet.interface_index, packet.source);
        let mut entry = lookup(&self.netlink, neighbour);

        // A probe to any other address could leave the link.
        if entry == Entry::Missing && packet.source.is_unicast_link_local() {
            let target = SocketAddrV6::new(packet.source, DISCARD_PORT, 0, packet.interface_index);
            if self.probes.send_to(&[], &target.into()).is_ok() {
                entry = lookup(&self.netlink, neighbour);
            }
        }

        // A message also waits behind earlier ones from the same sender, so that they stay in
        // order.
        let must_wait = entry == Entry::Incomplete || self.discoveries.contains_key(&neighbour);
        if !must_wait || self.delayed >= DELAYED_MAX {
            let may_proceed = !must_wait || entry.suffices_for(packet.bytes);
            return may_proceed.then_some(Packet {
                link_layer: entry.address(),
                ..packet
            });
        }

        let discovery = self.discoveries.entry(neighbour).or_insert(Discovery {
            since: now,
            poll_at: now,
            messages: Vec::new(),
        });
        let Packet {
            bytes,
            source,
            source_port,
            destination,
            interface_index,
            link_layer,
        } = packet;
        let envelope = Packet {
            bytes: &[],
            source,
            source_port,
            destination,
            interface_index,
            link_layer,
        };
        discovery.messages.push(Delayed {
            bytes: bytes.to_vec(),
            envelope,
        });
        self.delayed += 1;
        None
    }

    /// Takes the messages whose neighbour discovery has completed or timed out.
    pub(crate) fn take_ready(&mut self, now: LocalTime) -> Vec<Delayed> {
        let mut ready = Vec::new();
        self.discoveries.retain(|neighbour, discovery| {
            if now < discovery.poll_at {
                return true;
            }

            let entry = lookup(&self.netlink, *neighbour);
            let waited = now.saturating_since(discovery.since);
            if entry == Entry::Incomplete && waited < DELAY_MAX {
                discovery.poll_at = now + POLL_INTERVAL_MIN.max(waited / 4);
                return true;
            }

            self.delayed -= discovery.messages.len();
            // After a process stall, these messages are as outdated as those in the socket buffer.
            if !is_too_old(waited) {
                discovery
                    .messages
                    .retain(|message| entry.suffices_for(&message.bytes));
                for message in &mut discovery.messages {
                    message.envelope.link_layer = entry.address();
                }
                ready.append(&mut discovery.messages);
            }
            false
        });
        ready
    }

    /// When [`Self::take_ready`] must next be called.
    pub(crate) fn next_deadline(&self) -> Option<LocalTime> {
        self.discoveries
            .values()
            .map(|discovery| discovery.poll_at)
            .min()
    }
}

/// Reads one entry with RTM_GETNEIGH (see rtnetlink(7)). The kernel queues its response before `send` returns.
fn lookup(mut netlink: &Socket, (interface_index, address): Neighbour) -> Entry {
    let mut request = [0; 48];

    // The `nlmsghdr`: length, type and flags.
    request[..4].copy_from_slice(&48u32.to_ne_bytes());
    request[4..6].copy_from_slice(&libc::RTM_GETNEIGH.to_ne_bytes());
    request[6..8].copy_from_slice(
        &u16::try_from(libc::NLM_F_REQUEST)
            .unwrap_or_default()
            .to_ne_bytes(),
    );

    // The `ndmsg`: address family and interface.
    request[16] = libc::AF_INET6.try_into().unwrap_or_default();
    request[20..24].copy_from_slice(&interface_index.to_ne_bytes());

    // The only attribute: length, type and the neighbour's address.
    request[28..32].copy_from_slice([20, libc::NDA_DST].map(u16::to_ne_bytes).as_flattened());
    request[32..].copy_from_slice(&address.octets());

    let mut response = [0; 256];
    let len = netlink
        .send(&request)
        .and_then(|_| netlink.read(&mut response));
    len.ok()
        .and_then(|len| parse_entry(response.get(..len)?))
        .unwrap_or(Entry::Missing)
}

/// Parses the response to [`lookup`]. Returns `None` if it describes no usable entry.
fn parse_entry(response: &[u8]) -> Option<Entry> {
    // The offsets of `nlmsg_type`, `ndm_state` and the first attribute.
    const MESSAGE_TYPE: usize = 4;
    const STATE: usize = 24;
    const ATTRIBUTES: usize = 28;

    let field = |at: usize| Some(u16::from_ne_bytes(*response.get(at..)?.first_chunk()?));
    if field(MESSAGE_TYPE)? != libc::RTM_NEWNEIGH {
        return None;
    }

    match field(STATE)? {
        libc::NUD_NONE | libc::NUD_FAILED => None,
        libc::NUD_INCOMPLETE => Some(Entry::Incomplete),
        libc::NUD_NOARP => Some(Entry::Complete(None)),
        _ => {
            // Each attribute starts with its length and type, and is padded to four bytes.
            let mut at = ATTRIBUTES;
            while field(at + 2)? != libc::NDA_LLADDR {
                at += usize::from(field(at)?).max(4).next_multiple_of(4);
            }
            let address = response.get(at + 4..at + usize::from(field(at)?))?;
            Some(Entry::Complete(address.try_into().ok()))
        }
    }
}
