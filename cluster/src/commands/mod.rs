//! The long-running commands `store` and `frontend`, and those that read a stopped store node or ask a frontend.
//!
//! From a configuration file to a running process and its end: logging, signals, exit code. What runs inside is in
//! `leasehold_store` and `leasehold_frontend`.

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
