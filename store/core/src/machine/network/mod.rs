//! The network configuration: its numbers, and pools that change while they serve.
//!
//! `numbering` puts a configuration in force. `pool` has the state of a pool generation. `reshaping` grows, cuts and
//! retires pools, and `settling` releases what they lost. `granted_before` remembers which addresses former pools had
//! granted (R7). `heirs` passes leases on to the pools that have their addresses now. `spans` knows which MCLT and
//! autonomy a session may still use, and `allowances` which guard counts. `spreading` makes the `[auto]` relationships
//! concrete. `consequences` tells operators what a change would mean for clients. `versions` keeps what operators
//! applied.

mod allowances;
mod consequences;
mod granted_before;
mod heirs;
mod numbering;
mod pool;
mod reshaping;
mod settling;
mod spans;
mod spreading;
mod versions;

pub(super) use allowances::Allowances;
pub(super) use pool::{PoolState, PoolTable};
pub(super) use settling::Unsettled;
