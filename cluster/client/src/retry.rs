//! Polling and retry helpers for multi-step commands.

use std::time::{Duration, Instant};

use leasehold_common::exit::Failure;
use leasehold_common::progress::Spinner;

use super::error::AdminError;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// An election takes a second, and longer where disks are slow.
const ELECTION_MAX: Duration = Duration::from_secs(15);
/// Exceeds the store's ten-minute snapshot timeout.
const WAIT_MAX: Duration = Duration::from_secs(15 * 60);

/// Retries while the store is reachable but has no leader. The call must be idempotent.
pub async fn retry_during_election<T>(
    call: impl AsyncFn() -> Result<T, AdminError>,
) -> Result<T, AdminError> {
    let poller = Poller::start();
    loop {
        match call().await {
            Err(AdminError::Unavailable { .. }) if !poller.election_timeout_elapsed() => {
                poller
                    .pause("waiting for the store to elect a leader")
                    .await;
            }
            result => return result,
        }
    }
}

/// Paces a polling loop and shows a spinner.
pub struct Poller {
    started: Instant,
    spinner: Spinner,
}

impl Poller {
    pub fn start() -> Self {
        Self {
            started: Instant::now(),
            spinner: Spinner::new(),
        }
    }

    /// Sleeps until the next poll. Fails after `WAIT_MAX`.
    pub async fn wait(&self, reason: &str) -> Result<(), Failure> {
        if self.started.elapsed() > WAIT_MAX {
            let minutes = WAIT_MAX.as_secs() / 60;
            let message = format!(
                "timed out after {minutes} minutes: {reason}. Run the command again to continue"
            );
            return Err(Failure::other(message));
        }
        self.pause(reason).await;
        Ok(())
    }

    /// Whether there has been time for an election and for every peer to contact the new leader.
    pub fn election_timeout_elapsed(&self) -> bool {
        self.started.elapsed() > ELECTION_MAX
    }

    async fn pause(&self, reason: &str) {
        self.spinner.set_message(reason);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
