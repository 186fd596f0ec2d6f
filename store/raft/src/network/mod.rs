//! Connections to other store nodes, and what is known about those nodes. Start with `client`. Incoming RPCs are
//! handled in `crate::service`.

mod appends;
pub(crate) mod channels;
mod client;
mod commits;
pub(crate) mod compression;
mod heartbeats;
pub(crate) mod peers;
pub(crate) mod probe;
pub(crate) mod roster;
pub(crate) mod scaling;
pub(crate) mod slots;
pub(crate) mod transfer;
