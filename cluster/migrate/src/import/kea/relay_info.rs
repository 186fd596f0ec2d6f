//! Reads the relay data that Kea's `store-extended-info` keeps in a lease's user context.

use std::net::Ipv6Addr;

use leasehold_frontend_core::codec::wire::{msg, opt};
use leasehold_proto::v1;
use serde::Deserialize;

use crate::import::values;

/// The longest chain that the store keeps, in bytes.
const CHAIN_LEN_MAX: usize = 2048;

#[derive(Deserialize)]
struct Context {
    #[serde(rename = "ISC")]
    isc: ExtendedInfo,
}

#[derive(Deserialize)]
struct ExtendedInfo {
    /// From the server towards the client.
    #[serde(rename = "relay-info")]
    relay_info: Option<Vec<Relay>>,
    /// The same in Kea 2.2.
    #[serde(default)]
    relays: Vec<Relay>,
}

#[derive(Deserialize)]
struct Relay {
    #[serde(default)]
    hop: u8,
    link: Ipv6Addr,
    peer: Ipv6Addr,
    #[serde(default)]
    options: String,
}

/// Whether a user context is meant to have relay data. Operators and hooks keep other things there too.
pub(super) fn is_present(context: &str) -> bool {
    context.contains("\"ISC\"")
        && (context.contains("\"relay-info\"") || context.contains("\"relays\""))
}

/// `None` if the data is malformed or too long.
pub(super) fn parse(context: &str) -> Option<v1::RelayData> {
    // Kea escapes commas in its files, and a spreadsheet doubles quotation marks.
    let mut json = context.replace("&#x2c", ",");
    if json.contains("\"\"ISC\"\"") {
        json = json.replace("\"\"", "\"");
    }

    let Context { isc } = serde_json::from_str(&json).ok()?;
    let relays = isc.relay_info.unwrap_or(isc.relays);

    let mut relay_chain = Vec::new();
    for relay in relays.iter().rev() {
        relay_chain = relay.forward(&relay_chain)?;
    }

    Some(v1::RelayData {
        peer_address: relays.last()?.peer.octets().to_vec(),
        relay_chain,
        ..Default::default()
    })
}

impl Relay {
    /// Encodes this relay's Relay-forward around those of the relays that are nearer to the client.
    fn forward(&self, inner: &[u8]) -> Option<Vec<u8>> {
        let mut message = vec![msg::RELAY_FORWARD, self.hop];
        message.extend(self.link.octets());
        message.extend(self.peer.octets());

        let options = match self.options.as_str() {
            "" => Vec::new(),
            hex => values::parse_binary(hex)?,
        };
        let mut rest = &options[..];
        while !rest.is_empty() {
            let &[code @ .., high, low] = rest.first_chunk::<4>()?;
            let option = rest.split_off(..4 + usize::from(u16::from_be_bytes([high, low])))?;
            if u16::from_be_bytes(code) != opt::RELAY_MESSAGE {
                message.extend(option);
            }
        }

        if !inner.is_empty() {
            message.extend(opt::RELAY_MESSAGE.to_be_bytes());
            message.extend(u16::try_from(inner.len()).ok()?.to_be_bytes());
            message.extend(inner);
        }
        (message.len() <= CHAIN_LEN_MAX).then_some(message)
    }
}
