//! Searching for clients: the [`Identifiers`] of a record, and the [`Needle`] that is compared with them.
//!
//! Indexes rely on one invariant: if a needle matches exactly, one of its terms equals one of the record's terms,
//! ignoring ASCII case.

mod identifiers;
mod needle;

pub use identifiers::{Field, Identifiers};
pub use needle::{Match, Needle};
