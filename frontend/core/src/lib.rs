//! The DHCPv6 server logic (RFC 9915), without I/O. Time, randomness and packets are arguments, so the simulation can
//! run it from a seed.
//!
//! Start with [`engine::Engine`], which turns datagrams and messages from the store into replies and lease updates.
//! [`codec`] parses and encodes DHCPv6. No input may cause a panic or use unbounded memory.

#![deny(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::disallowed_types
)]

pub mod codec;
pub mod engine;
