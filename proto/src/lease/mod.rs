//! The lease record and its updates: the fields of FO-801 and LQ-07, the states of FO-802.
//!
//! A lease is one address or prefix in a binding, with its lifetimes and state. Every update is about one lease.

pub mod direct;
mod extra;
mod numbers;
mod record;
mod stored_extra;
pub(crate) mod wire;

pub use direct::TYPICAL_LEASE_LEN;
pub use extra::{LeaseExtra, RelayData};
pub use numbers::LeaseHeader;
pub use record::{Confirmation, Lease, LeaseState, LeaseUpdate, UpdateKind};
pub use stored_extra::{ExtraPacker, StoredExtra};
