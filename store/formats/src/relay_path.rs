//! Extracts a client's line identifiers from a lease's relay data (RFC 9915 §9.1).

use leasehold_proto::lease::RelayData;
use leasehold_proto::v1::RelayPath;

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
    if relay.relay_chain.is_empty() && relay.relay_source.is_none() {
        return None;
    }
    let mut path = RelayPath {
        relay: relay.relay_source.map(|(address, _)| address.octets().to_vec()).unwrap_or_default(),
        peer_address: relay.peer_address.octets().to_vec(),
        ..RelayPath::default()
    };
    // Inner relays are parsed later, so their values override those of outer ones.
    let mut level = relay.relay_chain;
    while let Some((header, mut options)) = std::mem::take(&mut level).split_at_checked(HEADER_LEN) {
        let link_address = &header[2..18];
        if link_address.iter().any(|byte| *byte != 0) {
            path.link_address = link_address.to_vec();
        }
        // Only the relay on the client's link knows its link-layer address (RFC 6939 §6).
        path.link_layer.clear();
        while let Some((code, data)) = take_option(&mut options) {
            match code {
                RELAY_MESSAGE => level = data,
                INTERFACE_ID => path.interface_id = data.to_vec(),
                REMOTE_ID => path.remote_id = data.to_vec(),
                SUBSCRIBER_ID => path.subscriber_id = data.to_vec(),
                CLIENT_LINK_LAYER => path.link_layer = data.get(2..).unwrap_or_default().to_vec(),
                _ => {}
            }
        }
    }
    Some(path)
}

/// The Relay-Ids and Remote-Ids of all levels, each with its option code.
pub fn identifiers(relay: RelayData<'_>) -> Vec<(u16, &[u8])> {
    let mut found = options(relay.relay_chain);
    found.retain(|(code, _)| matches!(*code, RELAY_ID | REMOTE_ID));
    found
}

/// The options of all levels.
pub(crate) fn options(chain: &[u8]) -> Vec<(u16, &[u8])> {
    let (mut level, mut found) = (chain, Vec::new());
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
