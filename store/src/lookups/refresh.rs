//! Schedules the refresh of stored answers. A position moves through their names once per interval, so the requests are
//! spread evenly and no times are stored. It follows the wall clock, so a new leader continues where the last one was.

use std::sync::Arc;
use std::time::Duration;

use leasehold_model::host::Host;
use leasehold_store_core::lookups::answer::{self, NAME_PREFIX};
use leasehold_store_core::machine::Machine;

/// Maximum names read under one lock.
const SCAN_MAX: usize = 256;

pub(super) struct Schedule {
    interval_ms: u64,
    /// The current round, counted from the Unix epoch, and the last name that it has visited.
    round: u64,
    after: String,
}

impl Schedule {
    pub(super) fn new(interval: Duration, unix_ms: u64) -> Self {
        let interval_ms = u64::try_from(interval.as_millis())
            .unwrap_or(u64::MAX)
            .max(1);
        Self {
            interval_ms,
            round: unix_ms / interval_ms,
            after: name_at(unix_ms, interval_ms),
        }
    }

    /// The next answers that are due. A schedule that has fallen behind skips none, but catches up in one round.
    pub(super) fn take_due(&mut self, machine: &Machine, unix_ms: u64) -> Vec<Arc<Host>> {
        let round = unix_ms / self.interval_ms;
        let position = name_at(unix_ms, self.interval_ms);
        let is_due = |host: &&Arc<Host>| self.round != round || *host.name <= *position;
        let due: Vec<_> = answer::after(machine, &self.after)
            .take_while(is_due)
            .take(SCAN_MAX)
            .cloned()
            .collect();

        match due.last() {
            Some(last) => self.after = last.name.to_string(),
            None if self.round != round => {
                self.round = round;
                self.after = NAME_PREFIX.to_owned();
            }
            None => {}
        }
        due
    }
}

/// The name that the schedule reaches at this time: the elapsed part of the round, as a 64-bit fraction.
fn name_at(unix_ms: u64, interval_ms: u64) -> String {
    format!(
        "{NAME_PREFIX}{:016x}",
        (u128::from(unix_ms % interval_ms) << 64) / u128::from(interval_ms)
    )
}
