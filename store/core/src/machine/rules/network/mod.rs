//! The network configuration and live changes to pools.
//!
//! - `acceptance`: parses a configuration, before it is proposed and before it is applied.
//! - `install`, `versions`: activate a configuration and keep earlier ones.
//! - `reshape`, `cleanup`: grow, truncate and retire pools, then release what they lost.
//! - `successors`: migrates leases to the pools that now cover them.
//! - `margins`: the safety margin that applies during a change.
//! - `rebalance`: expands `[auto]` relationships.
//! - `consequences`: previews a change's effect on clients.

pub(crate) mod acceptance;
pub(crate) mod cleanup;
pub(crate) mod consequences;
pub(crate) mod install;
pub(crate) mod margins;
pub(crate) mod plan;
pub(crate) mod rebalance;
pub(crate) mod reshape;
pub(crate) mod successors;
pub(crate) mod versions;
