//! An address or a delegated prefix: the unit of a lease.

use super::binding::IaKind;
use std::fmt;
use std::net::Ipv6Addr;

/// An address (length 128) or a prefix with zero host bits. Ordered by address, then length.
///
/// Packed into 17 bytes, because `u128` alignment would make it 32 in every record and index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(Rust, packed)]
pub struct Prefix {
    bits: u128,
    len_bits: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PrefixError {
    #[error("a prefix length must be from 0 to 128, not {0}")]
    Length(u32),
    #[error("{0}/{1} has host bits set")]
    HostBits(Ipv6Addr, u8),
}

/// Text that is not an address or prefix.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParsePrefixError {
    #[error("`{0}` is not a prefix length")]
    Length(String),
    #[error("`{0}` is not an IPv6 address")]
    Address(String),
    #[error(transparent)]
    Invalid(PrefixError),
}

impl Prefix {
    /// Creates a prefix. Fails if the length exceeds 128 or host bits are set.
    pub fn new(bits: u128, len_bits: u32) -> Result<Self, PrefixError> {
        let len = u8::try_from(len_bits)
            .ok()
            .filter(|l| *l <= 128)
            .ok_or(PrefixError::Length(len_bits))?;
        if bits & !mask(len) != 0 {
            return Err(PrefixError::HostBits(Ipv6Addr::from_bits(bits), len));
        }

        Ok(Self {
            bits,
            len_bits: len,
        })
    }

    /// One address.
    #[must_use]
    pub fn address(bits: u128) -> Self {
        Self {
            bits,
            len_bits: 128,
        }
    }

    /// Creates the prefix that contains an address by clearing its host bits. Fails if the length exceeds 128.
    pub fn containing(bits: u128, len_bits: u32) -> Result<Self, PrefixError> {
        let len = u8::try_from(len_bits)
            .ok()
            .filter(|l| *l <= 128)
            .ok_or(PrefixError::Length(len_bits))?;
        Ok(Self {
            bits: bits & mask(len),
            len_bits: len,
        })
    }

    /// The first address, as a big-endian number.
    #[must_use]
    pub fn bits(self) -> u128 {
        self.bits
    }

    /// The length in bits, 0 to 128.
    #[must_use]
    pub fn len_bits(self) -> u8 {
        self.len_bits
    }

    /// Whether this is a single address.
    #[must_use]
    pub fn is_address(self) -> bool {
        self.len_bits == 128
    }

    /// The IA kind that carries this as a fixed lease.
    #[must_use]
    pub fn kind(self) -> IaKind {
        if self.is_address() {
            IaKind::Na
        } else {
            IaKind::Pd
        }
    }

    /// The last address, as a big-endian number.
    #[must_use]
    pub fn last_bits(self) -> u128 {
        self.bits | !mask(self.len_bits)
    }

    /// Whether `other` lies inside (or is the same).
    #[must_use]
    pub fn contains(self, other: Self) -> bool {
        self.len_bits <= other.len_bits && other.bits & mask(self.len_bits) == self.bits
    }

    /// Whether the two share an address.
    #[must_use]
    pub fn overlaps(self, other: Self) -> bool {
        self.contains(other) || other.contains(self)
    }

    /// The first address as an IPv6 address.
    #[must_use]
    pub fn ip(self) -> Ipv6Addr {
        Ipv6Addr::from_bits(self.bits)
    }
}

/// A mask of `len_bits` leading ones.
fn mask(len_bits: u8) -> u128 {
    if len_bits == 0 {
        0
    } else {
        u128::MAX << (128 - u32::from(len_bits))
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_address() {
            write!(f, "{}", self.ip())
        } else {
            write!(f, "{}/{}", self.ip(), self.len_bits)
        }
    }
}

impl fmt::Debug for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl std::str::FromStr for Prefix {
    type Err = ParsePrefixError;

    /// Parses `2001:db8::/32` or a bare address.
    fn from_str(text: &str) -> Result<Self, ParsePrefixError> {
        let (address, len_bits) = match text.split_once('/') {
            Some((address, len)) => {
                // Check for digits, because `parse` would accept a sign.
                let is_digits = len.bytes().all(|digit| digit.is_ascii_digit());
                match len.parse::<u32>() {
                    Ok(len_bits) if is_digits => (address, len_bits),
                    _ => return Err(ParsePrefixError::Length(len.to_owned())),
                }
            }
            None => (text, 128),
        };

        let address: Ipv6Addr = address
            .parse()
            .map_err(|_| ParsePrefixError::Address(address.to_owned()))?;
        Self::new(address.to_bits(), len_bits).map_err(ParsePrefixError::Invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containment_and_overlap() {
        let wide: Prefix = "2001:db8::/32".parse().unwrap();
        let narrow: Prefix = "2001:db8:1::/48".parse().unwrap();
        let other: Prefix = "2001:db9::/32".parse().unwrap();
        assert!(
            wide.contains(narrow)
                && !narrow.contains(wide)
                && wide.overlaps(narrow)
                && narrow.overlaps(wide)
        );
        assert!(!wide.overlaps(other));
        assert_eq!(
            narrow.last_bits(),
            "2001:db8:1:ffff:ffff:ffff:ffff:ffff"
                .parse::<Ipv6Addr>()
                .unwrap()
                .to_bits()
        );
        assert!("::/0".parse::<Prefix>().unwrap().contains(other));
    }

    #[test]
    fn host_bits_are_refused() {
        assert!("2001:db8::1/64".parse::<Prefix>().is_err());
        assert!("2001:db8::/129".parse::<Prefix>().is_err());
        assert!("2001:db8::/+32".parse::<Prefix>().is_err());
        assert!("2001:db8::1".parse::<Prefix>().unwrap().is_address());
    }
}
