//! The formats that a store node writes and the admin client also needs, free of RocksDB, openraft and tokio.
//!
//! - [`assignments`]: who held an address when, according to the lease history's records.
//! - [`export`]: the file behind backups and restores.
//! - [`history`]: lease history records as they appear in logs and command output.
//! - [`history_record`]: the record that the lease history keeps of a change.
//! - [`lease`]: a lease as the HTTP API, the commands and hooks show it.
//! - [`spans`]: the periods that a lease history covers.
//! - [`wall_clock`]: the conversion of cluster time to wall-clock time.

pub mod assignments;
pub mod export;
pub mod history;
pub mod history_record;
pub mod lease;
pub mod spans;
pub mod wall_clock;
