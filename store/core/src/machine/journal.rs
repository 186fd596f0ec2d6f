//! The journal: the latest events that leaders saw and operators caused. The machine numbers and keeps them, and decides
//! nothing by them.
//!
//! Events are replicated because operators need them most just after a leader fails. After a restore, numbering
//! continues from the backup, so a reader that resumes from a later number skips events.

use super::{Machine, Outcome};
use leasehold_proto::v1::EventRow;
use std::ops::Bound;

/// The most events that are kept.
pub const EVENTS_MAX: usize = 10_000;

impl Machine {
    pub(super) fn note_events(&mut self, events: &[EventRow]) -> Outcome {
        for event in events {
            self.journal.insert(self.last_event() + 1, event.clone());
            if self.journal.len() > EVENTS_MAX
                && let Some(oldest) = self.journal.keys().next().copied()
            {
                self.journal.remove(&oldest);
            }
        }
        Outcome::Noted
    }

    /// The number of the latest event; 0 if there is none.
    #[must_use]
    pub fn last_event(&self) -> u64 {
        self.journal.last_key_value().map_or(0, |(number, _)| *number)
    }

    /// The events above a number, oldest first.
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
    use leasehold_proto::words::LogIndex;

    #[test]
    fn the_journal_is_bounded_and_its_numbers_go_on_after_a_restart() {
        let note = |count| {
            CommandBatch::new(ClusterTime::ZERO, vec![Command::NoteEvents(vec![EventRow::default(); count])])
        };
        let mut machine = Machine::default();
        machine.apply(LogIndex(1), &note(EVENTS_MAX + 10));
        let mut machine = Machine::from_rows(&mut machine.rows()).unwrap();
        machine.apply(LogIndex(2), &CommandBatch::decode(&note(1).encode()).unwrap());
        let numbers: Vec<u64> = machine.events_after(0).map(|(number, _)| number).collect();
        assert_eq!(numbers, (12..=10_011).collect::<Vec<_>>());
        assert_eq!(machine.events_after(u64::MAX).count(), 0);
    }
}
