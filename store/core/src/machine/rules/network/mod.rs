//! The network configuration and live changes to pools.
//!
//! - `forms`: a configuration as written, and expanded.
//! - `view`, `plan`, `ids`: work out what a configuration becomes, from a small copy of the state.
//! - `acceptance`, `consequences`: check a plan before it is proposed, and preview its effect on clients.
//! - `install`, `versions`: activate a plan and keep earlier configurations.
//! - `reshape`, `cleanup`: grow, truncate and retire pools, then release what they lost.
//! - `successors`: migrates leases to the pools that now cover them.
//! - `margins`: the safety margin that applies during a change.
//! - `rebalance`: expands `[auto]` relationships.

pub(crate) mod acceptance;
pub(crate) mod cleanup;
pub(crate) mod consequences;
pub(crate) mod forms;
mod ids;
pub(crate) mod install;
pub(crate) mod margins;
pub(crate) mod plan;
pub(crate) mod rebalance;
pub(crate) mod reshape;
pub(crate) mod successors;
pub(crate) mod versions;
pub(crate) mod view;
