//! The storage contract: what the rest of the store may rely on from consensus and disk.
//!
//! `disk`: one node's folder through restarts, crashes, damage, a full disk. `cluster`: three nodes over loopback.
//! `members`: who votes. `interrupted`, `joining`: changes of the members that administrators ask for.

mod changing;
mod cluster;
mod counter;
mod disk;
mod interrupted;
mod joining;
mod members;
mod support;
mod ways;
