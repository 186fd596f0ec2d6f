//! Audit records waiting to be proposed. `service::audit` creates them.

use std::collections::{BTreeMap, VecDeque};

use leasehold_proto::v1::AuditRecord;
use leasehold_store_core::machine::Command;

/// Maximum number of records waiting to be proposed.  They accumulate only while the store has no quorum.
const PENDING_MAX: usize = 10_000;

/// At most one denied call per caller is recorded in this interval, so that a viewer cannot flood the audit log.
const DENIED_INTERVAL_MS: u64 = 60_000;

/// For this long, repetitions of a caller's last query are not recorded. The console repeats its queries.
const REPEATED_QUERY_MS: u64 = 60_000;

/// A call that has not finished.
pub(crate) struct UnfinishedCall {
    pub(crate) record: AuditRecord,
    /// Whether the record has been proposed since this node became leader.
    pub(crate) is_proposed: bool,
}

/// The records that the leader has yet to propose.
#[derive(Default)]
pub(crate) struct AuditQueue {
    /// Unfinished calls by ID.
    pub(crate) in_flight: BTreeMap<u64, UnfinishedCall>,
    ended: VecDeque<AuditRecord>,
    /// The last call that its caller must retry. Retries share its record until the given wall-clock time.
    pub(crate) repeated: Option<(AuditRecord, u64)>,
    /// When a denied call was last recorded, by the caller's role and name.
    denied: BTreeMap<(String, String), u64>,
    /// The subject and time of the last recorded query, by the caller's name and the call.
    queries: BTreeMap<(String, String), (String, u64)>,
}

impl AuditQueue {
    pub(crate) fn push_started(&mut self, record: &AuditRecord) {
        let call = UnfinishedCall {
            record: record.clone(),
            is_proposed: false,
        };
        self.in_flight.insert(record.id, call);
    }

    pub(crate) fn push_ended(&mut self, record: &AuditRecord) {
        if self.ended.len() == PENDING_MAX {
            self.ended.pop_front();
        }
        self.ended.push_back(record.clone());
    }

    /// Drains the pending records into a command.
    pub(crate) fn take(&mut self) -> Option<Command> {
        let mut records: Vec<_> = self.ended.drain(..).collect();
        for call in self.in_flight.values_mut() {
            if !call.is_proposed {
                call.is_proposed = true;
                records.push(call.record.clone());
            }
        }
        (!records.is_empty()).then_some(Command::RecordCalls(records))
    }

    /// Marks in-flight calls as not proposed. Earlier proposals may be lost while these calls' commands are still
    /// queued.
    pub(crate) fn reset_proposed(&mut self) {
        for call in self.in_flight.values_mut() {
            call.is_proposed = false;
        }
    }

    /// Whether a query should be recorded.
    pub(crate) fn admit_query(&mut self, record: &AuditRecord) -> bool {
        self.queries
            .retain(|_, (_, at)| record.unix_ms.abs_diff(*at) < REPEATED_QUERY_MS);

        let caller = (record.name.clone(), record.call.clone());
        if self
            .queries
            .get(&caller)
            .is_some_and(|(subject, _)| *subject == record.subject)
        {
            return false;
        }
        self.queries
            .insert(caller, (record.subject.clone(), record.unix_ms));
        true
    }

    /// Whether a denied call should be recorded. If so, the caller's next ones are not, for a while.
    pub(crate) fn admit_denied(&mut self, record: &AuditRecord) -> bool {
        self.denied
            .retain(|_, at| record.unix_ms.abs_diff(*at) < DENIED_INTERVAL_MS);

        let caller = (record.role.clone(), record.name.clone());
        if self.denied.contains_key(&caller) {
            return false;
        }
        self.denied.insert(caller, record.unix_ms);
        true
    }
}
