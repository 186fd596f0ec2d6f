//! Shows that a command is at work, once it has lasted a second. This goes to standard error, and only to a terminal.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};

/// What is over sooner shows nothing.
const SHOWN_AFTER: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(100);

/// Counts what is done. The line is cleared when this is dropped.
pub(crate) struct Counter(ProgressBar);

impl Counter {
    /// `what` follows the number, as "hosts read".
    pub(crate) fn new(what: &'static str) -> Self {
        Self(hidden("{spinner} {human_pos} {msg}, {elapsed}", what))
    }

    /// Says how many are done by now.
    pub(crate) fn set(&self, done: u64) {
        show_if_due(&self.0);
        self.0.set_position(done);
    }
}

/// Says what is waited for. The line is cleared when this is dropped.
pub(crate) struct Spinner(ProgressBar);

impl Spinner {
    pub(crate) fn new() -> Self {
        Self(hidden("{spinner} {msg}, {elapsed}", ""))
    }

    pub(crate) fn say(&self, what: &str) {
        show_if_due(&self.0);
        self.0.set_message(crate::output::harmless(what));
        self.0.tick();
    }
}

/// Says what is waited for while `work` lasts.
pub(crate) async fn waiting<T>(what: &'static str, work: impl Future<Output = T>) -> T {
    let (mut work, spinner) = (std::pin::pin!(work), Spinner::new());
    loop {
        if let Ok(done) = tokio::time::timeout(TICK, &mut work).await {
            return done;
        }
        spinner.say(what);
    }
}

fn show_if_due(bar: &ProgressBar) {
    if bar.is_hidden() && bar.elapsed() >= SHOWN_AFTER {
        bar.set_draw_target(ProgressDrawTarget::stderr());
    }
}

fn hidden(template: &str, what: &'static str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner());
    ProgressBar::hidden().with_style(style).with_message(what).with_finish(ProgressFinish::AndClear)
}
