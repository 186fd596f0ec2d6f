//! Built-in functions on byte strings. Results match Kea's.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::ops::{Deref, Range};

use smallvec::SmallVec;

use super::ast::Function;

/// A byte string. Short computed values are stored inline.
#[derive(Debug)]
pub(super) enum Bytes<'a> {
    Borrowed(&'a [u8]),
    Owned(SmallVec<u8, 40>),
}

impl Deref for Bytes<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Borrowed(bytes) => bytes,
            Self::Owned(bytes) => bytes,
        }
    }
}

impl Bytes<'_> {
    pub(super) fn copy(bytes: &[u8]) -> Self {
        Self::Owned(SmallVec::from(bytes))
    }

    fn slice(self, range: Range<usize>) -> Self {
        match self {
            Self::Borrowed(bytes) => Self::Borrowed(bytes.get(range).unwrap_or_default()),
            Self::Owned(bytes) => Self::copy(bytes.get(range).unwrap_or_default()),
        }
    }
}

impl Function {
    /// Upper bound on the bytes processed for arguments of these lengths.
    pub(super) const fn cost(self, len: usize, second_len: usize) -> usize {
        match self {
            Self::Substring(..) => 0,
            Self::Hexstring | Self::Split(_) => len.saturating_mul(2 + second_len),
            Self::UrlEncode => len.saturating_mul(3),
            _ => len,
        }
    }

    /// Returns `None` if the argument has an invalid length.
    pub(super) fn apply<'a>(self, value: Bytes<'a>, second: &[u8]) -> Option<Bytes<'a>> {
        if value.is_empty() {
            return Some(value);
        }

        let range = match self {
            Self::Substring(start, length) => substring(value.len(), start, length),
            Self::Split(_) if second.is_empty() => Some(0..value.len()),
            Self::Split(number) => field(&value, second, number),
            _ => return self.convert(&value, second).map(Bytes::Owned),
        };
        Some(value.slice(range.unwrap_or_default()))
    }

    fn convert(self, value: &[u8], separator: &[u8]) -> Option<SmallVec<u8, 40>> {
        let text = |text: String| SmallVec::from_vec(text.into_bytes());
        Some(match self {
            Self::Lowercase => value.iter().map(u8::to_ascii_lowercase).collect(),
            Self::Uppercase => value.iter().map(u8::to_ascii_uppercase).collect(),
            Self::UrlEncode => url_encode(value),
            Self::Widen => [0, 0].iter().chain(value).copied().collect(),
            Self::AddressText => text(match <[u8; 4]>::try_from(value) {
                Ok(bytes) => Ipv4Addr::from(bytes).to_string(),
                Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(value).ok()?).to_string(),
            }),
            Self::NumberText { bytes, is_signed } if bytes == value.len() => {
                let sign = -i64::from(is_signed && value[0] >= 0x80);
                text(
                    value
                        .iter()
                        .fold(sign, |number, byte| number << 8 | i64::from(*byte))
                        .to_string(),
                )
            }
            Self::Hexstring => {
                let digits =
                    |byte: u8| [byte >> 4, byte & 15].map(|d| b"0123456789abcdef"[usize::from(d)]);
                let each = value
                    .iter()
                    .flat_map(|byte| separator.iter().copied().chain(digits(*byte)));
                each.skip(separator.len()).collect()
            }
            Self::NameText => name_text(value),
            Self::NumberText { .. } | Self::Substring(..) | Self::Split(_) => return None,
        })
    }
}

/// Converts a wire-format domain name to lowercase text. The result is empty if a label is truncated.
fn name_text(mut rest: &[u8]) -> SmallVec<u8, 40> {
    let mut name = SmallVec::new();
    while let Some((len @ 1.., tail)) = rest.split_first() {
        let Some((label, tail)) = tail.split_at_checked((*len).into()) else {
            return SmallVec::new();
        };

        if !name.is_empty() {
            name.push(b'.');
        }
        name.extend(label.iter().map(u8::to_ascii_lowercase));
        rest = tail;
    }
    name
}

/// Percent-encodes all but the unreserved characters (RFC 3986 §2.3).
fn url_encode(value: &[u8]) -> SmallVec<u8, 40> {
    let digit = |nibble: u8| b"0123456789ABCDEF"[usize::from(nibble)];
    let mut encoded = SmallVec::new();
    for &byte in value {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(byte);
        } else {
            encoded.extend([b'%', digit(byte >> 4), digit(byte & 15)]);
        }
    }
    encoded
}

/// A negative start counts from the end. A negative length selects the bytes before the start.
pub(super) fn substring(len: usize, start: i32, length: Option<i32>) -> Option<Range<usize>> {
    let abs = |number: i32| number.unsigned_abs() as usize;
    let start = if start < 0 {
        len.checked_sub(abs(start))?
    } else {
        Some(abs(start)).filter(|at| *at < len)?
    };

    Some(match length {
        None => start..len,
        Some(length @ 0..) => start..len.min(start + abs(length)),
        Some(length) => start.saturating_sub(abs(length))..start,
    })
}

fn field(value: &[u8], delimiters: &[u8], number: i32) -> Option<Range<usize>> {
    let mut start = 0;
    let mut fields = value.split(|byte| delimiters.contains(byte)).map(|field| {
        let range = start..start + field.len();
        start = range.end + 1;
        range
    });
    fields.nth(usize::try_from(number).ok()?.checked_sub(1)?)
}
