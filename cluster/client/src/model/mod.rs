//! The resources as the HTTP API and the commands' JSON show them, one type each. Field names are stable.
//!
//! A lease is in `leasehold_store_formats::lease`, because hooks send it too, and a finding is in `health`. Outputs
//! add the fields that earlier releases had. Where one of those has the name of a field here but another value, the
//! resource is nested under `resource`.

mod frontend;
mod host;
mod link;
mod node;
mod pool;

pub use frontend::{Frontend, FrontendState};
pub use host::{HostReservation, HostState, LookupClient};
pub use link::{Link, LinkState};
pub use node::Node;
pub use pool::{Pool, count, in_use, merge_pools, pool_named};
