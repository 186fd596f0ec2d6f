//! The Raft-replicated lease store of Leasehold.
//!
//! From the inside out:
//! - [`leasehold_store_core`]: the state machine and the sessions, without I/O;
//! - [`rocks`]: the disk of a node; [`raft`]: consensus, openraft behind a thin adapter;
//! - [`history`]: who had which address, on a node's disk;
//! - [`service`]: the shells: gRPC, clocks, randomness, tasks; [`service::StoreProcess`] puts a whole node together.
//!
//! Only `raft` knows openraft, only `rocks` RocksDB, only `service` reads a clock. The crate knows nothing of DHCPv6
//! packets, and never imports the frontend.

pub mod history;
pub mod raft;
pub mod rocks;
pub mod service;
