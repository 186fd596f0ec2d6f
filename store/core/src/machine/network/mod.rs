//! The network configuration and live changes to pools.
//!
//! - `apply`, `versions`: activate a configuration and keep earlier ones.
//! - `pool`: the state of a pool generation.
//! - `reshape`, `cleanup`: grow, truncate and retire pools, then release what they lost.
//! - `successors`: migrates leases to the pools that now cover them.
//! - `granted_before`: addresses granted by former pools (R7).
//! - `limits`, `margins`: the MCLT, autonomy and safety margin that apply during a change.
//! - `rebalance`: expands `[auto]` relationships.
//! - `consequences`: previews a change's effect on clients.

mod apply;
mod cleanup;
mod consequences;
mod granted_before;
mod limits;
mod margins;
mod pool;
mod rebalance;
mod reshape;
mod successors;
mod versions;

pub(super) use cleanup::PendingCleanup;
pub(super) use margins::Margins;
pub(super) use pool::{PoolState, PoolTable};
