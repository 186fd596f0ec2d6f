//! The lifecycle of pool leases. Every change is stored through `writer`.
//!
//! - `update`, `clamp`, `promise`, `adoption`: updates from sessions, limits on their times, new and extended leases,
//!   and unrecorded ones (R7).
//! - `reclaim`: frees ended leases (R2).
//! - `conflicts`: R8 and R9.
//! - `quarantine`: operator requests.

pub(crate) mod adoption;
mod clamp;
pub(crate) mod conflicts;
pub(crate) mod promise;
pub(crate) mod quarantine;
pub(crate) mod reclaim;
pub(crate) mod update;
pub(crate) mod writer;
