//! `leasehold load`: runs thousands of DHCPv6 clients, validates every response and measures performance.
//!
//! [`client`] implements the clients and [`oracle`] detects duplicate assignments; both are pure. `generator` sends
//! their messages at a set rate or in a burst ([`Avalanche`]). It sees only what clients see and never contacts the
//! store. A run takes a [`Plan`] and produces a [`Report`], with live progress in [`Snapshot`]. An *exchange* is one
//! message and its response. Run it only against your own servers.
//!
//! Start at [`Run`]. [`mod@bench`] and [`demo`] run the generator against a [`local`] cluster of real processes.

// The print macros panic on a broken pipe.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

mod avalanche;
pub mod bench;
pub mod client;
pub mod cpu;
mod cross_check;
pub mod demo;
mod generator;
pub mod local;
pub mod message;
pub mod oracle;
mod plan;
mod report;
mod retransmit;
mod run;
mod stats;
mod transport;
pub mod validation;

#[cfg(test)]
mod tests;

pub use avalanche::{Avalanche, AvalancheReport};
pub use plan::{LoadCommand, Plan};
pub use report::{CpuReport, LongestWaits, Report};
pub use run::{FinalLease, LoadError, Outcome, Run, run};
pub use stats::{Exchange, Percentiles, Progress, Snapshot};
pub use transport::Target;
