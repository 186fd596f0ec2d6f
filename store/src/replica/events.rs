//! Cluster events, which are logged immediately and added to the machine's event log with the next entry.
//!
//! Events that a leader cannot commit appear only in its own log.

use leasehold_proto::event::event_label;
use leasehold_proto::v1;
use leasehold_store_core::machine::{Command, DataLoss, EVENTS_MAX};
use leasehold_store_core::manager::ClusterEvent;

use super::Replica;
use crate::clock;

impl Replica {
    /// Records an operator action or other event.
    pub(crate) fn record_event(&mut self, subject: &str, what: &str, reason: &str, is_alarm: bool) {
        self.push_event(ClusterEvent::new(
            self.time(),
            subject,
            what,
            reason,
            is_alarm,
        ));
    }

    /// Raises an alarm for each record of data loss after the first `known`.
    pub(super) fn report_data_loss(&mut self, known: usize) {
        let new: Vec<_> = self
            .machine
            .data_loss()
            .iter()
            .skip(known)
            .cloned()
            .collect();
        for DataLoss {
            frontend,
            session,
            is_rollback,
        } in new
        {
            let reason = if is_rollback {
                "the store was rolled back".to_owned()
            } else {
                // Log reference: A frontend has served another cluster, so the store has lost its data or was replaced.
                // Leave the frontends running and run `leasehold recover`; see docs/guides/recovery.md.
                tracing::warn!(
                    event = "blank_cluster",
                    %frontend,
                    "a frontend has served another cluster, so its pools are closed: leave the frontends \
                     running and run `leasehold recover`"
                );
                format!("session {} belongs to another cluster", session.epoch)
            };
            self.record_event(
                frontend.as_str(),
                "data loss",
                &format!("{reason}; run `leasehold recover`"),
                true,
            );
        }
    }

    pub(crate) fn push_event(
        &mut self,
        ClusterEvent {
            at,
            subject,
            what,
            reason,
            is_alarm,
        }: ClusterEvent,
    ) {
        let label = event_label(&what);
        if is_alarm {
            // Log reference: A cluster event needs attention. `what` identifies it, for example
            // COMMUNICATIONS-INTERRUPTED, PARTNER-DOWN, LINK-DOWN, a full pool or an operator override. Run
            // `leasehold status --check` to see whether the problem persists.
            tracing::warn!(event = "alarm", subject, what, reason, "{subject}: {label}");
        } else {
            tracing::info!(
                event = "state_changed",
                subject,
                what,
                reason,
                "{subject}: {label}"
            );
        }

        if self.pending_events.len() == EVENTS_MAX {
            self.pending_events.pop_front();
        }

        let at_ms = at.as_millis();
        let unix_ms = clock::unix_ms();
        self.pending_events.push_back(v1::EventRow {
            at_ms,
            unix_ms,
            subject,
            what,
            reason,
            alarm: is_alarm,
        });
        self.wake.notify_one();
    }

    /// Drains the pending events into a command.
    pub(crate) fn events_to_propose(&mut self) -> Option<Command> {
        if self.pending_events.is_empty() {
            return None;
        }

        let last = self.last_event_proposed.max(self.machine.last_event());
        self.last_event_proposed = last + self.pending_events.len() as u64;
        Some(Command::RecordEvents(
            self.pending_events.drain(..).collect(),
        ))
    }

    /// Whether recorded events are about to reach the event log.
    pub(crate) fn has_events_in_flight(&self) -> bool {
        !self.pending_events.is_empty() || self.machine.last_event() < self.last_event_proposed
    }

    /// Lists the events numbered above `after`, oldest first.
    pub(crate) fn events(&self, after: u64) -> v1::ListEventsAnswer {
        let events = self.machine.events_after(after).map(event_info);
        v1::ListEventsAnswer {
            events: events.collect(),
            cluster_time_ms: self.time().as_millis(),
        }
    }
}

pub(crate) fn event_info((number, event): (u64, &v1::EventRow)) -> v1::EventInfo {
    let v1::EventRow {
        at_ms,
        unix_ms,
        subject,
        what,
        reason,
        alarm,
    } = event.clone();
    v1::EventInfo {
        number,
        at_ms,
        subject,
        what,
        reason,
        unix_ms,
        alarm,
    }
}
