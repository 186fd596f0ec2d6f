//! Text forms of prefixes, pool bounds and identifiers. All of them round-trip.

use std::net::Ipv6Addr;

use leasehold_model::options::parse_bytes;
use leasehold_proto::types::{ParsePrefixError, Prefix, PrefixError};

/// The bounds of a pool as written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Addresses {
    /// All of a prefix.
    Prefix(Prefix),
    /// From the first to the last address.
    Span(u128, u128),
}

impl Addresses {
    /// Returns the first and last unit, where a unit is a prefix of length `unit_bits` (128 for addresses). Explicit
    /// bounds are returned unchanged.
    pub(super) fn bounds(self, unit_bits: u32) -> (u128, u128) {
        match self {
            Self::Prefix(prefix) => {
                let host_bits = 128 - unit_bits.min(128);
                let mask = u128::MAX.checked_shl(host_bits).unwrap_or(0);
                (prefix.bits(), prefix.last_bits() & mask)
            }
            Self::Span(first, last) => (first, last),
        }
    }
}

/// Reads `2001:db8:1::/64` or `2001:db8:1::10-2001:db8:1::ff`.
pub(super) fn parse_addresses(text: &str) -> Result<Addresses, String> {
    match text.split_once('-') {
        Some((first, last)) => Ok(Addresses::Span(
            parse_ipv6(first.trim())?,
            parse_ipv6(last.trim())?,
        )),
        None if text.contains('/') => parse_prefix(text).map(Addresses::Prefix),
        None => Err(format!(
            "invalid value `{text}`: expected ADDRESS/LENGTH or FIRST-LAST"
        )),
    }
}

/// Writes the bounds of a pool whose units have `unit_bits` bits: as a prefix if one has exactly these bounds.
pub(super) fn addresses_text(first: u128, last: u128, unit_bits: u32) -> String {
    let host_bits = 128 - unit_bits.min(128);
    let last_bit = last
        | 1u128
            .checked_shl(host_bits)
            .map_or(u128::MAX, |bit| bit - 1);

    // The only candidate is the longest prefix that contains both ends.
    let differing = 128 - (first ^ last_bit).leading_zeros();
    match Prefix::containing(first, 128 - differing) {
        Ok(prefix)
            if prefix.bits() == first
                && prefix.last_bits() == last_bit
                && prefix.len_bits() < 128 =>
        {
            prefix.to_string()
        }
        _ => format!(
            "{}-{}",
            Ipv6Addr::from_bits(first),
            Ipv6Addr::from_bits(last)
        ),
    }
}

pub(super) fn parse_ipv6(text: &str) -> Result<u128, String> {
    text.parse::<Ipv6Addr>()
        .map(Ipv6Addr::to_bits)
        .map_err(|_| format!("`{text}` is not an IPv6 address"))
}

/// Reads `ADDRESS/LENGTH`.
pub(super) fn parse_prefix(text: &str) -> Result<Prefix, String> {
    if !text.contains('/') {
        return Err(format!(
            "`{text}` has no prefix length; use the form ADDRESS/LENGTH"
        ));
    }
    text.parse::<Prefix>().map_err(|error| match error {
        ParsePrefixError::Invalid(PrefixError::HostBits(..)) => {
            format!("{error}; set those bits to zero")
        }
        _ => error.to_string(),
    })
}

/// Parses a non-empty byte string, written as `0x` hex or as text.
pub(super) fn parse_hex_or_text(text: &str) -> Result<Vec<u8>, String> {
    match parse_bytes(text).map_err(|error| error.to_string())? {
        bytes if bytes.is_empty() => {
            Err("must not be empty; specify a value or omit the key".to_owned())
        }
        bytes => Ok(bytes),
    }
}

/// Reads a prefix, or a single address.
pub fn parse_prefix_or_address(text: &str) -> Result<Prefix, String> {
    if text.contains('/') {
        parse_prefix(text)
    } else {
        parse_ipv6(text).map(Prefix::address)
    }
}

#[cfg(test)]
mod tests {
    use leasehold_model::options::format_bytes;

    use super::*;

    #[test]
    fn bounds_are_prefixes_or_spans_and_survive_a_round_trip() {
        for (text, unit_bits) in [
            ("2001:db8:1::/64", 128),
            ("2001:db8:1::10-2001:db8:1::ff", 128),
            ("2001:db8:f00::/40", 56),
            ("2001:db8:f00::-2001:db8:f00:200::", 56),
            ("2001:db8::1-2001:db8::1", 128),
        ] {
            let (first, last) = parse_addresses(text).unwrap().bounds(unit_bits);
            assert_eq!(addresses_text(first, last, unit_bits), text);
        }
        assert!(parse_addresses("2001:db8::1").is_err());
        assert!(
            parse_addresses("2001:db8::1/64")
                .unwrap_err()
                .contains("those bits to zero")
        );
    }

    #[test]
    fn identifiers_are_text_or_hexadecimal() {
        assert_eq!(parse_hex_or_text("eth0.7"), Ok(b"eth0.7".to_vec()));
        assert_eq!(parse_hex_or_text("0x00ff"), Ok(vec![0, 255]));
        for bad in ["", "0x", "0x0", "0xzz", "0x0é"] {
            assert!(parse_hex_or_text(bad).is_err(), "{bad}");
        }
        for bytes in [b"port 7".to_vec(), vec![0, 1], b"0xab".to_vec()] {
            assert_eq!(parse_hex_or_text(&format_bytes(&bytes)), Ok(bytes));
        }
    }
}
