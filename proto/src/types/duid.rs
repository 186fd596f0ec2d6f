//! The DHCP Unique Identifier: opaque bytes, compared only for equality (RFC 9915 §11, SV-106).

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// An opaque client or server DUID: a two-byte type followed by 1 to 128 bytes.
#[derive(Clone)]
pub struct Duid(Repr);

/// The longest DUID stored inline. Nearly all DUIDs fit, and so need no allocation.
const INLINE_MAX: usize = 22;

#[derive(Clone)]
enum Repr {
    Inline { len: u8, bytes: [u8; INLINE_MAX] },
    Heap(Arc<[u8]>),
}

/// A DUID with an invalid length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a DUID must be {min} to {max} bytes long, not {len}", min = Duid::LEN_MIN, max = Duid::LEN_MAX)]
pub struct DuidError {
    pub len: usize,
}

/// Text that is not a DUID.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseDuidError {
    #[error(
        "`{0}` is not a DUID: expected hexadecimal bytes, such as 00:03:00:01:02:00:5e:10:00:01"
    )]
    NotHex(String),
    #[error(transparent)]
    Length(DuidError),
}

impl Duid {
    /// The type plus one byte (RFC 9915 §11.1).
    pub const LEN_MIN: usize = 3;
    /// The type plus 128 bytes (RFC 9915 §11.1).
    pub const LEN_MAX: usize = 130;

    /// Creates a DUID, which must be 3 to 130 bytes long.
    pub fn new(bytes: &[u8]) -> Result<Self, DuidError> {
        if (Self::LEN_MIN..=Self::LEN_MAX).contains(&bytes.len()) {
            Ok(Self::from_slice(bytes))
        } else {
            Err(DuidError { len: bytes.len() })
        }
    }

    fn from_slice(source: &[u8]) -> Self {
        let mut bytes = [0; INLINE_MAX];
        match (bytes.get_mut(..source.len()), u8::try_from(source.len())) {
            (Some(dest), Ok(len)) => {
                dest.copy_from_slice(source);
                Self(Repr::Inline { len, bytes })
            }
            _ => Self(Repr::Heap(source.into())),
        }
    }

    /// Creates a DUID-UUID, type 4 (RFC 6355).
    #[must_use]
    pub fn from_uuid(uuid: [u8; 16]) -> Self {
        let mut bytes = [0u8; 18];
        bytes[1] = 4;
        bytes[2..].copy_from_slice(&uuid);
        Self::from_slice(&bytes)
    }

    /// Creates a DUID-LL, type 3 (RFC 9915 §11.4).
    #[must_use]
    pub fn from_ethernet(address: [u8; 6]) -> Self {
        let mut bytes = [0, 3, 0, 1, 0, 0, 0, 0, 0, 0];
        bytes[4..].copy_from_slice(&address);
        Self::from_slice(&bytes)
    }

    /// Whether this is probably a hardware address: 6 or 8 bytes long, without a known DUID type (1 to 4).
    #[must_use]
    pub fn looks_like_link_layer(&self) -> bool {
        matches!(self.as_bytes().len(), 6 | 8) && !matches!(self.as_bytes()[..2], [0, 1..=4])
    }

    /// Describes an unknown type or a wrong length for the type (RFC 9915 §11). Only for warnings, because any DUID
    /// must be accepted.
    #[must_use]
    pub fn format_warning(&self) -> Option<String> {
        const ETHERNET: [u8; 2] = [0, 1];
        let (kind, rest) = self.as_bytes().split_at_checked(2)?;
        let expected = match (kind, rest) {
            ([0, 1], [hardware @ .., _, _, _, _]) if hardware.starts_with(&ETHERNET) => 14,
            ([0, 3], hardware) if hardware.starts_with(&ETHERNET) => 10,
            ([0, 4], _) => 18,
            ([0, 1..=4], _) => return None,
            _ if self.as_bytes().len() == 16 => {
                return Some("looks like a UUID without the DUID type prefix 00:04".to_owned());
            }
            _ => return Some("does not start with a known DUID type (00:01 to 00:04)".to_owned()),
        };

        let actual = self.as_bytes().len();
        (actual != expected)
            .then(|| format!("is {actual} bytes long, but this DUID type requires {expected}"))
    }

    /// The wire form, as in options 1 and 2.
    #[must_use]
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Repr::Inline { len, bytes } => &bytes[..usize::from(*len)],
            Repr::Heap(bytes) => bytes,
        }
    }
}

// `Borrow` requires comparison and hashing to match those of the byte slice.
impl PartialEq for Duid {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for Duid {}

impl PartialOrd for Duid {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Duid {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl Hash for Duid {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}

impl std::borrow::Borrow<[u8]> for Duid {
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl fmt::Display for Duid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, byte) in self.as_bytes().iter().enumerate() {
            if i > 0 {
                f.write_str(":")?;
            }
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Duid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Duid({self})")
    }
}

impl std::str::FromStr for Duid {
    type Err = ParseDuidError;

    /// Accepts the same formats as [`parse_hex`].
    fn from_str(text: &str) -> Result<Self, ParseDuidError> {
        let bytes = parse_hex(text).ok_or_else(|| ParseDuidError::NotHex(text.to_owned()))?;
        Self::new(&bytes).map_err(ParseDuidError::Length)
    }
}

/// Parses one or more hex bytes in any common notation: `00:03:00:01:aa`, `00-03-00-01-AA`, `0003.0001.aa`,
/// `0:3:0:1:aa`, `0x00030001aa` or `00030001aa`. Spaces may separate or surround them.
#[must_use]
pub fn parse_hex(text: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    let text = text
        .strip_prefix("0x")
        .or_else(|| text.strip_prefix("0X"))
        .unwrap_or(text);

    let groups: Vec<&str> = text.split([':', '-', '.', ' ']).collect();
    // Some tools omit leading zeros, in which case each group is one byte.
    let one_byte_per_group = groups.len() > 1 && groups.iter().all(|group| group.len() <= 2);
    let mut bytes = Vec::new();
    for group in groups {
        if group.is_empty() || !group.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return None;
        }

        if one_byte_per_group {
            bytes.push(u8::from_str_radix(group, 16).ok()?);
            continue;
        }

        if !group.len().is_multiple_of(2) {
            return None;
        }
        for at in (0..group.len()).step_by(2) {
            bytes.push(u8::from_str_radix(&group[at..at + 2], 16).ok()?);
        }
    }
    Some(bytes)
}

/// Decodes a string as written by dhcpd and dhclient. `input` must start with the opening quote. Also returns the
/// length consumed.
pub fn unquote(input: &str) -> Result<(Vec<u8>, usize), &'static str> {
    let bytes = input.as_bytes();
    let number =
        |from: usize, len, radix| u8::from_str_radix(input.get(from..from + len)?, radix).ok();

    let mut text = Vec::new();
    let mut at = 1;
    loop {
        let (byte, len) = match bytes[at..] {
            [] | [b'\\'] => return Err("unterminated string"),
            [b'"', ..] => break,
            [b'\\', b'x', ..] => (
                number(at + 2, 2, 16).ok_or("expected two hexadecimal digits after \\x")?,
                4,
            ),
            [b'\\', b'0'..=b'3', ..] => {
                let len = bytes[at + 1..]
                    .iter()
                    .take(3)
                    .take_while(|digit| (b'0'..=b'7').contains(digit))
                    .count();
                (number(at + 1, len, 8).unwrap_or(0), 1 + len)
            }
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'b', ..] => (0x08, 2),
            [b'\\', letter, ..] => (letter, 2),
            [byte, ..] => (byte, 1),
        };
        text.push(byte);
        at += len;
    }

    Ok((text, at + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duids_of_all_lengths_keep_their_bytes_and_their_order() {
        let bytes: Vec<u8> = (0..=129).collect();
        let all: Vec<Duid> = (Duid::LEN_MIN..=Duid::LEN_MAX)
            .map(|len| Duid::new(&bytes[..len]).unwrap())
            .collect();
        assert!(
            all.iter()
                .zip(Duid::LEN_MIN..)
                .all(|(duid, len)| duid.as_bytes() == &bytes[..len])
        );
        assert!(all.windows(2).all(|pair| pair[0] < pair[1]));
        assert!(Duid::new(&[1, 0, 0]).unwrap() > Duid::new(&bytes).unwrap());
        assert_ne!(Duid::new(&[1, 0, 0]), Duid::new(&[1, 0, 0, 0]));
        assert_eq!(size_of::<Duid>(), 24);
    }

    // Covers SV-106.
    #[test]
    fn a_duid_has_3_to_130_bytes() {
        assert!(Duid::new(&[0; 2]).is_err());
        assert!(Duid::new(&[0; 3]).is_ok());
        assert!(Duid::new(&[0; 130]).is_ok());
        assert!(Duid::new(&[0; 131]).is_err());
    }

    #[test]
    fn hardware_addresses_are_distinguished_from_duids() {
        let looks = |text: &str| text.parse::<Duid>().unwrap().looks_like_link_layer();
        assert!(looks("52:54:00:12:34:56") && looks("00:1b:21:ff:fe:00:00:01"));
        assert!(!looks("00:03:00:01:52:54") && !looks("00:03:00:01:52:54:00:12:34:56"));
    }

    #[test]
    fn malformed_duids_cause_warnings() {
        let warning = |text: &str| text.parse::<Duid>().unwrap().format_warning();
        for valid in [
            "00:01:00:01:2a:3b:4c:5d:52:54:00:12:34:56",
            "00:03:00:01:52:54:00:12:34:56",
            "00:04:f8:1d:4f:ae:7d:ec:11:d0:a7:65:00:a0:c9:1e:6b:f6",
            "00:02:00:00:ab:11:01:02:03",
            "00:03:00:20:00:00:00:00:fe:80:00:00:00:00:00:00:00:02:c9:03:00:00:10:39",
        ] {
            assert_eq!(warning(valid), None, "{valid}");
        }
        assert!(
            warning("00:03:00:01:52:54:00:12:34")
                .unwrap()
                .contains("is 9 bytes long, but this DUID type requires 10")
        );
        assert!(
            warning("00:01:00:01:2a:3b:4c:5d:52:54:00:12:34")
                .unwrap()
                .contains("13 bytes")
        );
        assert!(
            warning("f8:1d:4f:ae:7d:ec:11:d0:a7:65:00:a0:c9:1e:6b:f6")
                .unwrap()
                .contains("00:04")
        );
        assert!(
            warning("00:05:52:54:00:12:34:56")
                .unwrap()
                .contains("known DUID type")
        );
    }

    #[test]
    fn text_round_trip() {
        let duid: Duid = "00:03:00:01:02:ff".parse().unwrap();
        assert_eq!(duid.to_string(), "00:03:00:01:02:ff");
        assert_eq!("0003000102ff".parse::<Duid>().unwrap(), duid);
        for same in [
            "00-03-00-01-02-FF",
            "0:3:0:1:2:ff",
            "0x0003000102ff",
            "0X0003000102FF",
            "0003.0001.02ff",
            "00 03 00 01 02 ff",
            " 0003000102ff ",
            "0003 0001 02ff",
        ] {
            assert_eq!(same.parse::<Duid>().unwrap(), duid, "{same}");
        }
        for invalid in [
            "",
            "0",
            "00:03:00:",
            "::",
            "00::03:00",
            "000:300:0102",
            "0x",
            "0x0x00030001",
            "00:03:é",
        ] {
            assert!(invalid.parse::<Duid>().is_err(), "{invalid}");
        }
        assert!("zz:00:00".parse::<Duid>().is_err());
        assert!("00:00:+1".parse::<Duid>().is_err());
    }
}
