//! Runs the steps of a message in order, and updates the counters and traces.
//!
//! Start with `steps`. `wakeup` resumes held messages and pending replies, and `reconfigure` sends Reconfigures.

mod answer;
mod reconfigure;
mod refusal;
mod select;
mod starting;
mod steps;
mod trace_event;
mod trigger;
mod wakeup;

use super::config::local::LocalNetwork;
use super::state::Exchange;
use crate::engine::counters::Counters;
use crate::engine::leases::Leases;
use crate::engine::packet::ReplySink;
use crate::engine::trace::TraceLog;
use leasehold_proto::time::LocalTime;

/// [`Exchange`] together with the network, leases, counters and sink that one call needs.
pub(crate) struct Handler<'e> {
    pub(crate) now: LocalTime,
    pub(crate) local: &'e LocalNetwork,
    pub(crate) exchange: &'e mut Exchange,
    pub(crate) leases: &'e mut Leases,
    pub(crate) counters: &'e mut Counters,
    /// Collects events for traced clients.
    pub(crate) trace: &'e mut TraceLog,
    pub(crate) replies: &'e mut dyn ReplySink,
}
