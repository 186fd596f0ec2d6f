//! Ranges: who owns which part of a pool (R1).
//!
//! [`RangeTable`] owns the records and what follows from them. `granting` decides how many ranges a session gets,
//! `slices` which ones, and `ahead` which ones after a restore. `ownership` grants and takes back, closes and opens
//! again.

mod ahead;
mod closed;
mod granting;
mod ownership;
mod slices;
mod table;

pub(super) use ahead::AHEAD_BY;
pub(super) use closed::slots_within;
pub(super) use table::{RangeState, RangeTable, RangeUse};
