//! The store client. [`StoreArguments`] selects a cluster, and [`StoreAccess`] calls it with failover between nodes.

mod access;
mod arguments;
mod contexts;
mod election;
mod error;
mod first_start;
mod pages;
mod renewal;
mod retry;
mod watcher;

pub use access::{CALL_TIMEOUT, StoreAccess};
pub use arguments::{ProfileSource, StoreArguments};
pub(crate) use contexts::CONTEXT_ENV;
pub use contexts::Contexts;
pub use error::{AdminError, FailedAttempt};
pub use first_start::FirstStart;
pub use leasehold_proto_grpc::forward::StoreChannel;
pub use pages::Pages;
pub use renewal::{keep_profile_renewed, keep_renewed};
pub(crate) use retry::{Poller, retry_during_election};
pub use watcher::{Chunk, Watcher};
