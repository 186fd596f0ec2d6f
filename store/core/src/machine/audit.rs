//! The audit log. Records are numbered and stored, but never affect other state.

use super::{Machine, Outcome};
use leasehold_proto::v1::AuditRecord;
use std::ops::Bound;

const RECORDS_MAX: usize = 100_000;
/// How many recent records are searched for the call that a result belongs to. An unmatched result gets its own
/// record.
const MATCH_WINDOW: usize = 1024;

impl Machine {
    pub(super) fn record_calls(&mut self, records: &[AuditRecord]) -> Outcome {
        for record in records {
            let mut latest = self.audit.iter().rev().take(MATCH_WINDOW);
            let existing = latest.find(|(_, existing)| existing.id == record.id).map(|(number, _)| *number);
            let next = self.audit.last_key_value().map_or(1, |(number, _)| number + 1);
            self.audit.insert(existing.unwrap_or(next), record.clone());
            if self.audit.len() > RECORDS_MAX
                && let Some(oldest) = self.audit.keys().next().copied()
            {
                self.audit.remove(&oldest);
            }
        }
        Outcome::Recorded
    }

    /// The audit records after `number`, oldest first.
    pub fn audit_after(&self, number: u64) -> impl Iterator<Item = (u64, &AuditRecord)> {
        self.audit.range((Bound::Excluded(number), Bound::Unbounded)).map(|(number, call)| (*number, call))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{Command, CommandBatch};
    use leasehold_proto::time::ClusterTime;
    use leasehold_proto::types::LogIndex;

    #[test]
    fn result_updates_its_call_after_restart_and_oldest_record_is_dropped() {
        let record = |id, result: &str| AuditRecord { id, result: result.into(), ..Default::default() };
        let batch = |records| CommandBatch::new(ClusterTime::ZERO, vec![Command::RecordCalls(records)]);
        let mut machine = Machine::default();
        let last = RECORDS_MAX as u64;
        (1..last).for_each(|number| machine.audit.load(number, record(number, "done")));
        machine.apply(LogIndex(1), &batch(vec![record(last, "")]));
        let mut machine = Machine::from_rows(&mut machine.rows()).unwrap();
        let more = batch(vec![record(0, ""), record(last, "refused")]);
        machine.apply(LogIndex(2), &CommandBatch::decode(&more.encode()).unwrap());
        let latest: Vec<_> =
            machine.audit_after(last - 1).map(|(n, call)| (n, call.result.as_str())).collect();
        assert_eq!(latest, [(last, "refused"), (last + 1, "")]);
        assert_eq!(machine.audit_after(0).next().unwrap().0, 2);
    }
}
