//! Parses the DUIDs and addresses that select a client or lease.

use std::net::Ipv6Addr;
use std::str::FromStr;

use leasehold_proto::trace::LINK_LAYER_LEN_MAX;
use leasehold_proto::types::{Duid, Prefix, parse_hex};

/// A link-layer address in any common notation.
#[derive(Clone, Debug, PartialEq)]
pub struct LinkLayer(pub Vec<u8>);

impl FromStr for LinkLayer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "`{text}` is not a link-layer address; expected hex bytes such as 02:00:5e:10:00:01"
            )
        };
        parse_hex(text)
            .filter(|bytes| bytes.len() <= LINK_LAYER_LEN_MAX)
            .map(Self)
            .ok_or_else(invalid)
    }
}

/// Parses a complete MAC address, since a truncated one would silently match nothing.
pub fn parse_mac(text: &str) -> Result<LinkLayer, String> {
    let mac: LinkLayer = text.parse()?;
    if mac.0.len() < 6 {
        return Err(
            "a MAC address has six bytes; to search for a part, use `leasehold find --partial`"
                .to_owned(),
        );
    }
    Ok(mac)
}

/// Parses a DUID. Also accepts Kea's log format, `duid=[00:01:…]`.
pub fn parse_duid(text: &str) -> Result<Duid, String> {
    let bare = text.trim().trim_end_matches(',');
    let bare = bare.strip_prefix("duid=").unwrap_or(bare);
    let bare = bare
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
        .unwrap_or(bare);
    bare.parse::<Duid>().map_err(|error| error.to_string())
}

/// Parses an address, or a prefix as its first address.
pub fn parse_lease(text: &str) -> Result<Ipv6Addr, String> {
    let address = match text.parse::<Prefix>() {
        Ok(prefix) => Ok(Ipv6Addr::from_bits(prefix.bits())),
        Err(_) => text.parse(),
    };
    address.map_err(|_| "expected an IPv6 address or prefix".to_owned())
}

/// Parses an address with an optional prefix length (0 if absent).
pub fn parse_with_length(text: &str) -> Result<(Ipv6Addr, u32), String> {
    let length = text
        .split_once('/')
        .and_then(|(_, length)| length.trim().parse().ok());
    Ok((parse_lease(text)?, length.unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_kea_format() {
        for text in [
            "duid=[00:01:ab:0c]",
            "duid=[00:01:ab:0c],",
            "[00:01:ab:0c]",
            "duid=0001ab0c",
            "0001ab0c",
        ] {
            assert_eq!(
                parse_duid(text).unwrap().as_bytes(),
                [0, 1, 0xab, 0xc],
                "{text}"
            );
        }
        assert!(parse_duid("duid=[00:01:ab:0c").is_err());
    }
}
