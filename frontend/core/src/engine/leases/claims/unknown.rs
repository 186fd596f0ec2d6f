//! Counts renewals of leases that no frontend has assigned. They suggest that the store has lost data, but any client
//! can forge them, so they only raise a warning (R11).

use leasehold_proto::time::LocalTime;
use std::time::Duration;

/// The count starts over this long after its first renewal.
const WINDOW: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(in crate::engine::leases) struct UnknownRenewals {
    count: u64,
    until: LocalTime,
}

impl UnknownRenewals {
    pub(in crate::engine::leases) fn record(&mut self, now: LocalTime) {
        if now >= self.until {
            *self = Self {
                count: 0,
                until: now + WINDOW,
            };
        }
        self.count += 1;
    }

    pub(in crate::engine::leases) fn recent(&self, now: LocalTime) -> u64 {
        if now < self.until { self.count } else { 0 }
    }
}
