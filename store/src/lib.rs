//! A store node: clocks, tasks and gRPC around `leasehold_store_core`, replicated by `leasehold_store_raft`.
//!
//! Start with [`StoreProcess`], which assembles a node from a [`StoreConfig`]. `replica` holds the machine and the
//! session manager, `service` serves them to frontends and administrators, and `leader` batches their commands into log
//! entries. `dns` and `hooks` send DNS updates and lease events, `lookups` asks outside systems about clients,
//! and [`history`] records each node's lease history.
//!
//! Invariants:
//! - The single lock around the machine and session manager is never held across an await.
//! - Every queue is bounded, and a reader that falls behind is disconnected.
//! - Frontends receive only committed state.

mod backup;
mod bootstrap;
mod clock;
mod config;
mod delta;
mod dns;
pub mod export;
mod first_start;
pub mod history;
mod history_tasks;
mod hooks;
mod integrations;
mod leader;
mod lookups;
mod metrics;
mod node;
mod outbox;
mod plans;
mod proposal;
mod replica;
mod restore_file;
mod search;
mod service;
#[cfg(test)]
mod tests;
mod witness;

pub use backup::{BackupConfig, BackupHealth};
pub use config::{LookupsConfig, ReadHost, StartError, StoreConfig};
pub use dns::KeysError;
pub use metrics::{ClusterMetrics, NodeHealth, PartnerMetrics, StoreMetrics};
pub use node::{StopReason, StoreHandle, StoreProcess};
pub use restore_file::RestoreFrom;
pub use witness::{BucketConfig, WitnessConfig, WitnessError};
