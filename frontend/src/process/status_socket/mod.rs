//! The local status socket, which works even when the store is unreachable.
//!
//! It is a read-only Unix stream socket with mode 0600. The client sends the line `budget` and receives a
//! [`StatusResponse`] as one line of JSON, after which the connection closes. The data is the packet thread's last
//! published budget, at most one second old.
//!
//! Invariants: at most eight connections are open, each for at most two seconds and with at most 64 request bytes.
//! Others wait in the listen backlog. A non-socket file, or a socket with a listener, is never removed.

mod bind;
mod serve;
mod view;

#[cfg(test)]
mod tests;

pub use bind::StatusSocketError;
pub(super) use bind::{SocketFile, open};
pub(super) use serve::{LatestBudget, serve};
pub use view::{
    BUDGET_REQUEST, BudgetView, KnownLeasesView, PoolView, StatusResponse, StoreView, VERSION,
};
