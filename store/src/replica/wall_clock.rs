//! Derives the store's [`WallClock`] from the event log, in which each event has the time on both clocks.
//!
//! Their difference changes only between leaders, or when the leader's wall clock is stepped.

use leasehold_proto::event::{CLOCK_CHANGED, ELECTED};
use leasehold_proto::time::format_millis;
use leasehold_proto::v1::{ClockReading, EventRow};
use leasehold_store_formats::wall_clock::WallClock;

use super::Replica;
use crate::clock;

/// Smaller steps of the wall clock are ignored.
const STEP_MIN_MS: u64 = 2000;

fn is_reading(event: &EventRow) -> bool {
    event.what == ELECTED || event.what == CLOCK_CHANGED
}

impl Replica {
    pub(super) fn load_wall_clock(&mut self) {
        // Only this cluster's own events are used. After a restore, a past time may come from the backup, or from a
        // frontend that has counted back from now. The lost cluster's readings would date a frontend's time too early,
        // when the address had another client. Without them, a time from the backup is dated too late, but no address
        // is attributed to the wrong client.
        let events = self
            .machine
            .events_after(self.machine.first_own_event().saturating_sub(1))
            .map(|(_, event)| event)
            .filter(|event| event.unix_ms > 0);

        // The oldest event stands in for the readings that the event log has dropped.
        self.wall_clock = events
            .enumerate()
            .filter(|(position, event)| *position == 0 || is_reading(event))
            .map(|(_, event)| ClockReading {
                cluster_time_ms: event.at_ms,
                unix_ms: event.unix_ms,
            })
            .collect::<WallClock>();
    }

    /// Takes the events after the one numbered `known` into account.
    pub(super) fn update_wall_clock(&mut self, known: u64) {
        let is_restored = known < self.machine.first_own_event();
        let has_reading = self
            .machine
            .events_after(known)
            .any(|(_, event)| is_reading(event));
        if is_restored || has_reading {
            self.load_wall_clock();
        }
    }

    /// Leader only: records an event if the wall clock has been stepped.
    pub(super) fn check_wall_clock(&mut self) {
        let Some(expected) = self.wall_clock.unix_ms(self.time().as_millis()) else {
            return;
        };

        let now = clock::unix_ms();
        if now.abs_diff(expected) >= STEP_MIN_MS && !self.has_events_in_flight() {
            let direction = if now > expected { "forward" } else { "back" };
            let reason = format!(
                "the leader's clock moved {direction} by {}",
                format_millis(now.abs_diff(expected))
            );
            self.record_event("store", CLOCK_CHANGED, &reason, false);
        }
    }
}
