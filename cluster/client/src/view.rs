//! Field conversions shared by the commands' output and the HTTP API.

use std::net::Ipv6Addr;

use leasehold_common::bytes::hex;
use leasehold_proto::v1;
use serde::Serialize;

pub fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// The words for a value of an enum, such as `link down`.
pub fn label(variant: &impl Serialize) -> String {
    serde_json::json!(variant)
        .as_str()
        .unwrap_or_default()
        .replace('_', " ")
}

pub fn address(bytes: &[u8]) -> Option<Ipv6Addr> {
    <[u8; 16]>::try_from(bytes).ok().map(Ipv6Addr::from)
}

pub fn prefix_text(prefix: &v1::Prefix) -> String {
    match address(&prefix.address) {
        Some(address) if prefix.length_bits == 128 => address.to_string(),
        Some(address) => format!("{address}/{}", prefix.length_bits),
        None => hex(&prefix.address),
    }
}
