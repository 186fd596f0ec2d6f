//! The shells around the pure parts of the store: everything with a clock, randomness, tasks and gRPC.
//!
//! Owns: a whole store node in one process ([`StoreProcess`]): the holder of the machine and the hub, the task that
//! combines commands into log entries while this node leads, the services for frontends and administrators. Does not
//! know: what commands mean (`machine`), what each session is sent (`hub`), how entries are agreed on (`raft`),
//! configuration files (the `leasehold` command maps these to [`StoreConfig`]).
//!
//! Invariants: the one lock, around machine and hub, is never held across an await. Every queue is bounded, and a
//! reader that is too slow for its queue is disconnected. A frontend is told only what is committed.

mod admin;
mod audit;
mod clock;
mod config;
mod dns;
pub mod export;
mod figures;
mod founding;
mod history_upkeep;
mod journal;
mod leader;
mod leases;
mod members;
mod news;
mod node;
mod outbound;
mod relationship_states;
mod replica;
mod session;
#[cfg(test)]
mod tests;
mod traces;
mod under_way;

pub use admin::LEADER_METADATA;
pub use config::{StartError, StoreConfig};
pub use dns::KeysError;
pub use figures::{ClusterFigures, PartnerFigures, StoreFigures, Surroundings};
pub use founding::RestoreFrom;
pub use node::{Running, StopReason, StoreProcess};
