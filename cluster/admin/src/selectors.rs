//! Parses the DUIDs and addresses that select a client or lease, and explains empty results.

use std::net::Ipv6Addr;
use std::str::FromStr;

use leasehold_common::output;
use leasehold_config::hardware_address_hint;
use leasehold_proto::trace::LINK_LAYER_LEN_MAX;
use leasehold_proto::types::{Duid, Prefix, parse_hex};

/// A link-layer address in any common notation.
#[derive(Clone, Debug, PartialEq)]
pub struct LinkLayer(pub Vec<u8>);

impl FromStr for LinkLayer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid =
            || format!("`{text}` is not a link-layer address; expected hex bytes such as 02:00:5e:10:00:01");
        parse_hex(text).filter(|bytes| bytes.len() <= LINK_LAYER_LEN_MAX).map(Self).ok_or_else(invalid)
    }
}

/// Parses a complete MAC address, since a truncated one would silently match nothing.
pub fn parse_mac(text: &str) -> Result<LinkLayer, String> {
    Some(text.parse::<LinkLayer>()?).filter(|mac| mac.0.len() >= 6).ok_or_else(|| {
        "a MAC address has six bytes; to search for a part, use `leasehold find --partial`".to_owned()
    })
}

/// Parses a DUID. Also accepts Kea's log format, `duid=[00:01:…]`.
pub fn parse_duid(text: &str) -> Result<Duid, String> {
    let bare = text.trim().trim_end_matches(',');
    let bare = bare.strip_prefix("duid=").unwrap_or(bare);
    let bare = bare.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(bare);
    bare.parse::<Duid>().map_err(|error| error.to_string())
}

/// Explains an empty result if the DUID looks like a hardware address.
pub(crate) fn duid_hint(duid: Option<&Duid>) -> Option<String> {
    Some(format!(
        "nothing found: {}; to search by MAC address, use `leasehold find`",
        hardware_address_hint(duid?)?
    ))
}

/// Parses an address, or a prefix as its first address.
pub fn parse_lease(text: &str) -> Result<Ipv6Addr, String> {
    let address = match text.parse::<Prefix>() {
        Ok(prefix) => Ok(Ipv6Addr::from_bits(prefix.bits())),
        Err(_) => text.parse(),
    };
    address.map_err(|_| "expected an IPv6 address or prefix".to_owned())
}

/// Prints the hint if there was nothing to show.
pub(crate) fn hint_if(is_empty: bool, hint: Option<String>) {
    if is_empty && let Some(hint) = hint {
        output::eprint(hint);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_kea_format_and_detects_hardware_address() {
        for text in
            ["duid=[00:01:ab:0c]", "duid=[00:01:ab:0c],", "[00:01:ab:0c]", "duid=0001ab0c", "0001ab0c"]
        {
            assert_eq!(parse_duid(text).unwrap().as_bytes(), [0, 1, 0xab, 0xc], "{text}");
        }
        assert!(parse_duid("duid=[00:01:ab:0c").is_err());
        let hint_for = |text: &str| duid_hint(Some(&parse_duid(text).unwrap()));
        assert!(hint_for("52:54:00:12:34:56").unwrap().contains("often uses 00:03:00:01:52:54:00:12:34:56"));
        assert_eq!(hint_for("00:03:00:01:52:54:00:12:34:56"), None);
    }
}
