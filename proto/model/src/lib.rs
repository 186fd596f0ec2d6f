//! What the store and the frontends must agree on beyond single leases, without I/O.
//!
//! Start with [`network`], the validated configuration. It consists of [`pool`]s, [`host`]s, [`options`] and class
//! [`expression`]s. [`session`] is the protocol that carries it and the leases between a frontend and the store.

#![deny(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::disallowed_types
)]

pub mod expression;
pub mod host;
pub mod identity;
pub mod line;
pub mod lookup;
pub mod network;
pub mod options;
pub mod pool;
pub mod range_block;
pub mod range_map;
pub mod relay_path;
pub mod search;
pub mod session;
pub mod unserved;
