//! A thin adapter around openraft, which applies proposed payloads once and in the same order on every node.
//!
//! The rest of the crate sees only [`RaftNode`], [`Replicated`] and plain types. Payloads and rows are opaque here.
//! See ARCHITECTURE.md#openraft for the choice of library and version.
//!
//! Invariants:
//! - An entry is on this node's disk before the node acknowledges it.
//! - The log is purged only as far as the state database is durable.
//! - A node with a damaged log does not vote.

mod appends;
mod apply;
mod calls;
mod changes;
mod channels;
mod clock;
mod codec;
mod config;
mod disk_speed;
mod error;
mod fetches;
mod flusher;
mod formation;
mod join;
mod log;
mod log_check;
mod maintenance;
mod metrics;
mod node;
pub(crate) mod offline;
mod peers;
mod probe;
mod quorum_lag;
mod reachability;
mod replicated;
mod roster;
mod scaling;
mod service;
mod slots;
mod snapshot;
mod startup;
mod state_writer;
mod stop;
mod synced;
mod transfer;
mod trim;
mod types;

#[cfg(test)]
mod suite;

pub use changes::{Change, ChangeError};
pub use config::{ConnectError, Connector, NodeAddress, NodeConfig, OnDamage, Timing, connector};
pub use disk_speed::DiskMetrics;
pub use error::{ProposeError, ReadError, StartError};
pub use log_check::LogDamage;
pub use metrics::{MemberMetrics, NodeMetrics, NodeRole};
pub use node::RaftNode;
pub use replicated::{AppliedEntry, Replicated, SideRecord};
pub use service::{MAX_MESSAGE_BYTES, RaftService};
