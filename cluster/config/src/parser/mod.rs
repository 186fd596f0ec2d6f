//! Reads TOML while keeping the position of every value.
//!
//! A [`Source`] is decoded text. [`parse`] checks its syntax, [`Table`] reads its keys, and [`Problems`] collects
//! what they find.

mod confusables;
mod document;
mod duplicates;
mod outline;
mod problems;
mod source;
mod syntax;
#[cfg(test)]
mod tests;

pub(crate) use confusables::annotate;
pub(crate) use document::type_name;
pub use document::{Located, Table};
pub use outline::Shape;
pub use problems::{Checked, Problems};
pub use source::{BYTES_MAX, Source, spreadsheet_text};
pub use syntax::{editable_text, parse};
