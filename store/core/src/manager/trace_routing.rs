//! Starts and ends client traces on the frontends.
//!
//! Sessions receive the trace list when they connect and whenever it changes. Reported events are restricted to
//! active traces and labelled with the connection's frontend. Collect them with
//! [`SessionManager::drain_trace_output`] after each call.

use super::connection::ConnectionId;
use super::state::{ManagerOutput, SessionManager};
use super::traces::{TraceId, TraceOutput, TraceRefusal};
use leasehold_model::session::FromStore;
use leasehold_proto::trace::TracedClient;

impl SessionManager {
    /// Starts tracing a client.
    ///
    /// # Errors
    /// Fails if this node is not the leader or too many traces are running.
    pub fn start_trace(&mut self, client: TracedClient) -> Result<TraceId, TraceRefusal> {
        if !self.leading {
            return Err(TraceRefusal::NotLeading);
        }
        let id = self.traces.start(client)?;
        self.broadcast_traces();
        Ok(id)
    }

    /// Ends a trace. Does nothing if it has ended already.
    pub fn end_trace(&mut self, id: TraceId) {
        if self.traces.end(id) {
            self.broadcast_traces();
        }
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
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let Some(stream) = connection
            .stream
            .as_mut()
            .filter(|s| s.sent_traces != active)
        else {
            return;
        };
        stream.sent_traces = active;

        let filters = self.traces.filters();
        self.out
            .push(ManagerOutput::Send(id, FromStore::Traces(filters)));
    }
}
