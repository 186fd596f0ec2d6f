//! Rate-limits log messages by event name, to prevent flooding. Debug and trace messages are exempt.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Burst size per event name. After a burst, one line passes per [`REFILL_INTERVAL`].
const BURST: u32 = 200;
const REFILL_INTERVAL: Duration = Duration::from_secs(6);
/// Minimum interval between reports of suppressed lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

static LIMITS: Mutex<Limits> = Mutex::new(Limits {
    refilled_at: BTreeMap::new(),
    suppressed: BTreeMap::new(),
    suppressed_total: 0,
    reported_at: None,
});

struct Limits {
    /// For each event name, when its token bucket will be full again.
    refilled_at: BTreeMap<String, Instant>,
    /// For each event name, the lines suppressed since the last report.
    suppressed: BTreeMap<String, u64>,
    suppressed_total: u64,
    reported_at: Option<Instant>,
}

impl Limits {
    fn admit(&mut self, name: String, now: Instant) -> bool {
        let refilled_at = self
            .refilled_at
            .get(&name)
            .map_or(now, |until| now.max(*until))
            + REFILL_INTERVAL;

        let is_admitted = refilled_at <= now + REFILL_INTERVAL * BURST;
        if is_admitted {
            self.refilled_at.insert(name, refilled_at);
        } else {
            *self.suppressed.entry(name).or_default() += 1;
            self.suppressed_total += 1;
        }
        is_admitted
    }
}

/// The `tracing` layer that applies the limit.
pub(super) struct RateLimitLayer;

/// Extracts the `event` field. Library messages have none and are keyed by module.
struct EventName(Option<String>);

impl Visit for EventName {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "event" {
            self.0 = Some(value.to_owned());
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

impl<S: Subscriber> Layer<S> for RateLimitLayer {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        if *event.metadata().level() > Level::INFO {
            return true;
        }

        let mut name = EventName(None);
        event.record(&mut name);
        LIMITS.lock().admit(
            name.0
                .unwrap_or_else(|| event.metadata().target().to_owned()),
            Instant::now(),
        )
    }
}

/// The total number of suppressed lines.
pub(super) fn suppressed() -> u64 {
    LIMITS.lock().suppressed_total
}

/// Logs the counts of suppressed lines, if a report is due.
pub(crate) fn report_suppressed() {
    let mut limits = LIMITS.lock();
    if limits.suppressed.is_empty()
        || limits
            .reported_at
            .is_some_and(|reported_at| reported_at.elapsed() < REPORT_INTERVAL)
    {
        return;
    }

    limits.reported_at = Some(Instant::now());
    let suppressed = std::mem::take(&mut limits.suppressed);
    // The warning below passes through the rate limit, which takes this lock too.
    drop(limits);

    let counts: Vec<String> = suppressed
        .iter()
        .map(|(name, count)| format!("{count} of {name}"))
        .collect();
    // Log reference: Some events exceeded the log rate limit. This message appears at most once a minute and
    // counts the suppressed lines by event name. Look up those events to find the cause.
    tracing::warn!(
        event = "lines_left_out",
        "log rate limit exceeded; suppressed lines: {}",
        counts.join(", ")
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_is_limited_per_event_name() {
        let mut limits = Limits {
            refilled_at: BTreeMap::new(),
            suppressed: BTreeMap::new(),
            suppressed_total: 0,
            reported_at: None,
        };
        let start = Instant::now();
        let mut flood = |name: &str, from_ms: u64| {
            let times = (from_ms..from_ms + 60_000)
                .step_by(10)
                .map(|ms| start + Duration::from_millis(ms));
            times
                .filter(|now| limits.admit(name.to_owned(), *now))
                .count()
        };
        assert_eq!(
            [flood("a", 0), flood("a", 60_000), flood("b", 60_000)],
            [209, 10, 209]
        );
        assert_eq!(limits.suppressed["a"], 12_000 - 219);
    }
}
