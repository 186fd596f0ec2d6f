//! Store nodes in one process, with real disks and gRPC on loopback.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod addresses;
mod contract;
mod service;
