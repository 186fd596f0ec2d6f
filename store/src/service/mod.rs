//! The store's I/O shell: clocks, randomness, tasks and gRPC.
//!
//! [`StoreProcess`] runs one node: the machine and session manager, the leader task that batches commands into log
//! entries, and the services for frontends and administrators. The `leasehold` binary builds its [`StoreConfig`] from
//! the node file.
//!
//! Invariants:
//! - The single lock around the machine and session manager is never held across an await.
//! - Every queue is bounded, and a reader that falls behind is disconnected.
//! - Frontends receive only committed state.

mod admin;
mod audit;
mod bootstrap;
mod clock;
mod config;
mod dns;
pub mod export;
mod history_tasks;
mod in_flight;
mod journal;
mod leader;
mod leases;
mod members;
mod metrics;
mod node;
mod outbound;
mod relationship_states;
mod replica;
mod session;
mod streams;
#[cfg(test)]
mod tests;
mod traces;

pub use admin::LEADER_METADATA;
pub use bootstrap::RestoreFrom;
pub use config::{StartError, StoreConfig};
pub use dns::KeysError;
pub use metrics::{ClusterMetrics, NodeHealth, PartnerMetrics, StoreMetrics};
pub use node::{StopReason, StoreHandle, StoreProcess};
