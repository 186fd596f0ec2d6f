//! The event log of recent leader and operator events, the audit log, and samples for charts. None affects other state.
//!
//! Events are replicated because operators need them most just after a leader fails.
//!
//! A cluster that replaces another cannot know the last numbers that readers have seen. It continues from the Unix
//! time in milliseconds, which is above all of them.

use super::records::Records;
use crate::machine::outcome::Outcome;
use leasehold_proto::v1::{AuditRecord, EventRow, SampleRow};

/// The latest events, by number.
pub(crate) type EventLog = Records<u64, EventRow>;

/// The latest audit records, by number.
pub(crate) type AuditLog = Records<u64, AuditRecord>;

/// Maximum number of events retained.
pub const EVENTS_MAX: usize = 10_000;

impl EventLog {
    pub(crate) fn record(&mut self, events: &[EventRow], number_min: Option<u64>) -> Outcome {
        for event in events {
            let number = (self.last_number() + 1).max(number_min.unwrap_or(0));
            self.insert(number, event.clone());
            drop_oldest_above(self, EVENTS_MAX);
        }
        Outcome::Recorded
    }

    pub(crate) fn last_number(&self) -> u64 {
        self.last_key_value().map_or(0, |(number, _)| *number)
    }
}

/// The latest samples, by number.
pub(crate) type Samples = Records<u64, SampleRow>;

/// A day, at one sample every five minutes.
pub(crate) const SAMPLES_MAX: usize = 288;

impl Samples {
    pub(crate) fn record(&mut self, sample: &SampleRow) -> Outcome {
        let number = self.last_key_value().map_or(1, |(number, _)| number + 1);
        self.insert(number, sample.clone());
        drop_oldest_above(self, SAMPLES_MAX);
        Outcome::Recorded
    }
}

/// Maximum number of audit records of queries, and of the others.
pub(crate) const RECORDS_MAX: usize = 100_000;

/// Maximum total size of the records' previous hosts: about two million with a name, an identifier and an address.
pub(crate) const PREVIOUS_HOSTS_BYTES_MAX: usize = 128 << 20;

/// How many recent records are searched for the call that a result belongs to. An unmatched result gets its own
/// record.
const MATCH_WINDOW: usize = 1024;

impl AuditLog {
    pub(crate) fn record(&mut self, records: &[AuditRecord], number_min: Option<u64>) -> Outcome {
        for record in records {
            let mut latest = self.iter().rev().take(MATCH_WINDOW);
            let existing = latest
                .find(|(_, existing)| existing.id == record.id)
                .map(|(number, _)| *number);
            let next = self
                .last_key_value()
                .map_or(1, |(number, _)| number + 1)
                .max(number_min.unwrap_or(0));

            self.insert(existing.unwrap_or(next), record.clone());
        }

        if self.len() > RECORDS_MAX {
            self.drop_oldest();
        }
        if records.iter().any(|new| !new.previous_hosts.is_empty()) {
            self.drop_oldest_hosts();
        }
        Outcome::Recorded
    }

    /// Limits queries and other records separately, so that a viewer cannot push a change out of the log.
    fn drop_oldest(&mut self) {
        let mut counts = [0; 2];
        let mut excess = Vec::new();
        for (number, record) in self.iter().rev() {
            let count = &mut counts[usize::from(record.is_query)];
            *count += 1;
            if *count > RECORDS_MAX {
                excess.push(*number);
            }
        }

        for number in excess {
            self.remove(&number);
        }
    }

    /// Drops the previous hosts that exceed the limit. Their records stay.
    fn drop_oldest_hosts(&mut self) {
        let mut bytes = 0;
        let mut excess = Vec::new();
        for (number, record) in self.iter().rev() {
            bytes += record.previous_hosts.len();
            if bytes > PREVIOUS_HOSTS_BYTES_MAX && !record.previous_hosts.is_empty() {
                excess.push(*number);
            }
        }

        for number in excess {
            if let Some(record) = self.get_mut(&number) {
                // Clearing the buffer would not free it.
                record.previous_hosts = Vec::new().into();
            }
        }
    }
}

/// Removes the oldest record if there are more than `limit`.
fn drop_oldest_above<V>(records: &mut Records<u64, V>, limit: usize) {
    if records.len() > limit
        && let Some(oldest) = records.keys().next().copied()
    {
        records.remove(&oldest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_push_no_change_out_of_the_audit_log() {
        let mut log = AuditLog::default();
        log.record(&[AuditRecord::default()], None);

        let query = |id| AuditRecord {
            id,
            is_query: true,
            ..AuditRecord::default()
        };
        for number in 2..=RECORDS_MAX as u64 + 1 {
            log.insert(number, query(number));
        }
        log.record(&[query(1)], None);

        assert_eq!(log.len(), RECORDS_MAX + 1);
        assert_eq!(Vec::from_iter(log.keys().take(2)), [&1, &3]);
    }
}
