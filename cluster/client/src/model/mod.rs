//! The resources whose JSON is more than a Protobuf message's fields. Field names are stable.
//!
//! A lease is in `leasehold_store_formats::lease`, because hooks send it too, and a finding is in `health`. The other
//! resources are messages in their [`json`](crate::json) form.

mod frontend;
mod host;
mod link;
mod pool;
mod status;

pub use frontend::{Frontend, FrontendState};
pub use host::{HostReservation, HostState, LookupClient};
pub use link::{Link, LinkState};
pub use pool::{Pool, count, in_use, merge_pools, pool_named};
pub use status::Status;
