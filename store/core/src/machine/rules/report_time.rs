//! The times that frontends give their changes.
//!
//! The history and hooks date a change by its log entry. That is too late for a frontend that could not reach the store,
//! and cluster time does not help, because it stops during an outage.

use crate::machine::tables::{Cluster, LateReport};
use leasehold_proto::lease::LeaseUpdate;

/// A frontend's own time, which may be in whole seconds, dates a change that was reported at least this much later.
const LATE_REPORT_MS: u64 = 2000;

/// A frontend's time if the entry that is being applied is too late to date the change, and otherwise 0.
pub(crate) fn if_late(cluster: &Cluster, unix_ms: u64) -> u64 {
    let is_late = cluster.unix_ms.saturating_sub(unix_ms) >= LATE_REPORT_MS;
    if is_late && cluster.format.dates_contacts() {
        unix_ms
    } else {
        0
    }
}

pub(crate) fn of_lease(cluster: &Cluster, update: &LeaseUpdate) -> LateReport {
    LateReport {
        change_unix_ms: if_late(cluster, u64::from(update.unix_secs) * 1000),
        contact_unix_ms: if_late(cluster, update.contact_unix_ms),
    }
}

pub(crate) fn of_registration(cluster: &Cluster, unix_secs: u32) -> LateReport {
    let unix_ms = if_late(cluster, u64::from(unix_secs) * 1000);
    LateReport {
        change_unix_ms: unix_ms,
        contact_unix_ms: unix_ms,
    }
}
