//! DHCPv6 option definitions and encoding (OP-*). See also `docs/reference/options.md`.
//!
//! [`catalogue`] lists the configurable options and [`grammar`] defines their data types. A [`Dictionary`] adds
//! custom definitions and converts between [`Value`] and bytes.
//!
//! Values are encoded once, when the file is read, and stored as bytes. The packet path only copies them, so a new
//! option needs a catalogue entry but no protocol change or frontend upgrade. Only `computed` options are encoded for
//! each message.

pub mod catalogue;
mod computed;
mod decode;
mod dictionary;
mod encode;
mod error;
pub mod grammar;
mod rules;
mod scope;
mod unset;
mod url;
mod value;

#[cfg(test)]
mod tests;

pub use catalogue::{enterprise_of, is_requestable};
pub use decode::{DecodeError, decode};
pub use dictionary::{
    DATA_LEN_MAX, DecodedOptions, DefinitionError, Dictionary, Instance, new_definition_error,
};
pub use encode::{CountError, DomainNameError, encode, encode_name};
pub use error::{OptionError, PathError, Step, ValueError};
pub use scope::{OptionValue, Options, inherit_data, stored_options};
pub use unset::check_path;
pub use value::{HexError, Value, format_bytes, parse_bytes};
