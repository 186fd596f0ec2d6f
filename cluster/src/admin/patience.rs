//! What commands of several steps share: they ask first, outlast an election, and show what they wait for.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

use super::connect::AdminError;
use crate::exit::{ExitKind, Failure};
use crate::output;

const PAUSE: Duration = Duration::from_millis(200);
/// An election takes a second, and longer where disks are slow.
const ELECTION_MAX: Duration = Duration::from_secs(15);
/// A shorter wait is not shown.
const SHOWN_AFTER: Duration = Duration::from_secs(1);
/// The store allows a snapshot ten minutes.
const WAIT_MAX: Duration = Duration::from_secs(15 * 60);

/// Says what will happen. Asks whether it should, if somebody sits at a terminal and has not said yes already.
pub(super) fn confirm(plan: &str, yes: bool) -> Result<(), Failure> {
    let Some(mut terminal) = output::terminal().filter(|_| !yes) else {
        output::tell(plan);
        return Ok(());
    };
    let question = format!("{} Go on?", output::harmless(plan));
    if output::ask(&question, &mut terminal, &mut std::io::stdin().lock()) {
        Ok(())
    } else {
        Err(Failure::new(ExitKind::Other, "nothing was changed"))
    }
}

/// Repeats a call while store nodes answer and none leads. The call must be safe to repeat.
pub(super) async fn through_elections<T>(
    call: impl AsyncFn() -> Result<T, AdminError>,
) -> Result<T, AdminError> {
    let waiting = Waiting::begin();
    loop {
        match call().await {
            Err(AdminError::Unable { .. }) if !waiting.has_outlasted_an_election() => {
                waiting.pause("the store elects a leader").await;
            }
            answer => return answer,
        }
    }
}

/// A wait for the cluster. It is shown on a terminal.
pub(super) struct Waiting {
    began: Instant,
    spinner: ProgressBar,
}

impl Waiting {
    pub(super) fn begin() -> Self {
        let style = ProgressStyle::with_template("{spinner} {elapsed}: {msg}")
            .unwrap_or_else(|_| ProgressStyle::default_spinner());
        let spinner = ProgressBar::new_spinner().with_style(style).with_finish(ProgressFinish::AndClear);
        Self { began: Instant::now(), spinner }
    }

    /// Pauses before the next look. Fails if the wait has lasted too long.
    pub(super) async fn go_on(&self, reason: &str) -> Result<(), Failure> {
        if self.began.elapsed() > WAIT_MAX {
            let minutes = WAIT_MAX.as_secs() / 60;
            let message =
                format!("not complete after {minutes} minutes: {reason}. Repeat the command to go on");
            return Err(Failure::new(ExitKind::Other, message));
        }
        self.pause(reason).await;
        Ok(())
    }

    /// Whether an election would be over by now, and its leader have heard everybody.
    pub(super) fn has_outlasted_an_election(&self) -> bool {
        self.began.elapsed() > ELECTION_MAX
    }

    async fn pause(&self, reason: &str) {
        if self.began.elapsed() > SHOWN_AFTER {
            self.spinner.set_message(output::harmless(reason));
            self.spinner.tick();
        }
        tokio::time::sleep(PAUSE).await;
    }
}
