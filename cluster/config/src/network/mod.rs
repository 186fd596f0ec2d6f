//! Converts the network file between TOML and its stored form.
//!
//! Validation and defaults are in `leasehold_model::network`; this module maps its errors to lines of the file. Items
//! refer to each other by name. `docs/reference/network-file.md` documents every key.

mod cascade;
mod classes;
pub(crate) mod diff;
mod dns;
pub(crate) mod edit;
pub(crate) mod file;
pub(crate) mod host_cells;
pub(crate) mod hosts;
mod identity;
mod keys;
mod links;
pub(crate) mod lints;
mod location;
mod options;
mod pool_names;
mod pools;
mod reader;
mod relationships;
pub(crate) mod schema;
pub(crate) mod text;
pub(crate) mod values;

#[cfg(test)]
mod tests;
