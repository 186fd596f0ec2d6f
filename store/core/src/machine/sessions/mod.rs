//! Sessions: one life of a frontend each, as the store knows it.
//!
//! [`SessionTable`] owns the records. `order` opens sessions (R6) and takes their batches in order. `life` has
//! deadlines, extension and death (R4), `ending` ends autonomy early. `belonging` knows which frontends the
//! configuration names, and what one that left may still tell. `draining` takes a frontend out of service.

mod belonging;
mod draining;
mod ending;
mod life;
mod order;
mod shutting_out;
mod table;

pub(super) use belonging::Members;
pub(super) use table::{Session, SessionTable};
