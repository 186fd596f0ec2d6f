//! The formats that a store node writes and the admin client also needs, free of RocksDB, openraft and tokio.
//!
//! - [`export`]: the file behind backups and restores.
//! - [`history`]: lease history records as they appear in logs and command output.
//! - [`relay_path`]: the line identifiers in a lease's relay data.
//! - [`search`]: how a search text matches a client's identifiers.

pub mod export;
pub mod history;
pub mod relay_path;
pub mod search;
