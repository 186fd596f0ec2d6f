//! The audit: who changed what. The machine numbers and keeps the records, and decides nothing by them.

use super::{Machine, Outcome};
use leasehold_proto::v1::AuditRecord;
use std::ops::Bound;

/// The most records that are kept.
const RECORDS_MAX: usize = 100_000;
/// A result finds its call among this many of the latest records. Otherwise it becomes a record of its own.
const LOOKED_THROUGH: usize = 1024;

impl Machine {
    pub(super) fn note_calls(&mut self, records: &[AuditRecord]) -> Outcome {
        for record in records {
            let mut latest = self.audit.iter().rev().take(LOOKED_THROUGH);
            let begun = latest.find(|(_, begun)| begun.id == record.id).map(|(number, _)| *number);
            let next = self.audit.last_key_value().map_or(1, |(number, _)| number + 1);
            self.audit.insert(begun.unwrap_or(next), record.clone());
            if self.audit.len() > RECORDS_MAX
                && let Some(oldest) = self.audit.keys().next().copied()
            {
                self.audit.remove(&oldest);
            }
        }
        Outcome::Noted
    }

    /// The records of the audit above a number, oldest first.
    pub fn audit_after(&self, number: u64) -> impl Iterator<Item = (u64, &AuditRecord)> {
        self.audit.range((Bound::Excluded(number), Bound::Unbounded)).map(|(number, call)| (*number, call))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{Command, CommandBatch};
    use leasehold_proto::time::ClusterTime;
    use leasehold_proto::words::LogIndex;

    #[test]
    fn a_result_joins_its_call_also_after_a_restart_and_the_oldest_record_goes() {
        let record = |id, result: &str| AuditRecord { id, result: result.into(), ..Default::default() };
        let note = |records| CommandBatch::new(ClusterTime::ZERO, vec![Command::NoteCalls(records)]);
        let mut machine = Machine::default();
        let last = RECORDS_MAX as u64;
        (1..last).for_each(|number| machine.audit.read(number, record(number, "done")));
        machine.apply(LogIndex(1), &note(vec![record(last, "")]));
        let mut machine = Machine::from_rows(&mut machine.rows()).unwrap();
        let more = note(vec![record(0, ""), record(last, "refused")]);
        machine.apply(LogIndex(2), &CommandBatch::decode(&more.encode()).unwrap());
        let latest: Vec<_> =
            machine.audit_after(last - 1).map(|(n, call)| (n, call.result.as_str())).collect();
        assert_eq!(latest, [(last, "refused"), (last + 1, "")]);
        assert_eq!(machine.audit_after(0).next().unwrap().0, 2);
    }
}
