//! The storage contract: what the rest of the store may rely on from consensus and disk.
//!
//! `disk`: one node's folder through restarts, crashes, damage, a full disk. `cluster`: three nodes over loopback.
//! `members`: who votes. `interrupted`, `joining`: changes of the members that administrators ask for.

// Optimised, this takes minutes to compile, and runs no faster.
#![cfg(debug_assertions)]
#![expect(clippy::unwrap_used, reason = "a test may panic")]

mod changing;
mod cluster;
mod counter;
mod disk;
mod interrupted;
mod joining;
mod members;
mod support;
mod ways;
