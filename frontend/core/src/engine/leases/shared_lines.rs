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
pub(super) struct SharedLines(BTreeMap<Prefix, Turn>);

struct Turn {
    /// When the other client must have renewed.
    until: LocalTime,
    /// A single turn can be a new router, whose first lease this frontend has missed.
    is_repeated: bool,
}

impl SharedLines {
    /// Records that a client has renewed a lease that another had taken over. The other must renew within `valid`.
    pub(super) fn record(&mut self, now: LocalTime, prefix: Prefix, valid: Lifetime) {
        self.0.retain(|_, turn| now < turn.until);

        let turn = Turn {
            until: now + valid.as_duration().min(REPORTED_MAX),
            is_repeated: self.0.remove(&prefix).is_some(),
        };
        if self.0.len() < LEASES_MAX {
            self.0.insert(prefix, turn);
        }
    }

    pub(super) fn recent(&self, now: LocalTime) -> Vec<Prefix> {
        self.0
            .iter()
            .filter(|(_, turn)| turn.is_repeated && now < turn.until)
            .map(|(prefix, _)| *prefix)
            .collect()
    }
}
