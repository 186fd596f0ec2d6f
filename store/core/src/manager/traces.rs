//! Client traces of the current term, at most [`TRACES_MAX`]. Traces bypass batch ordering and the log.
//!
//! Sessions receive the trace list when they connect and whenever it changes. Reported events are restricted to
//! active traces and labelled with the connection's frontend. Collect them with
//! [`SessionManager::drain_trace_output`] after each call.

use super::{ConnectionId, ManagerOutput, SessionManager};
use leasehold_proto::session::FromStore;
use leasehold_proto::trace::{TRACES_MAX, TraceFilter, TraceReport, TracedClient};
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum events forwarded per report: twice a frontend's buffer size.
const REPORT_EVENTS_MAX: usize = 256;

/// Identifies a trace within this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TraceId(pub u64);

/// Why a trace cannot be started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TraceRefusal {
    /// Frontends connect only to the leader.
    #[error("this store node is not the leader")]
    NotLeading,
    #[error("{TRACES_MAX} traces are already running: stop one, or wait for one to finish")]
    TooMany,
}

/// What a frontend reported for a trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TraceOutput {
    /// The frontend has activated the trace.
    Listening(TraceId, FrontendId),
    /// The frontend handled a message from a traced client. The event's `traces` lists the matching traces.
    Event(Box<v1::TraceEvent>),
    /// The frontend dropped this many events because its buffer was full.
    Dropped(TraceId, FrontendId, u64),
}

#[derive(Debug, Default)]
pub(super) struct Traces {
    active: BTreeMap<TraceId, ActiveTrace>,
    last: u64,
    out: Vec<TraceOutput>,
}

#[derive(Debug)]
struct ActiveTrace {
    client: TracedClient,
    /// The frontends that have activated this trace.
    listening: BTreeSet<FrontendId>,
}

impl Traces {
    pub(super) fn clear(&mut self) {
        self.active.clear();
        self.out.clear();
    }

    /// Handles a frontend's disconnect. Its next connection receives the trace list again.
    pub(super) fn remove_listener(&mut self, frontend: &FrontendId) {
        for active in self.active.values_mut() {
            active.listening.remove(frontend);
        }
    }

    fn ids(&self) -> Vec<TraceId> {
        self.active.keys().copied().collect()
    }

    fn filters(&self) -> Vec<TraceFilter> {
        let filter =
            |(id, active): (&TraceId, &ActiveTrace)| TraceFilter { id: id.0, client: active.client.clone() };
        self.active.iter().map(filter).collect()
    }
}

impl SessionManager {
    /// Starts tracing a client.
    ///
    /// # Errors
    /// Fails if this node is not the leader or too many traces are running.
    pub fn start_trace(&mut self, client: TracedClient) -> Result<TraceId, TraceRefusal> {
        if !self.leading {
            return Err(TraceRefusal::NotLeading);
        }
        if self.traces.active.len() >= TRACES_MAX {
            return Err(TraceRefusal::TooMany);
        }
        self.traces.last += 1;
        let id = TraceId(self.traces.last);
        self.traces.active.insert(id, ActiveTrace { client, listening: BTreeSet::new() });
        self.broadcast_traces();
        Ok(id)
    }

    /// Ends a trace. Does nothing if it has ended already.
    pub fn end_trace(&mut self, id: TraceId) {
        if self.traces.active.remove(&id).is_some() {
            self.broadcast_traces();
        }
    }

    /// The currently connected frontends.
    #[must_use]
    pub fn connected(&self) -> BTreeSet<FrontendId> {
        self.by_epoch.values().filter_map(|id| self.connections.get(id)).map(|c| c.frontend.clone()).collect()
    }

    /// Moves the frontends' reports into `out`.
    pub fn drain_trace_output(&mut self, out: &mut Vec<TraceOutput>) {
        out.append(&mut self.traces.out);
    }

    /// Sends the trace list to every session whose copy is stale.
    fn broadcast_traces(&mut self) {
        let ids: Vec<ConnectionId> = self.by_epoch.values().copied().collect();
        for id in ids {
            self.send_traces(id);
        }
    }

    /// Sends the trace list to one session if its copy is stale.
    pub(super) fn send_traces(&mut self, id: ConnectionId) {
        let active = self.traces.ids();
        let stream = self.connections.get_mut(&id).and_then(|c| c.stream.as_mut());
        let Some(stream) = stream.filter(|s| s.sent_traces != active) else { return };
        stream.sent_traces = active;
        self.out.push(ManagerOutput::Send(id, FromStore::Traces(self.traces.filters())));
    }

    pub(super) fn handle_trace_report(&mut self, frontend: &FrontendId, report: TraceReport) {
        let Traces { active, out, .. } = &mut self.traces;
        let mut following = Vec::new();
        for id in report.in_force.into_iter().take(TRACES_MAX).map(TraceId) {
            let Some(trace) = active.get_mut(&id) else { continue };
            following.push(id);
            if trace.listening.insert(frontend.clone()) {
                out.push(TraceOutput::Listening(id, frontend.clone()));
            }
        }
        let excess = report.events.len().saturating_sub(REPORT_EVENTS_MAX) as u64;
        for mut event in report.events.into_iter().take(REPORT_EVENTS_MAX) {
            let ids: BTreeSet<u64> = event.traces.drain(..).collect();
            event.traces.extend(ids.into_iter().filter(|id| active.contains_key(&TraceId(*id))));
            if !event.traces.is_empty() {
                frontend.as_str().clone_into(&mut event.frontend);
                out.push(TraceOutput::Event(Box::new(event)));
            }
        }
        let dropped = report.dropped.saturating_add(excess);
        if dropped > 0 {
            out.extend(following.into_iter().map(|id| TraceOutput::Dropped(id, frontend.clone(), dropped)));
        }
    }
}
