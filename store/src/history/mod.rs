//! The history: who had which address, from when to when, and by which path (docs/guides/history.md).
//!
//! Each node that is configured to keeps its own, from the entries that it applies. Nothing of it is in memory or on the
//! way of a Reply. It is saved before the state copy, so a crash loses nothing. What a node missed all the same, because
//! it was sent a snapshot or its disk was full, it knows as a missing span of time, and fetches from the others.
//!
//! A history that cannot be written never stops the node.

mod config;
mod holdings;
mod lines;
mod record;
mod recorder;
pub mod relay_path;
mod shown;
pub(crate) mod spans;
#[cfg(test)]
mod tests;

pub use config::{HistoryConfig, Lines, LinesTo};
pub use holdings::Question;
pub use record::{Clocks, change};
pub use recorder::{AppliedChanges, History, HistoryError, HistoryFigures};
pub use shown::{ShownChange, ShownHolder, moment_text};
