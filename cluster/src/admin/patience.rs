//! What commands of several steps share: they outlast an election, and show what they wait for.

use std::time::{Duration, Instant};

use super::connect::AdminError;
use crate::exit::{ExitKind, Failure};
use crate::progress::Spinner;

const PAUSE: Duration = Duration::from_millis(200);
/// An election takes a second, and longer where disks are slow.
const ELECTION_MAX: Duration = Duration::from_secs(15);
/// The store allows a snapshot ten minutes.
const WAIT_MAX: Duration = Duration::from_secs(15 * 60);

/// Repeats a call while store nodes answer and none leads. The call must be safe to repeat.
pub(super) async fn through_elections<T>(
    call: impl AsyncFn() -> Result<T, AdminError>,
) -> Result<T, AdminError> {
    let waiting = Waiting::begin();
    loop {
        match call().await {
            Err(AdminError::Unable { .. }) if !waiting.has_outlasted_an_election() => {
                waiting.pause("waiting for the store to elect a leader").await;
            }
            answer => return answer,
        }
    }
}

/// A wait for the cluster. It is shown on a terminal.
pub(super) struct Waiting {
    began: Instant,
    spinner: Spinner,
}

impl Waiting {
    pub(super) fn begin() -> Self {
        Self { began: Instant::now(), spinner: Spinner::new() }
    }

    /// Pauses before the next look. Fails if the wait has lasted too long.
    pub(super) async fn go_on(&self, reason: &str) -> Result<(), Failure> {
        if self.began.elapsed() > WAIT_MAX {
            let minutes = WAIT_MAX.as_secs() / 60;
            let message =
                format!("timed out after {minutes} minutes: {reason}. Run the command again to continue");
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
        self.spinner.say(reason);
        tokio::time::sleep(PAUSE).await;
    }
}
