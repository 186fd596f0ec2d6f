//! Lists, imports and exports the host reservations kept in the store, and reports the results of changes.
//!
//! An imported file passes through `records` or `json`, then `columns`, `row` and `merge`, driven by `csv_file`.
//! `import` completes each row from its stored host, and sends it to the store or to the `preview`.

mod absent_columns;
mod change;
mod columns;
mod csv_file;
mod import;
mod infoblox;
mod json;
mod list;
mod mentions;
mod merge;
mod names;
mod plan;
mod preview;
mod previous;
mod records;
mod row;
mod steps;
mod sync;
mod unique_names;
mod units;
pub mod waits;
mod warnings;

#[cfg(test)]
mod tests;

pub use change::{Changes, Refusal, host_warnings};
pub use csv_file::{cells, notation, read as read_file, read_hosts, titles, value_cell};
pub use import::{ImportError, ImportOptions, ImportReport, file_error, import};
pub use json::set_value;
pub use list::{for_each, resources};
pub(crate) use names::derived as derived_name;
pub use preview::Difference;
pub use previous::for_each_previous;
pub use sync::{HeldRemovals, SyncOptions};
pub use warnings::Warning;
