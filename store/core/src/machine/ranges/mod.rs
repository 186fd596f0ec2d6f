//! Range ownership (R1).
//!
//! [`RangeTable`] holds the records and indexes. `grants` decides how many ranges a session gets, `selection` which
//! ones, and `ahead` which ones after a restore. `ownership` grants, reclaims, closes and reopens them.

mod ahead;
mod closed;
mod grants;
mod ownership;
mod selection;
mod table;

pub(super) use ahead::AHEAD_BY;
pub(super) use closed::slots_within;
pub(super) use table::{RangeState, RangeTable, RangeUse};
