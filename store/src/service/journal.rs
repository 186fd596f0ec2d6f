//! The way of an event: into the log of this process at once, and with the next entry into the machine's journal.
//!
//! Events that a leader cannot commit appear only in its own log. This includes events during an upgrade from 0.1,
//! if the leader changes before all nodes are upgraded.

use super::clock;
use super::replica::Replica;
use leasehold_proto::event::event_label;
use leasehold_proto::v1;
use leasehold_store_core::hub::JournalEvent;
use leasehold_store_core::machine::{Command, EVENTS_MAX, FORMAT_VERSION};

impl Replica {
    /// Notes an operator's act, or another event.
    pub(super) fn note_event(&mut self, subject: &str, what: &str, reason: &str, is_alarm: bool) {
        self.note(JournalEvent::new(self.time(), subject, what, reason, is_alarm));
    }

    pub(super) fn note(&mut self, JournalEvent { at, subject, what, reason, is_alarm }: JournalEvent) {
        let label = event_label(&what);
        if is_alarm {
            // Log reference: A cluster event needs attention. `what` identifies it, for example
            // COMMUNICATIONS-INTERRUPTED, PARTNER-DOWN, LINK-DOWN, a full pool or an operator override. Run
            // `leasehold admin status --check` to see whether the problem persists.
            tracing::warn!(event = "alarm", subject, what, reason, "{subject}: {label}");
        } else {
            tracing::info!(event = "state_changed", subject, what, reason, "{subject}: {label}");
        }
        if self.unnoted.len() == EVENTS_MAX {
            self.unnoted.pop_front();
        }
        let (at_ms, unix_ms) = (at.as_millis(), clock::unix_ms());
        self.unnoted.push_back(v1::EventRow { at_ms, unix_ms, subject, what, reason, alarm: is_alarm });
        self.wake.notify_one();
    }

    /// The command for the events that wait. They wait for as long as the log has a format that knows no events.
    pub(super) fn events_to_propose(&mut self, format: u32) -> Option<Command> {
        let is_due = format == FORMAT_VERSION && !self.unnoted.is_empty();
        is_due.then(|| {
            self.last_event_proposed =
                self.last_event_proposed.max(self.machine.last_event()) + self.unnoted.len() as u64;
            Command::NoteEvents(self.unnoted.drain(..).collect())
        })
    }

    /// Whether events were noted that the journal will have in a moment.
    pub(super) fn has_events_under_way(&self) -> bool {
        self.machine.format() == FORMAT_VERSION
            && (!self.unnoted.is_empty() || self.machine.last_event() < self.last_event_proposed)
    }

    /// The events above a number, oldest first. During an upgrade these are the ones that wait.
    pub(super) fn events(&self, after: u64) -> v1::ListEventsAnswer {
        let waiting = (self.machine.last_event() + 1..).zip(&self.unnoted);
        let waiting =
            waiting.filter(|(number, _)| self.machine.format() != FORMAT_VERSION && *number > after);
        let events = self.machine.events_after(after).chain(waiting).map(event_info);
        v1::ListEventsAnswer { events: events.collect(), cluster_time_ms: self.time().as_millis() }
    }
}

pub(super) fn event_info((number, event): (u64, &v1::EventRow)) -> v1::EventInfo {
    let v1::EventRow { at_ms, unix_ms, subject, what, reason, alarm } = event.clone();
    v1::EventInfo { number, at_ms, subject, what, reason, unix_ms, alarm }
}
