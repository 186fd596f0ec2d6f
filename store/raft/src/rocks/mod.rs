//! A store node's storage: two RocksDB databases in the data directory, and a third for the optional lease history.
//!
//! The data directory contains:
//! - `log/`: database with the node's identity, vote and log entries, all synced
//! - `tide`: the minimum that the log must contain (see [`synced_mark`])
//! - `state.current`: name of the active state directory
//! - `state-N/`: database with the state machine's rows
//! - `snapshot-N/`: a checkpoint of the state database
//! - `condemned`: if present, why the data must not be used
//! - `damaged-N/`, `replaced-N/`: data that was set aside
//!
//! Log writes are synced before they are acknowledged. The state database always reflects a prefix of the log.

mod dir;
mod error;
mod format;
mod history_db;
mod log_db;
mod options;
mod space;
mod state_db;
mod synced_mark;

pub(crate) use dir::ROSTER;
pub use dir::{DataDir, leave_cluster, set_aside};
pub use error::DiskError;
pub use history_db::{HistoryBatch, HistoryColumn, HistoryDb};
pub use log_db::{LogBatch, LogDb};
pub use options::DiskLimits;
pub use space::Space;
pub use state_db::{RowReader, StateDb, StoredRow};
pub use synced_mark::{SyncedMark, SyncedMarkFile};
