//! Client traces of the current term, at most [`TRACES_MAX`]. Traces bypass batch ordering and the log.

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
    pub(super) out: Vec<TraceOutput>,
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

    pub(super) fn ids(&self) -> Vec<TraceId> {
        self.active.keys().copied().collect()
    }

    pub(super) fn filters(&self) -> Vec<TraceFilter> {
        let filter = |(id, active): (&TraceId, &ActiveTrace)| TraceFilter {
            id: id.0,
            client: active.client.clone(),
        };
        self.active.iter().map(filter).collect()
    }

    pub(super) fn start(&mut self, client: TracedClient) -> Result<TraceId, TraceRefusal> {
        if self.active.len() >= TRACES_MAX {
            return Err(TraceRefusal::TooMany);
        }

        self.last += 1;
        let id = TraceId(self.last);
        self.active.insert(
            id,
            ActiveTrace {
                client,
                listening: BTreeSet::new(),
            },
        );
        Ok(id)
    }

    /// Returns whether the trace was active.
    pub(super) fn end(&mut self, id: TraceId) -> bool {
        self.active.remove(&id).is_some()
    }

    pub(super) fn record_report(&mut self, frontend: &FrontendId, report: TraceReport) {
        let Self { active, out, .. } = self;
        let mut following = Vec::new();
        for id in report.in_force.into_iter().take(TRACES_MAX).map(TraceId) {
            let Some(trace) = active.get_mut(&id) else {
                continue;
            };
            following.push(id);
            if trace.listening.insert(frontend.clone()) {
                out.push(TraceOutput::Listening(id, frontend.clone()));
            }
        }

        let excess = report.events.len().saturating_sub(REPORT_EVENTS_MAX) as u64;
        for mut event in report.events.into_iter().take(REPORT_EVENTS_MAX) {
            let ids: BTreeSet<u64> = event.traces.drain(..).collect();
            event.traces.extend(
                ids.into_iter()
                    .filter(|id| active.contains_key(&TraceId(*id))),
            );
            if !event.traces.is_empty() {
                frontend.as_str().clone_into(&mut event.frontend);
                out.push(TraceOutput::Event(Box::new(event)));
            }
        }

        let dropped = report.dropped.saturating_add(excess);
        if dropped > 0 {
            out.extend(
                following
                    .into_iter()
                    .map(|id| TraceOutput::Dropped(id, frontend.clone(), dropped)),
            );
        }
    }
}
