//! The pure core of the lease store. Time and randomness are arguments, so the simulation can run it from a seed.
//!
//! - [`machine`]: the replicated state machine, which turns commands into outcomes, events and rows. Start here.
//! - [`row`]: the representation of its state on disk and in snapshots.
//! - [`manager`]: the leader's session manager, which streams events to frontends and tracks their liveness.
//! - [`lookups`]: when the leader asks an outside system about a client, and what it stores.
//! - [`election`]: which logs a leader may be elected with.
//! - [`evidence`]: which frontends can show that data was lost.
//! - [`recovery`]: what `leasehold recover` restores after data loss.
//! - [`witness`]: which of two nodes may take over by itself.
//! - [`credentials`]: how revocations survive such a loss.

#![deny(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::disallowed_types
)]

pub mod credentials;
pub mod election;
pub mod evidence;
pub mod lookups;
pub mod machine;
pub mod manager;
pub mod recovery;
pub mod row;
pub mod witness;
