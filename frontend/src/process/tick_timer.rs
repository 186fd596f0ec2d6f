//! Logs the ticks in which the packet thread spends long on something other than packets.

use std::time::Duration;

use tracing::Level;

use crate::io::clock::thread_cpu_time;

const LOGGED_TICK: Duration = Duration::from_millis(2);

/// Measures CPU time, which does not depend on the machine's other processes. Reading it takes a system call, so it is
/// read only if the debug log is on.
pub(super) struct TickTimer(Option<Duration>);

impl TickTimer {
    pub(super) fn start() -> Self {
        Self(tracing::enabled!(Level::DEBUG).then(thread_cpu_time))
    }

    pub(super) fn finish(self) {
        let Some(started) = self.0 else {
            return;
        };

        let spent = thread_cpu_time().saturating_sub(started);
        if spent >= LOGGED_TICK {
            tracing::debug!(
                event = "long_tick",
                cpu_us = spent.as_micros(),
                "the packet thread did other work"
            );
        }
    }
}
