//! The functions from octets to octets, with the results that Kea's have.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::ops::{Deref, Range};

use smallvec::SmallVec;

use super::tree::Function;

/// A value. A short one that was computed needs no allocation.
#[derive(Debug)]
pub(super) enum Octets<'a> {
    Seen(&'a [u8]),
    Made(SmallVec<[u8; 40]>),
}

impl Deref for Octets<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Seen(octets) => octets,
            Self::Made(octets) => octets,
        }
    }
}

impl Octets<'_> {
    pub(super) fn copy(octets: &[u8]) -> Self {
        Self::Made(SmallVec::from_slice(octets))
    }

    fn part(self, range: Range<usize>) -> Self {
        match self {
            Self::Seen(octets) => Self::Seen(octets.get(range).unwrap_or_default()),
            Self::Made(octets) => Self::copy(octets.get(range).unwrap_or_default()),
        }
    }
}

impl Function {
    /// How many octets it goes through at most, with values of these lengths.
    pub(super) const fn work(self, len: usize, second_len: usize) -> usize {
        match self {
            Self::Substring(..) => 0,
            Self::Hexstring | Self::Split(_) => len.saturating_mul(2 + second_len),
            _ => len,
        }
    }

    /// `None` if the value has a length that the function cannot take.
    pub(super) fn apply<'a>(self, value: Octets<'a>, second: &[u8]) -> Option<Octets<'a>> {
        if value.is_empty() {
            return Some(value);
        }
        let range = match self {
            Self::Substring(start, length) => substring(value.len(), start, length),
            Self::Split(_) if second.is_empty() => Some(0..value.len()),
            Self::Split(number) => field(&value, second, number),
            _ => return self.convert(&value, second).map(Octets::Made),
        };
        Some(value.part(range.unwrap_or_default()))
    }

    fn convert(self, value: &[u8], separator: &[u8]) -> Option<SmallVec<[u8; 40]>> {
        let text = |text: String| SmallVec::from_vec(text.into_bytes());
        Some(match self {
            Self::Lowercase => value.iter().map(u8::to_ascii_lowercase).collect(),
            Self::Uppercase => value.iter().map(u8::to_ascii_uppercase).collect(),
            Self::Widen => [0, 0].iter().chain(value).copied().collect(),
            Self::AddressText => text(match <[u8; 4]>::try_from(value) {
                Ok(octets) => Ipv4Addr::from(octets).to_string(),
                Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(value).ok()?).to_string(),
            }),
            Self::NumberText { octets, is_signed } if octets == value.len() => {
                let sign = -i64::from(is_signed && value[0] >= 0x80);
                text(value.iter().fold(sign, |number, octet| number << 8 | i64::from(*octet)).to_string())
            }
            Self::Hexstring => {
                let digits =
                    |octet: u8| [octet >> 4, octet & 15].map(|d| b"0123456789abcdef"[usize::from(d)]);
                let each = value.iter().flat_map(|octet| separator.iter().copied().chain(digits(*octet)));
                each.skip(separator.len()).collect()
            }
            Self::NameText => {
                let (mut name, mut rest) = (SmallVec::new(), value);
                while let Some((len @ 1.., tail)) = rest.split_first() {
                    let Some((label, tail)) = tail.split_at_checked((*len).into()) else {
                        return Some(SmallVec::new());
                    };
                    name.extend((!name.is_empty()).then_some(b'.'));
                    name.extend(label.iter().map(u8::to_ascii_lowercase));
                    rest = tail;
                }
                name
            }
            Self::NumberText { .. } | Self::Substring(..) | Self::Split(_) => return None,
        })
    }
}

/// A negative start counts from the end. A negative length takes the octets before the start.
pub(super) fn substring(len: usize, start: i32, length: Option<i32>) -> Option<Range<usize>> {
    let far = |number: i32| number.unsigned_abs() as usize;
    let start =
        if start < 0 { len.checked_sub(far(start))? } else { Some(far(start)).filter(|at| *at < len)? };
    Some(match length {
        None => start..len,
        Some(length @ 0..) => start..len.min(start + far(length)),
        Some(length) => start.saturating_sub(far(length))..start,
    })
}

fn field(value: &[u8], delimiters: &[u8], number: i32) -> Option<Range<usize>> {
    let mut start = 0;
    let mut fields = value.split(|octet| delimiters.contains(octet)).map(|field| {
        let range = start..start + field.len();
        start = range.end + 1;
        range
    });
    fields.nth(usize::try_from(number).ok()?.checked_sub(1)?)
}
