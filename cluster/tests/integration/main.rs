//! The `leasehold` command as a process.
//!
//! This target has the same name as the one in `tests`, so that `cargo test --test integration` rebuilds the binary.

#![expect(
    clippy::too_many_lines,
    reason = "a scenario reads best from top to bottom"
)]
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod admin_hosts;
mod config_secrets;
mod import;
mod repeated_setup;
mod unread_output;
mod version;
mod warnings;
