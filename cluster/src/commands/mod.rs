//! The long-running `store` and `frontend` commands, plus `store-export` and `frontend-status`.
//!
//! This module handles configuration, logging, signals and exit codes. The servers are in `leasehold_store` and
//! `leasehold_frontend`.

pub mod frontend;
pub mod frontend_status;
pub(crate) mod logging;
pub(crate) mod manuals;
mod signals;
pub mod store;
pub mod store_export;

use std::path::PathBuf;

use clap::Args;

/// Arguments of a long-running command.
#[derive(Args, Debug)]
pub struct NodeCommand {
    /// Node file (validate it with `leasehold config check FILE`).
    #[arg(short = 'c', long, value_name = "FILE")]
    config: PathBuf,
}
