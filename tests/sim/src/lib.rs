//! Runs the frontend's and the store's pure cores without processes, sockets or disks.
//!
//! - [`sim`]: a whole cluster under faults drawn from a seed, checked against what Replies promised.
//! - [`pair`]: a store node and frontends under one clock, for scenarios that are written step by step.
//! - [`model`]: the safety rules in a small model, explored exhaustively.
//! - [`witness`]: two machines that take over by themselves, under faults drawn from a seed.

#![deny(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::disallowed_types
)]

pub mod disk;
pub mod model;
pub mod pair;
pub mod sim;
pub mod witness;
