//! Lease records and their lifecycle. [`LeaseTable`] holds the records and indexes.
//!
//! - `update`, `clamp`, `adoption`: updates from sessions, limits on their times, and unrecorded leases (R7).
//! - `expiry`, `reclaim`, `retention`: ending leases, freeing them (R2), and dropping old free records.
//! - `conflicts`: R8 and R9.
//! - `handed_over`, `imported`: leases from a lost cluster or another server.
//! - `quarantine`: operator requests.

mod adoption;
mod clamp;
mod conflicts;
mod expiry;
mod handed_over;
mod imported;
mod quarantine;
mod reclaim;
mod retention;
mod table;
mod update;

pub use adoption::Promiser;
pub use conflicts::{Conflict, ConflictKind};
pub use quarantine::{QuarantineAction, QuarantineRequest};
pub(super) use table::{LeaseChange, LeaseTable};
