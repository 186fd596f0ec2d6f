//! Progress indicators. They appear after one second, and only if standard error is a terminal.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};

use crate::output;

const SHOW_DELAY: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(100);

static IS_HIDDEN: AtomicBool = AtomicBool::new(false);

/// For servers, whose terminal does not belong to the user who is waiting.
pub fn hide_spinners() {
    IS_HIDDEN.store(true, Ordering::Relaxed);
}

/// A running count, cleared on drop.
pub struct Counter(ProgressBar);

impl Counter {
    /// `label` follows the number, for example "hosts read".
    pub fn new(label: &'static str) -> Self {
        Self(hidden("{spinner} {human_pos} {msg}, {elapsed}", label))
    }

    pub fn set(&self, done: u64) {
        show_if_due(&self.0);
        self.0.set_position(done);
    }
}

/// A spinner with a message, cleared on drop.
pub struct Spinner(ProgressBar);

impl Default for Spinner {
    fn default() -> Self {
        Self::new()
    }
}

impl Spinner {
    pub fn new() -> Self {
        Self(hidden("{spinner} {msg}, {elapsed}", ""))
    }

    pub fn set_message(&self, label: &str) {
        show_if_due(&self.0);
        self.0.set_message(output::sanitize(label));
        self.0.tick();
    }
}

/// Shows a spinner until `work` completes.
pub async fn with_spinner<T>(label: &'static str, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    let spinner = Spinner::new();
    loop {
        if let Ok(done) = tokio::time::timeout(TICK, &mut work).await {
            return done;
        }
        spinner.set_message(label);
    }
}

fn show_if_due(bar: &ProgressBar) {
    if bar.is_hidden() && bar.elapsed() >= SHOW_DELAY && !IS_HIDDEN.load(Ordering::Relaxed) {
        bar.set_draw_target(ProgressDrawTarget::stderr());
    }
}

fn hidden(template: &str, label: &'static str) -> ProgressBar {
    let style =
        ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner());
    ProgressBar::hidden()
        .with_style(style)
        .with_message(label)
        .with_finish(ProgressFinish::AndClear)
}
