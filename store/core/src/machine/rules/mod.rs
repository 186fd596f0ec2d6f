//! The decisions of the state machine. A rule's signature shows which tables it can read and change.
//!
//! Most rules take their tables as arguments. Those that need many share a struct of references, such as
//! `LeaseWriter`, which borrows mutably only the tables that these rules change.
//!
//! `membership` and `deadlines` only read, and the others build on them: `ranges`, then `leases`, then `sessions`
//! and `network`, then `recovery`.

pub(crate) mod changes;
pub(crate) mod deadlines;
pub(crate) mod held;
pub(crate) mod hosts;
pub(crate) mod import;
pub(crate) mod leases;
pub(crate) mod membership;
mod name_claims;
pub(crate) mod names;
pub(crate) mod network;
pub(crate) mod ranges;
pub(crate) mod reconfigure;
pub(crate) mod recovery;
pub(crate) mod registrations;
pub(crate) mod report_time;
pub(crate) mod sessions;
pub(crate) mod time_shift;
