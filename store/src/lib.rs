//! The Raft-replicated lease store of Leasehold.
//!
//! - [`leasehold_store_core`]: the state machine and session manager, without I/O.
//! - [`rocks`]: storage; the only module that uses RocksDB.
//! - [`raft`]: consensus; the only module that uses openraft.
//! - [`history`]: each node's lease history.
//! - [`service`]: gRPC, randomness and tasks; the only module that reads a clock. [`service::StoreProcess`] assembles
//!   a node.
//!
//! This crate does not handle DHCPv6 packets and never imports the frontend.

pub mod history;
pub mod raft;
pub mod rocks;
pub mod service;
