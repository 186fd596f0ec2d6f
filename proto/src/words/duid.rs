//! The DHCP Unique Identifier: opaque octets, compared for equality only (RFC 9915 §11, SV-106).

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// A client's or server's DUID: 3 to 130 octets (a two-octet type and 1 to 128 more), never parsed.
#[derive(Clone)]
pub struct Duid(Octets);

/// The longest DUID that is kept in place. Nearly all clients' are shorter, so their records need no allocation for it.
const SHORT_MAX: usize = 22;

#[derive(Clone)]
enum Octets {
    Short { len: u8, octets: [u8; SHORT_MAX] },
    Long(Arc<[u8]>),
}

/// A DUID of an impossible length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a DUID must be {min} to {max} bytes long, not {len}", min = Duid::LEN_MIN, max = Duid::LEN_MAX)]
pub struct DuidError {
    /// The length found, in octets.
    pub len: usize,
}

impl Duid {
    /// Shortest DUID: the type and one octet. Source: RFC 9915 §11.1.
    pub const LEN_MIN: usize = 3;
    /// Longest DUID: the type and 128 octets. Source: RFC 9915 §11.1.
    pub const LEN_MAX: usize = 130;

    /// Makes a DUID from octets as they were received.
    ///
    /// # Errors
    /// When the length is outside 3 to 130.
    pub fn new(octets: &[u8]) -> Result<Self, DuidError> {
        if (Self::LEN_MIN..=Self::LEN_MAX).contains(&octets.len()) {
            Ok(Self::of(octets))
        } else {
            Err(DuidError { len: octets.len() })
        }
    }

    fn of(given: &[u8]) -> Self {
        let mut octets = [0; SHORT_MAX];
        match (octets.get_mut(..given.len()), u8::try_from(given.len())) {
            (Some(place), Ok(len)) => {
                place.copy_from_slice(given);
                Self(Octets::Short { len, octets })
            }
            _ => Self(Octets::Long(given.into())),
        }
    }

    /// A DUID of type UUID (4) from 16 octets. Source: RFC 6355.
    #[must_use]
    pub fn from_uuid(uuid: [u8; 16]) -> Self {
        let mut octets = [0u8; 18];
        octets[1] = 4;
        octets[2..].copy_from_slice(&uuid);
        Self::of(&octets)
    }

    /// A DUID of type LL (3) from an Ethernet address. Source: RFC 9915 §11.4.
    #[must_use]
    pub fn from_ethernet(address: [u8; 6]) -> Self {
        let mut octets = [0, 3, 0, 1, 0, 0, 0, 0, 0, 0];
        octets[4..].copy_from_slice(&address);
        Self::of(&octets)
    }

    /// Whether this is probably a hardware address and not a DUID: it has the length of one, and does not begin with a
    /// type of DUIDs (1 to 4).
    #[must_use]
    pub fn looks_like_link_layer(&self) -> bool {
        matches!(self.as_bytes().len(), 6 | 8) && !matches!(self.as_bytes()[..2], [0, 1..=4])
    }

    /// Why no correct client can have made this DUID (RFC 9915 §11): its type does not exist, or its length does not
    /// fit its type. Used for warnings only, since a client may have any DUID. None if nothing is wrong.
    #[must_use]
    pub fn odd_form(&self) -> Option<String> {
        const ETHERNET: [u8; 2] = [0, 1];
        let (kind, rest) = self.as_bytes().split_at_checked(2)?;
        let wanted = match (kind, rest) {
            ([0, 1], [hardware @ .., _, _, _, _]) if hardware.starts_with(&ETHERNET) => 14,
            ([0, 3], hardware) if hardware.starts_with(&ETHERNET) => 10,
            ([0, 4], _) => 18,
            ([0, 1..=4], _) => return None,
            _ if self.as_bytes().len() == 16 => {
                return Some("looks like a UUID without the DUID type prefix 00:04".to_owned());
            }
            _ => return Some("does not start with a known DUID type (00:01 to 00:04)".to_owned()),
        };
        let is = self.as_bytes().len();
        (is != wanted).then(|| format!("is {is} bytes long, but this DUID type requires {wanted}"))
    }

    /// The octets, as they stand in options 1 and 2.
    #[must_use]
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Octets::Short { len, octets } => &octets[..usize::from(*len)],
            Octets::Long(octets) => octets,
        }
    }
}

// A DUID compares and hashes as its octets do, as `Borrow` demands.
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
        for (i, octet) in self.as_bytes().iter().enumerate() {
            if i > 0 {
                f.write_str(":")?;
            }
            write!(f, "{octet:02x}")?;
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
    type Err = String;

    /// Reads the same forms as [`hex_octets`].
    fn from_str(text: &str) -> Result<Self, String> {
        let octets = hex_octets(text).ok_or_else(|| {
            format!(
                "`{text}` is not a DUID: expected hexadecimal bytes, such as 00:03:00:01:02:00:5e:10:00:01"
            )
        })?;
        Self::new(&octets).map_err(|e| e.to_string())
    }
}

/// Reads hexadecimal octets in every form that programs show and people copy: `00:03:00:01:aa`, `00-03-00-01-AA`,
/// `0003.0001.aa`, `0:3:0:1:aa`, `0x00030001aa`, `00030001aa`. Spaces may be between or around them. There must be at
/// least one octet.
#[must_use]
pub fn hex_octets(text: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    let text = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")).unwrap_or(text);
    let groups: Vec<&str> = text.split([':', '-', '.', ' ']).collect();
    // Some programs leave out the leading zero of an octet. Then each group is one octet.
    let is_octet_each = groups.len() > 1 && groups.iter().all(|group| group.len() <= 2);
    let mut octets = Vec::new();
    for group in groups {
        if group.is_empty() || !group.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return None;
        }
        if is_octet_each {
            octets.push(u8::from_str_radix(group, 16).ok()?);
            continue;
        }
        if !group.len().is_multiple_of(2) {
            return None;
        }
        for at in (0..group.len()).step_by(2) {
            octets.push(u8::from_str_radix(&group[at..at + 2], 16).ok()?);
        }
    }
    Some(octets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duids_of_all_lengths_keep_their_octets_and_their_order() {
        let octets: Vec<u8> = (0..=129).collect();
        let all: Vec<Duid> =
            (Duid::LEN_MIN..=Duid::LEN_MAX).map(|len| Duid::new(&octets[..len]).unwrap()).collect();
        assert!(all.iter().zip(Duid::LEN_MIN..).all(|(duid, len)| duid.as_bytes() == &octets[..len]));
        assert!(all.windows(2).all(|pair| pair[0] < pair[1]));
        assert!(Duid::new(&[1, 0, 0]).unwrap() > Duid::new(&octets).unwrap());
        assert_ne!(Duid::new(&[1, 0, 0]), Duid::new(&[1, 0, 0, 0]));
        assert_eq!(size_of::<Duid>(), 24);
    }

    #[test]
    fn sv_106_bounds_of_a_duid() {
        assert!(Duid::new(&[0; 2]).is_err());
        assert!(Duid::new(&[0; 3]).is_ok());
        assert!(Duid::new(&[0; 130]).is_ok());
        assert!(Duid::new(&[0; 131]).is_err());
    }

    #[test]
    fn a_hardware_address_is_told_from_a_duid() {
        let looks = |text: &str| text.parse::<Duid>().unwrap().looks_like_link_layer();
        assert!(looks("52:54:00:12:34:56") && looks("00:1b:21:ff:fe:00:00:01"));
        assert!(!looks("00:03:00:01:52:54") && !looks("00:03:00:01:52:54:00:12:34:56"));
    }

    #[test]
    fn duids_that_no_client_can_have_made_are_told() {
        let odd = |text: &str| text.parse::<Duid>().unwrap().odd_form();
        for fine in [
            "00:01:00:01:2a:3b:4c:5d:52:54:00:12:34:56",
            "00:03:00:01:52:54:00:12:34:56",
            "00:04:f8:1d:4f:ae:7d:ec:11:d0:a7:65:00:a0:c9:1e:6b:f6",
            "00:02:00:00:ab:11:01:02:03",
            "00:03:00:20:00:00:00:00:fe:80:00:00:00:00:00:00:00:02:c9:03:00:00:10:39",
        ] {
            assert_eq!(odd(fine), None, "{fine}");
        }
        assert!(
            odd("00:03:00:01:52:54:00:12:34")
                .unwrap()
                .contains("is 9 bytes long, but this DUID type requires 10")
        );
        assert!(odd("00:01:00:01:2a:3b:4c:5d:52:54:00:12:34").unwrap().contains("13 bytes"));
        assert!(odd("f8:1d:4f:ae:7d:ec:11:d0:a7:65:00:a0:c9:1e:6b:f6").unwrap().contains("00:04"));
        assert!(odd("00:05:52:54:00:12:34:56").unwrap().contains("known DUID type"));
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
        for wrong in
            ["", "0", "00:03:00:", "::", "00::03:00", "000:300:0102", "0x", "0x0x00030001", "00:03:é"]
        {
            assert!(wrong.parse::<Duid>().is_err(), "{wrong}");
        }
        assert!("zz:00:00".parse::<Duid>().is_err());
        assert!("00:00:+1".parse::<Duid>().is_err());
    }
}
