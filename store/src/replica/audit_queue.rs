//! Audit records waiting to be proposed. `service::audit` creates them.

use std::collections::{BTreeMap, VecDeque};

use leasehold_proto::v1::AuditRecord;
use leasehold_store_core::machine::{Command, FORMAT_SECOND};

/// Maximum number of records waiting to be proposed. They accumulate only during an upgrade.
const PENDING_MAX: usize = 10_000;

/// At most one denied call per caller is recorded in this interval, so that a viewer cannot flood the audit log.
const DENIED_INTERVAL_MS: u64 = 60_000;

/// The records that the leader has yet to propose.
#[derive(Default)]
pub(crate) struct AuditQueue {
    /// Unfinished calls by ID, and whether each has been proposed since this node became leader.
    pub(crate) in_flight: BTreeMap<u64, (AuditRecord, bool)>,
    ended: VecDeque<AuditRecord>,
    /// The last call that its caller must retry. Retries share its record until the given wall-clock time.
    pub(crate) repeated: Option<(AuditRecord, u64)>,
    /// When a denied call was last recorded, by the caller's role and name.
    denied: BTreeMap<(String, String), u64>,
}

impl AuditQueue {
    pub(crate) fn push_ended(&mut self, record: &AuditRecord) {
        if self.ended.len() == PENDING_MAX {
            self.ended.pop_front();
        }
        self.ended.push_back(record.clone());
    }

    /// Drains the pending records into a command. They stay queued while the log uses an older format without audit
    /// support.
    pub(crate) fn take(&mut self, format: u32) -> Option<Command> {
        if format < FORMAT_SECOND {
            return None;
        }
        let mut records: Vec<_> = self.ended.drain(..).collect();
        for (record, is_proposed) in self.in_flight.values_mut() {
            if !*is_proposed {
                *is_proposed = true;
                records.push(record.clone());
            }
        }
        (!records.is_empty()).then_some(Command::RecordCalls(records))
    }

    /// Marks in-flight calls as not proposed. Earlier proposals may be lost while these calls' commands are still
    /// queued.
    pub(crate) fn reset_proposed(&mut self) {
        for (_, is_proposed) in self.in_flight.values_mut() {
            *is_proposed = false;
        }
    }

    pub(crate) fn admit_denied(&mut self, record: &AuditRecord) -> bool {
        self.denied
            .retain(|_, at| record.unix_ms.abs_diff(*at) < DENIED_INTERVAL_MS);
        let caller = (record.role.clone(), record.name.clone());
        !self.denied.contains_key(&caller) && self.denied.insert(caller, record.unix_ms).is_none()
    }
}
