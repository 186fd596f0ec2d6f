//! Client tracing for `leasehold trace`: one event per message, with the decision and its reason.
//!
//! `exchange` fills in the current event through [`TraceLog::note`] and [`TraceLog::update`], and the shell drains
//! the buffer after each round. Tracing never affects an answer, and costs only a few untaken branches when off.
//! Events beyond [`EVENTS_MAX`] per round or [`EVENTS_PER_SEC`] are only counted. Events never contain secrets
//! (SEC-07).
//!
//! Traces omit messages dropped under overload, Replies discarded after a pause, and the replacement of a held
//! message by a retransmission. Malformed messages match by source address or line only.

mod capture;

use super::counters::Cause;
use super::packet::{Interface, Packet};
use crate::codec::Discard;
use crate::codec::wire::msg;
use leasehold_model::search::Needle;
use leasehold_model::session::ToStore;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::trace::{TRACES_MAX, TraceFilter, TraceReport, TracedClient};
use leasehold_proto::v1;
use std::collections::VecDeque;
use std::time::Duration;

/// Maximum buffered events. The shell drains them every round, which takes a millisecond or two.
const EVENTS_MAX: usize = 128;
/// Rate limit. A normal client sends a few messages per minute, and 100 are enough to diagnose a flood.
const EVENTS_PER_SEC: u32 = 100;
/// Maximum notes per event.
const NOTES_MAX: usize = 32;
/// Maximum held messages remembered, so that later events can refer to their first event.
const WAITING_MAX: usize = 32;

/// Links a later event to the message that it belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::engine) struct TraceMark {
    number: u64,
    traces: Vec<u64>,
    duid: Vec<u8>,
    transaction_id: Vec<u8>,
}

/// Identifies a held message or pending reply by type, transaction ID and sender.
#[derive(Debug, PartialEq, Eq)]
struct WaitingMessage {
    message: String,
    transaction_id: Vec<u8>,
    source: Vec<u8>,
    duid: Vec<u8>,
}

impl WaitingMessage {
    fn of(event: &v1::TraceEvent) -> Self {
        Self {
            message: event.message.clone(),
            transaction_id: event.transaction_id.clone(),
            source: event.source.clone(),
            duid: event.duid.clone(),
        }
    }
}

/// The traces of one frontend.
#[derive(Debug, Default)]
pub(in crate::engine) struct TraceLog {
    filters: Vec<TraceFilter>,
    /// The parsed text of each filter that selects a line, with its trace ID.
    lines: Vec<(u64, Needle)>,
    /// Whether the filters have changed since the last report.
    filters_changed: bool,
    /// The event of the message that is being handled, if its client is traced.
    current: Option<Box<v1::TraceEvent>>,
    events: Vec<v1::TraceEvent>,
    dropped: u64,
    /// The last event number used.
    number: u64,
    waiting: VecDeque<(WaitingMessage, u64)>,
    /// The start of the current one-second window of the rate limit.
    window_start: LocalTime,
    events_in_window: u32,
}

impl TraceLog {
    /// Replaces the list of traced clients. Those beyond [`TRACES_MAX`] are dropped.
    pub(in crate::engine) fn set(&mut self, mut filters: Vec<TraceFilter>) {
        filters.truncate(TRACES_MAX);

        self.lines.clear();
        for filter in &filters {
            if let TracedClient::Line(text) = &filter.client {
                self.lines.push((filter.id, Needle::new(text)));
            }
        }

        self.filters = filters;
        self.filters_changed = true;
        self.events_in_window = 0;
        if self.filters.is_empty() {
            self.clear();
        }
    }

    /// Ends all traces, for example when the connection that requested them closes.
    pub(in crate::engine) fn clear(&mut self) {
        *self = Self {
            number: self.number,
            ..Self::default()
        };
    }

    /// Whether any client is traced.
    #[inline]
    pub(in crate::engine) fn is_enabled(&self) -> bool {
        !self.filters.is_empty()
    }

    /// Starts an event for a message, if its client is traced.
    pub(in crate::engine) fn begin(&mut self, message: TracedMessage<'_, '_>) {
        self.current = None;
        let Some(mut event) = capture::event(&self.filters, &self.lines, message.packet) else {
            return;
        };
        let Some(number) = self.next_number(message.now) else {
            return;
        };

        let interface = message
            .interfaces
            .iter()
            .find(|i| i.index == message.packet.interface_index);
        event.number = number;
        event.interface = interface.map(|i| i.name.clone()).unwrap_or_default();
        event.cluster_ms_at_most = message.cluster_at_most.map_or(0, ClusterTime::as_millis);
        event.occasion = message.trigger.to_owned();

        // A message that is resumed refers to the event in which it was held.
        if message.trigger != ARRIVED {
            let known = WaitingMessage::of(&event);
            let earlier = self
                .waiting
                .iter()
                .rev()
                .find(|(waiting, _)| *waiting == known);
            event.follows = earlier.map_or(0, |(_, number)| *number);
        }

        self.current = Some(Box::new(event));
    }

    /// Allocates an event number, or returns `None` if a limit has been reached.
    fn next_number(&mut self, now: LocalTime) -> Option<u64> {
        if now.saturating_since(self.window_start) >= Duration::from_secs(1) {
            self.window_start = now;
            self.events_in_window = 0;
        }

        if self.events.len() >= EVENTS_MAX || self.events_in_window >= EVENTS_PER_SEC {
            self.dropped += 1;
            return None;
        }

        self.events_in_window += 1;
        self.number += 1;
        Some(self.number)
    }

    /// The event of the message that is being handled; `None` if its client is not traced.
    #[inline]
    pub(in crate::engine) fn event(&mut self) -> Option<&mut v1::TraceEvent> {
        self.current.as_deref_mut()
    }

    /// Calls `f` with the current event, if the client is traced.
    #[inline]
    pub(in crate::engine) fn update(&mut self, f: impl FnOnce(&mut v1::TraceEvent)) {
        if let Some(event) = self.event() {
            f(event);
        }
    }

    /// Adds a note about a rule, class or limit that affected the current message. `text` is called only if the
    /// client is traced.
    #[inline]
    pub(in crate::engine) fn note(&mut self, text: impl FnOnce() -> String) {
        self.update(|event| add_note(event, text()));
    }

    /// Finishes the current event as answered.
    pub(in crate::engine) fn answered(&mut self, message_type: u8, cause: Option<Cause>) {
        let Some(event) = self.event() else { return };
        "answered".clone_into(&mut event.decision);
        answer_name(message_type).clone_into(&mut event.answer);
        if let Some(cause) = cause {
            cause.name().clone_into(&mut event.reason);
            explain_cause(cause).clone_into(&mut event.text);
        }
        self.end();
    }

    /// Finishes the current event as discarded.
    pub(in crate::engine) fn discarded(&mut self, reason: Discard) {
        let Some(event) = self.event() else { return };
        "discarded".clone_into(&mut event.decision);
        reason.name().clone_into(&mut event.reason);
        event.text = reason.to_string();
        event
            .notes
            .extend(explain_discard(reason).map(str::to_owned));
        self.end();
    }

    /// Finishes the current event as a held message or pending reply.
    pub(in crate::engine) fn waiting(&mut self) {
        let Some(event) = self.current.as_deref_mut() else {
            return;
        };

        "kept".clone_into(&mut event.decision);
        if event.reason.is_empty() {
            "partner".clone_into(&mut event.reason);
            "still waiting for the partner to respond".clone_into(&mut event.text);
        }

        if self.waiting.len() >= WAITING_MAX {
            self.waiting.pop_front();
        }
        self.waiting
            .push_back((WaitingMessage::of(event), event.number));
        self.end();
    }

    fn end(&mut self) {
        self.events.extend(self.current.take().map(|event| *event));
    }

    /// A reference to the current event, for use by a later one.
    pub(in crate::engine) fn mark(&self) -> Option<Box<TraceMark>> {
        self.current.as_ref().map(|event| {
            Box::new(TraceMark {
                number: event.number,
                traces: event.traces.clone(),
                duid: event.duid.clone(),
                transaction_id: event.transaction_id.clone(),
            })
        })
    }

    /// Records the outcome of a pending reply. If it was sent, `outcome` has the reason's code and its explanation.
    pub(in crate::engine) fn record_outcome(
        &mut self,
        now: LocalTime,
        mark: Option<&TraceMark>,
        outcome: Result<(&str, &str), Discard>,
    ) {
        if self.filters.is_empty() {
            return;
        }
        let Some(mark) = mark else { return };
        let Some(number) = self.next_number(now) else {
            return;
        };

        let (decision, reason, text) = match outcome {
            Ok((reason, text)) => ("sent", reason, text.to_owned()),
            Err(reason) => ("not-sent", reason.name(), reason.to_string()),
        };
        self.events.push(v1::TraceEvent {
            traces: mark.traces.clone(),
            number,
            follows: mark.number,
            occasion: "held-answer".to_owned(),
            duid: mark.duid.clone(),
            transaction_id: mark.transaction_id.clone(),
            decision: decision.to_owned(),
            reason: reason.to_owned(),
            text,
            notes: outcome
                .err()
                .and_then(explain_discard)
                .map(str::to_owned)
                .into_iter()
                .collect(),
            ..v1::TraceEvent::default()
        });
    }

    /// Moves the buffered events to `out`.
    pub(in crate::engine) fn drain(&mut self, out: &mut Vec<ToStore>) {
        if !self.filters_changed && self.events.is_empty() && self.dropped == 0 {
            return;
        }

        self.filters_changed = false;
        out.push(ToStore::Trace(TraceReport {
            in_force: self.filters.iter().map(|filter| filter.id).collect(),
            dropped: std::mem::take(&mut self.dropped),
            events: std::mem::take(&mut self.events),
        }));
    }
}

/// Adds a note to an event, if there is room.
pub(in crate::engine) fn add_note(event: &mut v1::TraceEvent, text: String) {
    if event.notes.len() < NOTES_MAX {
        event.notes.push(text);
    }
}

/// The trigger of a message that is handled for the first time.
pub(in crate::engine) const ARRIVED: &str = "arrived";

/// A message being handled, with its context.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine) struct TracedMessage<'p, 'b> {
    pub(in crate::engine) now: LocalTime,
    pub(in crate::engine) packet: &'p Packet<'b>,
    pub(in crate::engine) interfaces: &'p [Interface],
    pub(in crate::engine) cluster_at_most: Option<ClusterTime>,
    /// [`ARRIVED`], or the event that caused the message to be re-evaluated.
    pub(in crate::engine) trigger: &'static str,
}

fn answer_name(message_type: u8) -> &'static str {
    if message_type == msg::ADVERTISE {
        "advertise"
    } else {
        "reply"
    }
}

/// Explains the safety rule behind a discard, if any.
fn explain_discard(reason: Discard) -> Option<&'static str> {
    match reason {
        Discard::AutonomyEnded | Discard::SentTooLate => {
            Some("a frontend cannot assign or extend leases after its autonomy expires")
        }
        Discard::RangesDry | Discard::RangePending => {
            Some("a frontend assigns new leases only from its own ranges, which are exhausted")
        }
        Discard::UnrecordedLease | Discard::AdoptionPending => Some(
            "neither the partner nor the store has ruled out that another frontend assigned the lease",
        ),
        Discard::PromiseRefused => {
            Some("a held response is dropped if the store rejects any of its leases")
        }
        _ => None,
    }
}

fn explain_cause(cause: Cause) -> &'static str {
    match cause {
        Cause::Bucket => "the client's hash bucket belongs to this frontend",
        Cause::RangeOwner => "the requested address is in this frontend's range",
        Cause::Any => "any frontend that receives the message responds",
        Cause::Standalone => "the relationship has no partner",
        Cause::PartnerDown => "the partner is down",
        Cause::NewPartner => "the partner has just been replaced",
        Cause::PartnerLinkDown => "the partner is not serving this link",
        Cause::RelayUnseen => "the partner is not receiving messages from this relay",
        Cause::Elapsed => "the client has waited longer than takeover_after",
        Cause::Retransmitted => {
            "the client retransmitted a message that was deferred to the partner"
        }
        Cause::Unhandled => "the message was deferred to the partner, which did not handle it",
    }
}
