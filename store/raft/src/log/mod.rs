//! The Raft log: openraft's log storage (`store`), the thread that syncs it, and its verification at startup.

pub(crate) mod check;
pub(crate) mod disk_speed;
mod flusher;
pub(crate) mod store;
pub(crate) mod synced;
