//! Extracts a client's line identifiers from a lease's relay data (RFC 9915 §9.1).

use leasehold_proto::lease::RelayData;
use leasehold_proto::v1::RelayPath;
use std::net::Ipv6Addr;

use crate::line::{identifier, levels_of};

/// Message type, hop count, link-address and peer-address.
const HEADER_LEN: usize = 34;
const RELAY_MESSAGE: u16 = 9;
pub(crate) const INTERFACE_ID: u16 = 18;
pub const REMOTE_ID: u16 = 37;
pub(crate) const SUBSCRIBER_ID: u16 = 38;
pub const RELAY_ID: u16 = 53;
const CLIENT_LINK_LAYER: u16 = 79;

/// Returns `None` for a directly connected client. A malformed chain is parsed up to the error.
#[must_use]
pub fn parse(relay: RelayData<'_>) -> Option<RelayPath> {
    let mut path = None;
    parse_into(relay, &mut path);
    path
}

/// Like [`parse`], but reuses the buffers of an earlier path.
pub fn parse_into(relay: RelayData<'_>, path: &mut Option<RelayPath>) {
    if relay.relay_chain.is_empty() && relay.relay_source.is_none() {
        *path = None;
        return;
    }

    let RelayPath {
        relay: source,
        link_address,
        peer_address,
        interface_id,
        remote_id,
        subscriber_id,
        link_layer,
    } = path.get_or_insert_default();
    for field in [
        &mut *source,
        link_address,
        peer_address,
        interface_id,
        remote_id,
        subscriber_id,
        link_layer,
    ] {
        field.clear();
    }

    if let Some(address) = access_relay(relay) {
        source.extend_from_slice(&address.octets());
    }
    peer_address.extend_from_slice(&relay.peer_address.octets());

    // Inner relays are parsed later, so their values override those of outer ones.
    let mut level = relay.relay_chain;
    while let Some((header, mut options)) = std::mem::take(&mut level).split_at_checked(HEADER_LEN)
    {
        if header[2..18] != [0; 16] {
            header[2..18].clone_into(link_address);
        }

        // Only the relay on the client's link knows its link-layer address (RFC 6939 §6).
        link_layer.clear();
        while let Some((code, data)) = take_option(&mut options) {
            match code {
                RELAY_MESSAGE => level = data,
                INTERFACE_ID => data.clone_into(interface_id),
                REMOTE_ID => data.clone_into(remote_id),
                SUBSCRIBER_ID => data.clone_into(subscriber_id),
                CLIENT_LINK_LAYER => data.get(2..).unwrap_or_default().clone_into(link_layer),
                _ => {}
            }
        }
    }
}

/// The relay nearest to the client whose address is known. `None` for a directly connected client.
#[must_use]
pub fn access_relay(relay: RelayData<'_>) -> Option<Ipv6Addr> {
    let levels = levels_of(relay.relay_chain);
    let peers = levels.iter().map(|level| level.peer_address.into());
    inner_relay(peers).or(relay.relay_source.map(|(address, _)| address))
}

/// The innermost relay that another one names by a routable address. `peers` are the peer-addresses of a chain, from the
/// server towards the client.
pub fn inner_relay(mut peers: impl DoubleEndedIterator<Item = Ipv6Addr>) -> Option<Ipv6Addr> {
    let client = peers.next_back()?;
    peers.rfind(|peer| *peer != client && !peer.is_unicast_link_local() && !peer.is_unspecified())
}

/// The Client Link-Layer Address option, which only the relay on the client's link can know (RFC 6939 §6).
pub(crate) fn link_layer(relay: RelayData<'_>) -> Option<&[u8]> {
    levels_of(relay.relay_chain)
        .last()?
        .option(CLIENT_LINK_LAYER)
}

/// The identifier with this code that was added nearest to the client. Empty if there is none.
pub(crate) fn nearest(relay: RelayData<'_>, code: u16) -> &[u8] {
    let levels = levels_of(relay.relay_chain);
    let found = levels
        .iter()
        .rev()
        .find_map(|level| identifier(level, code));
    found.unwrap_or_default()
}

/// The Relay-Ids and Remote-Ids of all levels, each with its option code.
pub fn identifiers(relay: RelayData<'_>) -> Vec<(u16, &[u8])> {
    let mut found = options(relay.relay_chain);
    found.retain(|(code, _)| matches!(*code, RELAY_ID | REMOTE_ID));
    found
}

/// The options of all levels.
pub(crate) fn options(chain: &[u8]) -> Vec<(u16, &[u8])> {
    let mut found = Vec::new();
    let mut level = chain;
    while let Some(mut options) = std::mem::take(&mut level).get(HEADER_LEN..) {
        while let Some((code, data)) = take_option(&mut options) {
            match code {
                RELAY_MESSAGE => level = data,
                _ => found.push((code, data)),
            }
        }
    }
    found
}

fn take_option<'o>(options: &mut &'o [u8]) -> Option<(u16, &'o [u8])> {
    let ([code @ .., high, low], rest) = options.split_first_chunk::<4>()?;
    let (data, rest) = rest.split_at_checked(u16::from_be_bytes([*high, *low]).into())?;
    *options = rest;
    Some((u16::from_be_bytes(*code), data))
}
