//! Sessions, each the store's record of one run of a frontend. [`SessionTable`] holds the records.
//!
//! - `batches`: opens sessions (R6) and applies their batches in order.
//! - `lifecycle`: deadlines, extension and full expiry (R4).
//! - `termination`, `eviction`: end autonomy early and evict superseded sessions.
//! - `membership`: configured and former frontends.
//! - `draining`: takes a frontend out of service.

mod batches;
mod draining;
mod eviction;
mod lifecycle;
mod membership;
mod table;
mod termination;

pub(super) use membership::Members;
pub(super) use table::{Session, SessionTable};
