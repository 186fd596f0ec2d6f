//! The frontend's lease state. DHCPv6 messages, interfaces and responder selection belong to its caller, `exchange`.
//!
//! Start reading at `coordinator`. Each layer uses only those below it:
//!
//! 1. `coordinator`: `Leases`, which owns the parts and runs the operations that span several of them.
//! 2. `allocator` (new leases), `fixed` (R10), `claims` (R7), `limits`, `fetch`, `handover` and `journal` (R12); and
//!    for operators, `status`, `usage`, `scan`, `relays` and `shared_lines`.
//! 3. `table`: all changes to lease records.
//! 4. `session`: the connection, lifecycle and time bounds (R4, R6), and the partners' status.
//! 5. Data structures: `records`, `ranges`, `dirty`, `changed` and `own_network`; and the types in `api` and `effects`.
//!
//! For the functions that enforce R1 to R9, see ARCHITECTURE.md#where-the-rules-are-enforced.

mod allocator;
mod api;
mod changed;
mod claims;
mod coordinator;
mod dirty;
mod effects;
mod fetch;
mod fixed;
mod handover;
mod invariants;
mod journal;
mod limits;
mod own_network;
mod previous;
mod ranges;
mod records;
mod relays;
mod scan;
mod session;
mod shared_lines;
mod snapshot;
mod status;
mod table;
mod taken;
mod usage;

#[cfg(test)]
mod tests;

pub use api::{
    Acceptor, ClientLine, FixedRequest, IaRef, KnownLease, LeaseRequest, LeaseTerms,
    LimitCorrection, LineMatch, NoFixed, NoLease, NoRegistration, Notification, Owner,
};
pub(super) use coordinator::Leases;
pub use effects::CommitWait;
pub(super) use effects::ReplyEffects;
pub(crate) use handover::HandoverState;
pub use invariants::{Violation, Violations};
pub use journal::{
    JOURNAL_LEN_MAX, JournalFiles, JournalWrite, POSITION_BLOCK_LEN, WorkingSetWrite,
    decode_network, encode_network,
};
pub(super) use limits::crowded_links;
pub use limits::{ClientAtLimit, CrowdedLink};
pub(super) use records::{path_to_port, write_path};
pub use scan::{LeaseRate, LeaseTotals};
pub(super) use session::CATCH_UP_TIMEOUT;
pub use session::{PAUSE_MAX, ServiceStatus};
pub use status::{LeasesStatus, PoolStatus};
pub use table::{RegistrationLogEntry, RegistrationOutcome};
pub use usage::PoolUsage;
