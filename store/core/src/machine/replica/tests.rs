//! Tests that need access to the tables.

use super::{Machine, invariants};
use crate::machine::command::{Command, CommandBatch};
use crate::machine::error::InvariantError;
use crate::machine::tables::events::{
    EVENTS_MAX, PREVIOUS_HOSTS_BYTES_MAX, RECORDS_MAX, SAMPLES_MAX,
};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{LogIndex, PoolId};
use leasehold_proto::v1::{AuditRecord, EventRow};

impl Machine {
    pub(crate) fn timer_count(&self) -> usize {
        self.timers.len()
    }

    pub(crate) fn quarantine_count(&self) -> usize {
        self.leases.quarantines.len()
    }
}

#[test]
fn a_violation_is_reported_and_counted_but_changes_no_row() {
    let batch = CommandBatch::new(ClusterTime::ZERO, Vec::new());
    let mut healthy = Machine::default();
    let mut faulty = Machine::default();
    // The first entry sets the format, which rebuilds the list of unsettled pools.
    healthy.apply(LogIndex(1), &batch);
    faulty.apply(LogIndex(1), &batch);
    faulty.pools.unsettled.insert(PoolId(7));

    let expected = healthy.apply(LogIndex(2), &batch);
    let applied = faulty.apply(LogIndex(2), &batch);
    let description = "an unsettled pool is missing";
    assert!(expected.violations.is_empty());
    assert_eq!(Vec::from_iter(applied.violations), [description]);
    assert_eq!(faulty.counters().invariant_violations, 1);
    assert_eq!(applied.rows, expected.rows);
    assert!(faulty.rows().eq(healthy.rows()));

    // The simulation does not check after every entry.
    faulty.pools.unsettled.clear();
    assert!(faulty.apply(LogIndex(3), &batch).violations.is_empty());
    assert_eq!(
        invariants::check(&faulty),
        Err(InvariantError::Reported(description))
    );
}

#[test]
fn the_latest_samples_survive_a_restart() {
    let sample = |unix_ms| {
        Command::RecordSample(leasehold_proto::v1::SampleRow {
            unix_ms,
            ..Default::default()
        })
    };
    let batch = CommandBatch::new(
        ClusterTime::ZERO,
        (0..SAMPLES_MAX as u64 + 2).map(sample).collect(),
    );
    let mut machine = Machine::default();
    machine.apply(LogIndex(1), &CommandBatch::decode(&batch.encode()).unwrap());
    let machine = Machine::from_rows(&mut machine.rows()).unwrap();
    assert!(
        machine
            .samples()
            .map(|sample| sample.unix_ms)
            .eq(2..SAMPLES_MAX as u64 + 2)
    );
}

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
    machine.apply(
        LogIndex(2),
        &CommandBatch::decode(&batch(1).encode()).unwrap(),
    );
    let numbers: Vec<u64> = machine.events_after(0).map(|(number, _)| number).collect();
    assert_eq!(numbers, (12..=10_011).collect::<Vec<_>>());
    assert_eq!(machine.events_after(u64::MAX).count(), 0);
}

#[test]
fn oldest_previous_hosts_are_dropped_but_their_records_stay() {
    let large = AuditRecord {
        previous_hosts: vec![0; PREVIOUS_HOSTS_BYTES_MAX / 32].into(),
        ..Default::default()
    };
    let mut machine = Machine::default();
    for id in 1..=34 {
        let record = AuditRecord {
            id,
            ..large.clone()
        };
        let batch = CommandBatch::new(ClusterTime::ZERO, vec![Command::RecordCalls(vec![record])]);
        machine.apply(LogIndex(id), &batch);
    }

    let dropped = machine
        .audit_after(0)
        .filter(|(_, record)| record.previous_hosts.is_empty())
        .map(|(number, _)| number);
    assert_eq!(Vec::from_iter(dropped), [1, 2]);
    assert_eq!(machine.audit_after(0).count(), 34);
}

#[test]
fn result_updates_its_call_after_restart_and_oldest_record_is_dropped() {
    let record = |id, result: &str| AuditRecord {
        id,
        result: result.into(),
        ..Default::default()
    };
    let batch = |records| CommandBatch::new(ClusterTime::ZERO, vec![Command::RecordCalls(records)]);
    let mut machine = Machine::default();
    let last = RECORDS_MAX as u64;
    (1..last).for_each(|number| machine.audit.load(number, record(number, "done")));
    machine.apply(LogIndex(1), &batch(vec![record(last, "")]));
    let mut machine = Machine::from_rows(&mut machine.rows()).unwrap();
    let more = batch(vec![record(0, ""), record(last, "refused")]);
    machine.apply(LogIndex(2), &CommandBatch::decode(&more.encode()).unwrap());
    let latest: Vec<_> = machine
        .audit_after(last - 1)
        .map(|(n, call)| (n, call.result.as_str()))
        .collect();
    assert_eq!(latest, [(last, "refused"), (last + 1, "")]);
    assert_eq!(machine.audit_after(0).next().unwrap().0, 2);
}
