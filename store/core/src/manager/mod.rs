//! The leader's session manager. It tracks connections and liveness, sends each session its load and ordered event
//! stream, and buffers recent events so that sessions can resume.
//!
//! It performs no I/O, reads no clock and does not log. The shell authenticates callers, supplies messages, applied
//! entries, proposal outcomes and time, and executes the [`ManagerOutput`]s from [`SessionManager::drain`].
//! Start reading at `dispatch`.
//!
//! Invariants (docs/design/safety.md#message-ordering):
//! - A session receives each relevant entry after `Welcome::index` exactly once, in log order and without gaps.
//! - A record in a load is never older than an entry that was sent before it.
//! - A batch is acknowledged only through the stream, and therefore only once committed.

mod connection;
mod dispatch;
mod eviction;
mod full_pools;
mod handshake;
mod heartbeats;
mod history;
mod hosts;
mod inquiries;
mod links;
mod liveness;
mod opening;
mod referrals;
mod relationships;
mod relays;
mod stamp;
mod state;
mod stream;
mod survivors;
#[cfg(test)]
mod tests;
mod trace_routing;
mod traces;

pub use connection::{ConnectionId, Token};
pub use full_pools::{FullPools, NEARLY_FULL_PERCENT};
pub use links::{LinkDown, LinkDownReason, LinkSettings};
pub use relationships::{
    ClusterEvent, PartnerStatus, RelationshipState, RelationshipStates, StateSince,
};
pub use stamp::{ElectionTimes, LeaderClock};
pub use state::{ManagerOutput, ManagerSettings, SessionManager};
pub use traces::{TraceId, TraceOutput, TraceRefusal};
