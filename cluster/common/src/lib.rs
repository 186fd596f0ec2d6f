//! What every `leasehold` command shares: failures and exit codes ([`exit`]), printing ([`output`]) and formatting.
//!
//! All printing goes through [`output`]. Nothing here depends on another Leasehold crate.

// The print macros panic on a broken pipe.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod bytes;
pub mod exit;
pub mod format;
pub mod output;
pub mod progress;
pub mod table;

use exit::Failure;

/// A single-threaded runtime for commands that make only a few RPCs.
pub fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::other(format!("cannot start the runtime: {error}")))
}
