//! Reads TOML or JSON while keeping the position of every value.
//!
//! A [`Source`] is decoded text. [`parse`] checks its syntax, [`Table`] reads its keys, and [`Problems`] collects
//! what they find.

mod confusables;
mod document;
mod duplicates;
mod include;
mod json;
mod merge;
mod outline;
mod problems;
pub(crate) mod rewrite;
mod source;
mod syntax;
#[cfg(test)]
mod tests;

pub(crate) use confusables::annotate;
pub use document::{Located, Table};
pub(crate) use document::{type_name, without_indices};
pub use include::read_includes;
pub use json::is_json;
pub use merge::parse_merged;
pub use outline::Shape;
pub use problems::{Checked, Problems};
pub(crate) use source::normalize_newlines;
pub use source::{BYTES_MAX, Source};
pub use syntax::{check_upload_size, parse, uploaded_text};
