//! The lease history: which client held which address, when, and through which relays (docs/guides/history.md).
//!
//! Each node with history enabled records the entries that it applies, on disk and off the Reply path. The history is
//! saved before the state database, so a crash loses nothing. Gaps caused by a snapshot install or a full disk are
//! tracked as missing intervals and fetched from other nodes.
//!
//! A failure to write the history never stops the node.

mod churn;
mod config;
mod disk;
mod lines;
mod recorder;
#[cfg(test)]
mod tests;

pub use config::{HistoryConfig, HistoryError, LinesConfig, LinesTarget};
pub(crate) use disk::DAY_MS;
pub(crate) use leasehold_store_formats::assignments::ASSIGNMENTS_MAX;
pub use leasehold_store_formats::assignments::HistoryQuery;
pub use leasehold_store_formats::history_record::{Clocks, change, made_unix_ms};
pub(crate) use leasehold_store_formats::spans;
pub use recorder::{AppliedChanges, History, HistoryMetrics};
