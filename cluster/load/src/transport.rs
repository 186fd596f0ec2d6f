//! Transport for generated clients: unicast from a relay, or multicast on a link (RFC 9915 §9, §19.1; RFC 8357 §5.1).
//!
//! The relay wraps each message in a Relay-forward and validates the Relay-reply. It uses the Relay Source Port
//! option, so it needs no privileged port. The peer-address encodes the client number.

use std::net::{Ipv6Addr, SocketAddrV6};

use leasehold_frontend::io::ReplyPath;
use leasehold_frontend::io::socket::ALL_RELAYS_AND_SERVERS;
use leasehold_frontend_core::codec::encode::{EncodeError, Writer};
use leasehold_frontend_core::codec::options::RawOption;
use leasehold_frontend_core::codec::relay::RelayHeader;
use leasehold_frontend_core::codec::relay_encode::{ForwardLevel, encode_relay_forward};
use leasehold_frontend_core::codec::reply::unwrap_relay_reply;
use leasehold_frontend_core::codec::wire::{CLIENT_PORT, SERVER_PORT, opt};

use crate::oracle::ClientNumber;

/// How the clients reach the servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// Behind one relay, which sends each message to every server.
    Relay {
        /// The servers, at least one.
        servers: Vec<SocketAddrV6>,
        /// The relay's address on the clients' link, which servers use to select the link.
        link_address: Ipv6Addr,
        /// The relay adds each client's line as an Interface-Id.
        has_lines: bool,
    },
    /// Directly on an interface's link. Messages go to All_DHCP_Relay_Agents_and_Servers from the privileged port
    /// 546.
    Direct { interface_index: u32 },
}

/// Option 135, which directs responses to the relay's source port.
const SOURCE_PORT: RawOption<'static> = RawOption {
    code: opt::RELAY_SOURCE_PORT,
    data: &[0, 0],
};

/// The content of a datagram from a server.
pub(crate) struct Unwrapped<'a> {
    /// The message for the client.
    pub(crate) payload: &'a [u8],
    /// The client number in the Relay-reply's peer-address.
    pub(crate) client: Option<ClientNumber>,
    /// Whether the Relay-reply's header matches the Relay-forward's.
    pub(crate) header_matches: bool,
}

impl Target {
    /// The local address to bind.
    pub(crate) fn local(&self) -> SocketAddrV6 {
        let port = match self {
            Self::Relay { .. } => 0,
            Self::Direct { .. } => CLIENT_PORT,
        };
        SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, port, 0, 0)
    }

    /// The destinations. Each message is sent to all of them.
    pub(crate) fn paths(&self) -> Vec<ReplyPath> {
        match self {
            Self::Relay { servers, .. } => servers
                .iter()
                .map(|server| ReplyPath {
                    destination: *server,
                    interface_index: server.scope_id(),
                    source: None,
                })
                .collect(),
            Self::Direct { interface_index } => vec![ReplyPath {
                destination: SocketAddrV6::new(
                    ALL_RELAYS_AND_SERVERS,
                    SERVER_PORT,
                    0,
                    *interface_index,
                ),
                interface_index: *interface_index,
                source: None,
            }],
        }
    }

    /// The configured servers. Empty for multicast.
    pub(crate) fn servers(&self) -> &[SocketAddrV6] {
        match self {
            Self::Relay { servers, .. } => servers,
            Self::Direct { .. } => &[],
        }
    }

    fn header(client: ClientNumber, link_address: Ipv6Addr) -> RelayHeader {
        let peer_address = Ipv6Addr::from_bits((0xfe80 << 112) | u128::from(client));
        RelayHeader {
            hop_count: 0,
            link_address,
            peer_address,
        }
    }

    /// Writes a message with `inner`, wrapped in a Relay-forward in relay mode.
    pub(crate) fn wrap<'b>(
        &self,
        client: ClientNumber,
        out: &mut Writer<'b>,
        inner: impl FnOnce(&mut Writer<'b>) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        match self {
            Self::Relay {
                link_address,
                has_lines,
                ..
            } => {
                let header = Self::header(client, *link_address);
                let line = if *has_lines {
                    format!("port-{}", client + 1)
                } else {
                    String::new()
                };
                let options = [
                    SOURCE_PORT,
                    RawOption {
                        code: opt::INTERFACE_ID,
                        data: line.as_bytes(),
                    },
                ];
                let options = if *has_lines {
                    &options[..]
                } else {
                    &options[..1]
                };

                encode_relay_forward(&[ForwardLevel { header, options }], out, inner)
            }
            Self::Direct { .. } => inner(out),
        }
    }

    /// Unwraps a server's datagram. In relay mode, returns `None` unless it is a Relay-reply.
    pub(crate) fn unwrap<'a>(&self, bytes: &'a [u8]) -> Option<Unwrapped<'a>> {
        match self {
            Self::Direct { .. } => Some(Unwrapped {
                payload: bytes,
                client: None,
                header_matches: true,
            }),
            Self::Relay { link_address, .. } => {
                let reply = unwrap_relay_reply(bytes).ok()?;
                let level = reply.levels.first()?;
                let [.., a, b, c, d] = level.header.peer_address.octets();
                let client = u32::from_be_bytes([a, b, c, d]);

                let header_matches = reply.levels.len() == 1
                    && level.header == Self::header(client, *link_address)
                    && level.options.first(opt::RELAY_SOURCE_PORT) == Some(&[0, 0]);
                Some(Unwrapped {
                    payload: reply.payload,
                    client: Some(client),
                    header_matches,
                })
            }
        }
    }
}
