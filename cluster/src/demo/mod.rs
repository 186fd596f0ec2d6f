//! `leasehold demo`: a whole cluster on loopback, clients, two failures, a verdict.
//!
//! The [`verdict`] depends only on what clients were promised and what the store has at the end. The demo needs no
//! root, since its clients act as a relay that uses its own source port (RFC 8357). All processes are ordinary ones of
//! this program, with ordinary files ([`crate::local`]).

mod story;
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

/// Runs the demo; its verdict is the exit code.
///
/// # Errors
/// What prevented the demo, or a verdict that is not clean.
pub fn run(command: &DemoCommand) -> Result<(), Failure> {
    let verdict = story::tell(command)?;
    output::print(format_args!("\n{verdict}"))?;
    if verdict.is_clean() {
        Ok(())
    } else {
        Err(Failure::new(ExitKind::Judged, "the demo failed; see the report above"))
    }
}
