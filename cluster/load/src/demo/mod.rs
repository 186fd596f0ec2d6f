//! `leasehold demo`: runs a cluster and clients on loopback, injects two failures and checks the result.
//!
//! The [`verdict`] depends only on what clients were promised and on the store's final state. Root is not required,
//! because the clients act as a relay with its own source port (RFC 8357). The nodes are ordinary `leasehold`
//! processes ([`crate::local`]).

mod scenario;
mod verdict;

use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;

pub use scenario::DemoCommand;

/// Runs the demo. Fails unless the verdict is clean.
pub fn run(command: &DemoCommand) -> Result<(), Failure> {
    let verdict = scenario::run(command)?;
    output::print(format_args!("\n{verdict}"))?;
    if verdict.is_clean() {
        Ok(())
    } else {
        Err(Failure::new(
            ExitKind::CheckFailed,
            "the demo failed; see the report above",
        ))
    }
}
