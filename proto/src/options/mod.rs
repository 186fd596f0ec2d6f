//! DHCPv6 option definitions and encoding (OP-*). See also `docs/reference/options.md`.
//!
//! [`catalogue`] lists the configurable options and [`grammar`] defines their data types. A [`Dictionary`] adds
//! custom definitions and converts between [`Value`] and bytes.
//!
//! Values are encoded once, when the file is read, and stored as bytes. The packet path only copies them, so a new
//! option needs a catalogue entry but no protocol change or frontend upgrade.

pub mod catalogue;
mod decode;
mod dictionary;
mod encode;
mod error;
pub mod grammar;
mod rules;
mod value;

#[cfg(test)]
mod tests;

pub use catalogue::is_requestable;
pub use decode::decode;
pub use dictionary::{
    DATA_LEN_MAX, DecodedOptions, DefinitionError, Dictionary, Instance, new_definition_error,
};
pub use encode::{encode, encode_name};
pub use error::{Step, ValueError};
pub use value::{Value, format_bytes, parse_bytes};

/// An invalid option value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("option {code}: {message}")]
pub struct OptionError {
    pub code: u32,
    /// What is wrong and what to do.
    pub message: String,
}

const VENDOR_CLASS: u16 = 16;
/// Vendor-specific Information.
const VENDOR_OPTS: u16 = 17;

/// The leading enterprise number of a Vendor Class or Vendor Opts option.
#[must_use]
pub fn enterprise_of(code: u16, data: &[u8]) -> Option<u32> {
    let bytes = data.first_chunk::<4>().filter(|_| matches!(code, VENDOR_CLASS | VENDOR_OPTS))?;
    Some(u32::from_be_bytes(*bytes))
}
