//! Consensus: openraft behind a thin adapter.
//!
//! Owns: everything that names openraft. The rest of the crate sees [`RaftNode`], [`Replicated`] and plain types. Does
//! not know: what an entry's payload or a row means. Inputs: payloads to agree on; calls of other nodes. Outputs: the
//! same payloads, in the same order, applied once on every node; outcomes for the proposers. Invariants: an entry is on
//! this node's disk before the node acknowledges it. The log is purged only as far as the state copy is on disk for
//! good. A node whose log is damaged does not vote. Why openraft, and which version: ARCHITECTURE.md#openraft.

mod appends;
mod apply;
mod calls;
mod changes;
mod channels;
mod clock;
mod codec;
mod config;
mod copier;
mod disk_speed;
mod error;
mod fetches;
mod flusher;
mod formation;
mod join;
mod late;
mod log;
mod log_check;
mod metrics;
mod node;
pub(crate) mod offline;
mod opening;
mod peers;
mod probe;
mod reach;
mod replicated;
mod roster;
mod service;
mod slots;
mod snapshot;
mod stop;
mod stretch;
mod synced;
mod transfer;
mod trim;
mod types;
mod upkeep;

#[cfg(test)]
mod suite;

pub use changes::{Change, Unfinished};
pub use config::{ConnectError, Connector, NodeAddress, NodeConfig, OnDamage, Timing, connector};
pub use disk_speed::DiskFigures;
pub use error::{ProposeError, ReadError, StartError};
pub use log_check::LogDamage;
pub use metrics::{MemberMetrics, NodeMetrics, NodeRole};
pub use node::RaftNode;
pub use replicated::{AppliedEntry, Replicated, SideRecord};
pub use service::{MAX_MESSAGE_BYTES, RaftService};
