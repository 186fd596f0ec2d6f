//! Remembers leases that two clients on one line renew in turn. A replaced router never renews again, so both are
//! running, or the identifier does not name a single line.

use leasehold_proto::time::{Lifetime, LocalTime};
use leasehold_proto::types::Prefix;
use std::collections::BTreeMap;
use std::time::Duration;

/// Further leases are not remembered.
const LEASES_MAX: usize = 100;
/// How long a lease is reported at most, unless it changes hands again.
const REPORTED_MAX: Duration = Duration::from_secs(86_400);

#[derive(Default)]
pub(super) struct SharedLines(BTreeMap<Prefix, LocalTime>);

impl SharedLines {
    /// Records that a client has renewed a lease that another had taken over. The other must renew within `valid`.
    pub(super) fn record(&mut self, now: LocalTime, prefix: Prefix, valid: Lifetime) {
        self.0
            .retain(|other, until| now < *until && *other != prefix);
        if self.0.len() < LEASES_MAX {
            self.0
                .insert(prefix, now + valid.as_duration().min(REPORTED_MAX));
        }
    }

    pub(super) fn recent(&self, now: LocalTime) -> Vec<Prefix> {
        self.0
            .iter()
            .filter(|(_, until)| now < **until)
            .map(|(prefix, _)| *prefix)
            .collect()
    }
}
