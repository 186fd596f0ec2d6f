//! What this node records for metrics, the lease history and hooks. It is not saved in rows.

use crate::machine::outcome::Change;
use leasehold_model::session::UpdateRefusal;
use leasehold_proto::lease::LeaseUpdate;
use leasehold_proto::types::Prefix;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(crate) struct Activity {
    /// Counts since this process started.
    pub(crate) counters: Counters,
    /// The changes of the entry that is being applied, if this node keeps a history or there are hooks.
    pub(crate) changes: Option<Vec<Change>>,
    /// The leases that the entry promises in response to a Request, if there are hooks.
    pub(crate) requested: Option<BTreeSet<Prefix>>,
    /// The times of the frontend's update that is being applied.
    pub(crate) late_report: LateReport,
    /// Active pool leases for which the history shows a fixed lease instead.
    pub(crate) overlaid: BTreeSet<Prefix>,
}

impl Activity {
    pub(crate) fn count_violations(&mut self, violations: &BTreeSet<&'static str>) {
        for &description in violations {
            self.counters.invariant_violations += 1;
            self.counters.first_violation.get_or_insert(description);
        }
    }

    /// Call this for an update that has taken effect.
    pub(crate) fn record_request(&mut self, update: &LeaseUpdate) {
        if update.requested
            && let Some(requested) = &mut self.requested
        {
            requested.insert(update.prefix);
        }
    }
}

/// The times of an update that was reported late. Each is 0 if it is unknown, or about the time of the log entry.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LateReport {
    /// Dates a start or an end.
    pub(crate) change_unix_ms: u64,
    /// Dates a renewal, of which the update has only the last.
    pub(crate) contact_unix_ms: u64,
}

/// Counters since process start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counters {
    /// Updates that took effect.
    pub updates: u64,
    /// Updates refused, by cause.
    pub refused: BTreeMap<UpdateRefusal, u64>,
    /// Leases expired.
    pub expired: u64,
    /// Leases freed.
    pub freed: u64,
    /// Released or expired leases that an extension made active again.
    pub reactivated: u64,
    /// Ranges reopened after their owner fully expired.
    pub reopened: u64,
    /// Leases adopted (R7).
    pub adopted: u64,
    /// Addresses promised to two clients (R8).
    pub conflicts_two_clients: u64,
    /// Bindings that were assigned different addresses by two sessions (R9).
    pub conflicts_two_addresses: u64,
    /// Registrations that clients made, extended or ended (RFC 9686).
    pub registrations: u64,
    pub registrations_refused: u64,
    /// Updates with times that no correct frontend can send.
    pub times_bounded: u64,
    /// Violated invariants. Each counts once per log entry.
    pub invariant_violations: u64,
    /// The description of the first one, which may have caused the others.
    pub first_violation: Option<&'static str>,
}
