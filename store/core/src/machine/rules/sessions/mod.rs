//! Transitions of sessions, each the store's record of one run of a frontend. Start at `lifecycle`.

mod eviction;
pub(crate) mod former_partners;
pub(crate) mod lifecycle;
pub(crate) mod opening;
pub(crate) mod predecessor;
pub(crate) mod ranges;
pub(crate) mod termination;
