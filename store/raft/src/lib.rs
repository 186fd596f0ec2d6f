//! Consensus and storage for a store node: applies proposed payloads once and in the same order on every node. This is
//! the only crate that uses openraft and RocksDB, and it treats payloads and rows as opaque.
//!
//! Start with [`RaftNode`] and [`Replicated`]. The layers, from the bottom up, are [`rocks`] (the data directory),
//! `log`, `state` and `network` (openraft's three interfaces), `membership`, `tasks`, `service` and `node`.
//! See ARCHITECTURE.md#openraft for the choice of library and version.
//!
//! Invariants:
//! - An entry is on this node's disk before the node acknowledges it.
//! - The log is purged only as far as the state database is durable.
//! - A node with a damaged log does not vote.
//! - A node that has heard of a committed entry that it lacks does not lead (`standing`, `election`).

mod clock;
mod codec;
mod config;
mod election;
mod error;
mod inner;
mod log;
mod membership;
mod metrics;
mod network;
mod node;
pub mod offline;
mod replica;
mod replicated;
pub mod rocks;
mod service;
mod standing;
mod startup;
mod state;
mod stop;
mod tasks;
mod timed_lock;
mod types;
mod upgrade;

#[cfg(test)]
mod suite;

pub use config::{
    ConnectError, Connector, Formation, NodeAddress, NodeConfig, OnDamage, Timing, connector,
};
pub use election::BlockedElection;
pub use error::{ProposeError, ReadError, StartError};
pub use log::check::LogDamage;
pub use log::disk_speed::DiskMetrics;
pub use membership::changes::{Change, ChangeError};
pub use membership::pair::{Pair, PartnerAnswer};
pub use membership::takeover::StateChanged;
pub use metrics::{MemberMetrics, NodeMetrics, NodeRole};
pub use network::channels::MAX_MESSAGE_BYTES;
pub use node::RaftNode;
pub use replicated::{AppliedEntry, Replicated, SideRecord};
pub use service::RaftService;
pub use timed_lock::{TimedGuard, TimedLock};
