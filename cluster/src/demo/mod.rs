//! `leasehold demo`: runs a cluster and clients on loopback, injects two failures and checks the result.
//!
//! The [`verdict`] depends only on what clients were promised and on the store's final state. Root is not required,
//! because the clients act as a relay with its own source port (RFC 8357). The nodes are ordinary `leasehold`
//! processes ([`crate::local`]).

mod scenario;
mod verdict;

use std::path::PathBuf;

use clap::Args;

use crate::exit::{ExitKind, Failure};
use crate::output;

/// Arguments of `leasehold demo`.
#[derive(Args, Debug)]
pub struct DemoCommand {
    /// Number of clients that renew their leases throughout the demo.
    #[arg(long, default_value_t = 1500, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    clients: u32,
    /// Number of new clients per second.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    newcomers: u32,
    /// Leave the cluster running and print commands for exploring it.
    #[arg(long)]
    keep: bool,
    /// New directory for files and logs [default: a temporary directory].
    #[arg(long, value_name = "DIR")]
    folder: Option<PathBuf>,
}

/// Runs the demo. Fails unless the verdict is clean.
pub fn run(command: &DemoCommand) -> Result<(), Failure> {
    let verdict = scenario::run(command)?;
    output::print(format_args!("\n{verdict}"))?;
    if verdict.is_clean() {
        Ok(())
    } else {
        Err(Failure::new(ExitKind::CheckFailed, "the demo failed; see the report above"))
    }
}
