//! The journal of recent leader and operator events. They are numbered and stored, but never affect other state.
//!
//! Events are replicated because operators need them most just after a leader fails. After a restore, numbering
//! continues from the backup, so a reader that resumes from a later number skips events.

use super::{Machine, Outcome};
use leasehold_proto::v1::EventRow;
use std::ops::Bound;

/// Maximum number of events retained.
pub const EVENTS_MAX: usize = 10_000;

impl Machine {
    pub(super) fn record_events(&mut self, events: &[EventRow]) -> Outcome {
        for event in events {
            self.journal.insert(self.last_event() + 1, event.clone());
            if self.journal.len() > EVENTS_MAX
                && let Some(oldest) = self.journal.keys().next().copied()
            {
                self.journal.remove(&oldest);
            }
        }
        Outcome::Recorded
    }

    /// The number of the latest event; 0 if there is none.
    #[must_use]
    pub fn last_event(&self) -> u64 {
        self.journal.last_key_value().map_or(0, |(number, _)| *number)
    }

    /// The events after `number`, oldest first.
    pub fn events_after(&self, number: u64) -> impl Iterator<Item = (u64, &EventRow)> {
        self.journal
            .range((Bound::Excluded(number), Bound::Unbounded))
            .map(|(number, event)| (*number, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{Command, CommandBatch};
    use leasehold_proto::time::ClusterTime;
    use leasehold_proto::types::LogIndex;

    #[test]
    fn journal_is_bounded_and_numbering_survives_restart() {
        let batch = |count| {
            CommandBatch::new(
                ClusterTime::ZERO,
                vec![Command::RecordEvents(vec![EventRow::default(); count])],
            )
        };
        let mut machine = Machine::default();
        machine.apply(LogIndex(1), &batch(EVENTS_MAX + 10));
        let mut machine = Machine::from_rows(&mut machine.rows()).unwrap();
        machine.apply(LogIndex(2), &CommandBatch::decode(&batch(1).encode()).unwrap());
        let numbers: Vec<u64> = machine.events_after(0).map(|(number, _)| number).collect();
        assert_eq!(numbers, (12..=10_011).collect::<Vec<_>>());
        assert_eq!(machine.events_after(u64::MAX).count(), 0);
    }
}
