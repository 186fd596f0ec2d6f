//! Limits how often each message is logged, so that nobody can flood the log. Debug messages have no limit.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// So many lines of one name may come at once, and after them one in each [`ONE_EACH`].
const AT_ONCE: u32 = 200;
const ONE_EACH: Duration = Duration::from_secs(6);
/// The shortest time between two lines about what was left out.
const TOLD_EACH: Duration = Duration::from_secs(60);

static LIMITS: Mutex<Limits> = Mutex::new(Limits {
    paid_until: BTreeMap::new(),
    left_out: BTreeMap::new(),
    all_left_out: 0,
    told: None,
});

struct Limits {
    /// By name: until when its lines so far would take at the allowed pace.
    paid_until: BTreeMap<String, Instant>,
    /// By name: lines that were left out, and not told of yet.
    left_out: BTreeMap<String, u64>,
    all_left_out: u64,
    told: Option<Instant>,
}

fn limits() -> MutexGuard<'static, Limits> {
    LIMITS.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Limits {
    fn admits(&mut self, name: String, now: Instant) -> bool {
        let paid_until = self.paid_until.get(&name).map_or(now, |until| now.max(*until)) + ONE_EACH;
        let is_admitted = paid_until <= now + ONE_EACH * AT_ONCE;
        if is_admitted {
            self.paid_until.insert(name, paid_until);
        } else {
            *self.left_out.entry(name).or_default() += 1;
            self.all_left_out += 1;
        }
        is_admitted
    }
}

/// The limit, as a part of the logger.
pub(super) struct Limit;

/// The name of a message. Those of libraries have none, and go by their module.
struct Name(Option<String>);

impl Visit for Name {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "event" {
            self.0 = Some(value.to_owned());
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

impl<S: Subscriber> Layer<S> for Limit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        if *event.metadata().level() > Level::INFO {
            return true;
        }
        let mut name = Name(None);
        event.record(&mut name);
        limits().admits(name.0.unwrap_or_else(|| event.metadata().target().to_owned()), Instant::now())
    }
}

/// How many lines were left out so far.
pub(super) fn left_out() -> u64 {
    limits().all_left_out
}

/// Logs which lines were left out, if that is due.
pub(crate) fn tell_left_out() {
    let mut limits = limits();
    if limits.left_out.is_empty() || limits.told.is_some_and(|told| told.elapsed() < TOLD_EACH) {
        return;
    }
    limits.told = Some(Instant::now());
    let left_out = std::mem::take(&mut limits.left_out);
    drop(limits);
    let counts: Vec<String> = left_out.iter().map(|(name, count)| format!("{count} of {name}")).collect();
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
    fn a_flood_of_one_message_is_cut_to_ten_lines_a_minute_and_others_pass() {
        let mut limits =
            Limits { paid_until: BTreeMap::new(), left_out: BTreeMap::new(), all_left_out: 0, told: None };
        let began = Instant::now();
        let mut flood = |name: &str, from_ms: u64| {
            let moments = (from_ms..from_ms + 60_000).step_by(10).map(|ms| began + Duration::from_millis(ms));
            moments.filter(|now| limits.admits(name.to_owned(), *now)).count()
        };
        assert_eq!([flood("a", 0), flood("a", 60_000), flood("b", 60_000)], [209, 10, 209]);
        assert_eq!(limits.left_out["a"], 12_000 - 219);
    }
}
