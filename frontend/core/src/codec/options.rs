//! Zero-copy iteration over TLV options and option code lists, with a per-datagram option budget (RFC 9915 §21.1).
//!
//! Invariant: an [`Options`] wraps only bytes whose lengths have all been validated, so iteration cannot fail. A bad
//! length is an error, and wire order is preserved. dhcproto 0.15 instead returns `Ok` at the first bad length and
//! sorts the options.

use super::discard::Discard;
use super::wire::{CODES_MAX, OPTIONS_MAX};

/// How many more options may be read from a datagram, across all nesting levels (SEC-06).
#[derive(Debug)]
pub struct OptionBudget {
    remaining: u16,
}

impl OptionBudget {
    /// A full budget of [`OPTIONS_MAX`], for one datagram.
    pub const fn new() -> Self {
        Self {
            remaining: OPTIONS_MAX,
        }
    }

    pub(super) fn spend(&mut self) -> Result<(), Discard> {
        self.remaining = self
            .remaining
            .checked_sub(1)
            .ok_or(Discard::TooManyOptions)?;
        Ok(())
    }
}

impl Default for OptionBudget {
    fn default() -> Self {
        Self::new()
    }
}

/// An unparsed option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RawOption<'a> {
    pub code: u16,
    /// At most 65,535 bytes, excluding the code and length.
    pub data: &'a [u8],
}

/// Splits the first option off `bytes`; `None` if it does not fit.
fn split_option(bytes: &[u8]) -> Option<(RawOption<'_>, &[u8])> {
    let (&[code_hi, code_lo, len_hi, len_lo], rest) = bytes.split_first_chunk::<4>()?;
    let code = u16::from_be_bytes([code_hi, code_lo]);
    let len = usize::from(u16::from_be_bytes([len_hi, len_lo]));
    let (data, rest) = rest.split_at_checked(len)?;
    Some((RawOption { code, data }, rest))
}

/// Takes the next option from `rest`, or `None` at its exact end. Only this function checks lengths.
pub(super) fn take_option<'a>(
    rest: &mut &'a [u8],
    budget: &mut OptionBudget,
) -> Result<Option<RawOption<'a>>, Discard> {
    if rest.is_empty() {
        return Ok(None);
    }
    budget.spend()?;
    let (option, tail) = split_option(rest).ok_or(Discard::TruncatedOption)?;
    *rest = tail;
    Ok(Some(option))
}

/// A well-formed sequence of options, in wire order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options<'a> {
    bytes: &'a [u8],
}

impl<'a> Options<'a> {
    /// Validates that `bytes` consists of complete options. Fails if one is truncated or the budget is exhausted.
    pub fn parse(bytes: &'a [u8], budget: &mut OptionBudget) -> Result<Self, Discard> {
        let mut rest = bytes;
        while take_option(&mut rest, budget)?.is_some() {}
        Ok(Self { bytes })
    }

    /// Wraps `bytes` without validation. The caller must read them to the end with [`take_option`].
    pub(super) const fn new_unchecked(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// All options in wire order, unknown ones included.
    pub const fn iter(&self) -> OptionsIter<'a> {
        OptionsIter { rest: self.bytes }
    }

    /// The data of the first option with this code, which wins if a singleton is duplicated (SV-109).
    pub fn first(&self, code: u16) -> Option<&'a [u8]> {
        self.all(code).next()
    }

    /// Data of every option with this code, in wire order.
    pub fn all(&self, code: u16) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.iter()
            .filter(move |option| option.code == code)
            .map(|option| option.data)
    }

    pub const fn as_bytes(&self) -> &'a [u8] {
        self.bytes
    }

    pub const fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }
}

impl<'a> IntoIterator for Options<'a> {
    type Item = RawOption<'a>;
    type IntoIter = OptionsIter<'a>;

    fn into_iter(self) -> OptionsIter<'a> {
        self.iter()
    }
}

/// Iterator over [`Options`].
#[derive(Clone, Debug)]
pub struct OptionsIter<'a> {
    rest: &'a [u8],
}

impl<'a> Iterator for OptionsIter<'a> {
    type Item = RawOption<'a>;

    fn next(&mut self) -> Option<RawOption<'a>> {
        let (option, rest) = split_option(self.rest)?;
        self.rest = rest;
        Some(option)
    }
}

/// A list of option codes: the Option Request option of a client, or the Echo Request option of a relay.
///
/// At most [`CODES_MAX`] codes, unsorted, repeats possible. An absent option reads as an empty list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Oro<'a> {
    codes: &'a [[u8; 2]],
}

impl<'a> Oro<'a> {
    /// Parses option data. Fails if its length is odd or it has too many codes.
    pub(crate) fn read(data: &'a [u8]) -> Result<Self, Discard> {
        match data.as_chunks::<2>() {
            (codes, []) if codes.len() <= CODES_MAX => Ok(Self { codes }),
            (_, []) => Err(Discard::TooManyCodes),
            _ => Err(Discard::BadOptionLength),
        }
    }

    pub fn contains(&self, code: u16) -> bool {
        self.codes.contains(&code.to_be_bytes())
    }

    /// The codes in wire order.
    pub fn iter(&self) -> impl Iterator<Item = u16> + use<'a> {
        self.codes.iter().map(|code| u16::from_be_bytes(*code))
    }

    /// The number of codes, including duplicates.
    pub const fn len(&self) -> usize {
        self.codes.len()
    }

    pub const fn is_empty(&self) -> bool {
        self.codes.is_empty()
    }
}
