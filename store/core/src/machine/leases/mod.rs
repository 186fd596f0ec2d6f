//! Leases: their records, what sessions tell of them, and how they end and become free.
//!
//! [`LeaseTable`] owns the records and what follows from them. `update` takes what sessions tell of leases,
//! `told_times` bounds the times in it, `adoption` judges leases without a record (R7). `expiry` ends leases when their
//! time is over, `freeing` makes ended ones free (R2), `forgetting` drops old free ones. `conflicts` records R8 and R9.
//! `handed_over` takes leases of a lost cluster, and `imported` those of another server. `quarantine` takes
//! operators' orders.

mod adoption;
mod conflicts;
mod expiry;
mod forgetting;
mod freeing;
mod handed_over;
mod imported;
mod quarantine;
mod table;
mod told_times;
mod update;

pub use adoption::Promiser;
pub use conflicts::{Conflict, ConflictKind};
pub use quarantine::{QuarantineAct, QuarantineOrder};
pub(super) use table::{LeaseChange, LeaseTable};
