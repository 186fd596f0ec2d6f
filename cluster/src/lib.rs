//! The `leasehold` binary. Start at [`cli`], which dispatches every subcommand.
//!
//! This package runs the servers and holds what belongs to a node: its file, logging, monitoring, `init`, `join` and
//! `doctor`. The other tools are in the crates nested in its directory, which link neither RocksDB nor openraft.

// The print macros panic on a broken pipe.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod cli;
mod commands;
mod completion;
mod config;
mod doctor;
mod init;
mod join;
mod logging;
mod monitoring;
mod routes;
mod setup;
