//! Matches datagrams against trace filters and copies their contents into events.
//!
//! An undecodable datagram is matched only by its sender's address or line. Client-controlled values stay raw bytes,
//! truncated to [`VALUE_LEN_MAX`].

use crate::codec::wire::CLIENT_HEADER_LEN;
use crate::codec::{
    Decoded, Ia, MessageKind, RelayChain, RelayHeader, RelayLevel, decode, decode_relays,
};
use crate::engine::overload::peek;
use crate::engine::packet::Packet;
use leasehold_model::search::{Field, Needle};
use leasehold_proto::trace::{TraceFilter, TracedClient};
use leasehold_proto::v1;
use std::net::Ipv6Addr;

/// Maximum raw value in an event, in bytes. Longer than any DUID or identifier in practice.
const VALUE_LEN_MAX: usize = 256;
/// The hardware type before a link-layer address, in bytes (RFC 6939).
const HARDWARE_TYPE_LEN: usize = 2;

/// The identifiers that filters match against.
#[derive(Debug, Clone, Copy)]
struct ClientIds<'a> {
    duid: Option<&'a [u8]>,
    link_layer: Option<&'a [u8]>,
    address: Ipv6Addr,
}

impl ClientIds<'_> {
    fn matches(&self, client: &TracedClient) -> bool {
        match client {
            TracedClient::Duid(duid) => self.duid == Some(duid.as_bytes()),
            TracedClient::LinkLayer(bytes) => {
                // A DUID-LLT (type 1) or DUID-LL (type 3) ends in a link-layer address. Protocol
                // decisions must treat a DUID as opaque (RFC 9915 §11), but this only filters the trace.
                let in_duid = match self.duid {
                    Some([0, 1, _, _, _, _, _, _, address @ ..] | [0, 3, _, _, address @ ..]) => {
                        Some(address)
                    }
                    _ => None,
                };
                [in_duid, self.link_layer].contains(&Some(bytes.as_slice()))
            }
            TracedClient::Peer(bits) => self.address.to_bits() == *bits,
            // See `is_on_line`.
            TracedClient::Line(_) => false,
        }
    }
}

/// The event for a datagram; `None` if its client is not traced.
pub(super) fn event(
    filters: &[TraceFilter],
    lines: &[(u64, Needle)],
    packet: &Packet<'_>,
) -> Option<v1::TraceEvent> {
    let decoded = decode(packet.bytes).ok();
    let ids = client_ids(packet, decoded.as_ref());

    let mut traces: Vec<u64> = filters
        .iter()
        .filter(|f| ids.matches(&f.client))
        .map(|f| f.id)
        .collect();
    if !lines.is_empty()
        && let Some(chain) = decode_relays(packet.bytes)
    {
        for (id, line) in lines {
            if is_on_line(&chain, line) {
                traces.push(*id);
            }
        }
    }
    if traces.is_empty() {
        return None;
    }

    let mut event = v1::TraceEvent {
        traces,
        source: packet.source.octets().to_vec(),
        link_layer: ids.link_layer.map(truncated).unwrap_or_default(),
        duid: ids.duid.map(truncated).unwrap_or_default(),
        ..v1::TraceEvent::default()
    };
    match decoded {
        Some(decoded) => describe_message(&decoded, &mut event),
        None => describe_header(packet, &mut event),
    }
    Some(event)
}

fn is_on_line(chain: &RelayChain<'_>, line: &Needle) -> bool {
    let equals = |field, id: Option<&[u8]>| id.is_some_and(|id| line.equals(field, id));
    chain.levels().iter().any(|level| {
        equals(Field::InterfaceId, level.interface_id)
            || equals(Field::RemoteId, level.remote_id)
            || equals(Field::SubscriberId, level.subscriber_id)
    })
}

fn client_ids<'a>(packet: &'a Packet<'a>, decoded: Option<&Decoded<'a>>) -> ClientIds<'a> {
    let Some(decoded) = decoded else {
        let innermost = peek(packet.bytes)
            .innermost_relay
            .and_then(RelayHeader::read);
        let address = innermost.map_or(packet.source, |header| header.peer_address);
        return ClientIds {
            duid: None,
            link_layer: None,
            address,
        };
    };

    let chain = decoded.relay.as_ref();
    ClientIds {
        duid: decoded.message.client_id,
        link_layer: match chain {
            Some(chain) => chain
                .client_link_layer()
                .and_then(|option| option.get(HARDWARE_TYPE_LEN..)),
            None => packet.link_layer.as_ref().map(|address| &address[..]),
        },
        address: chain.map_or(packet.source, |chain| chain.innermost().header.peer_address),
    }
}

fn describe_message(decoded: &Decoded<'_>, event: &mut v1::TraceEvent) {
    let message = &decoded.message;
    let levels = decoded
        .relay
        .as_ref()
        .map(RelayChain::levels)
        .unwrap_or_default();
    event.relays = levels.iter().map(relay).collect();

    message.kind.name().clone_into(&mut event.message);
    event.transaction_id = message.transaction_id.0.to_vec();
    event.server_duid = message.server_id.map(truncated).unwrap_or_default();
    event.elapsed_ms = message.elapsed_ms();
    event.rapid_commit = message.rapid_commit;
    event.requested_options = message.oro.iter().map(u32::from).collect();

    event.asked = message.ias.iter().map(requested_ia).collect();
}

/// Copies an IA of a client's message, with the leases that it lists.
fn requested_ia(ia: &Ia<'_>) -> v1::TraceIa {
    let leases = ia.leases().map(|lease| v1::TraceLease {
        prefix: Some(v1::Prefix {
            address: lease.bits.to_be_bytes().to_vec(),
            length_bits: u32::from(lease.len_bits),
        }),
        ..v1::TraceLease::default()
    });

    v1::TraceIa {
        kind: v1::IaKind::from(ia.kind).into(),
        iaid: ia.iaid,
        leases: leases.collect(),
        ..v1::TraceIa::default()
    }
}

/// Copies a malformed message's type and transaction ID, if readable.
fn describe_header(packet: &Packet<'_>, event: &mut v1::TraceEvent) {
    let Some(header) = peek(packet.bytes).message else {
        return;
    };

    let [kind, transaction_id @ ..]: [u8; CLIENT_HEADER_LEN] = header;
    event.message = match MessageKind::from_wire(kind) {
        Ok(kind) => kind.name().to_owned(),
        Err(_) => format!("type {kind}"),
    };
    event.transaction_id = transaction_id.to_vec();
}

fn relay(level: &RelayLevel<'_>) -> v1::TraceRelay {
    let bytes = |value: Option<&[u8]>| value.map(truncated).unwrap_or_default();
    v1::TraceRelay {
        link_address: level.header.link_address.octets().to_vec(),
        peer_address: level.header.peer_address.octets().to_vec(),
        interface_id: bytes(level.interface_id),
        remote_id: bytes(level.remote_id),
        relay_id: bytes(level.relay_id),
        subscriber_id: bytes(level.subscriber_id),
        hop_count: u32::from(level.header.hop_count),
    }
}

fn truncated(bytes: &[u8]) -> Vec<u8> {
    bytes.get(..VALUE_LEN_MAX).unwrap_or(bytes).to_vec()
}
