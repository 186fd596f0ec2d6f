//! Checks that all store addresses in the frontend's file work, even though one of them is enough for the session.
//!
//! Owns one check of each address, soon after the first session began, and a log line about those that do not answer.
//! So a mistyped name is reported before the day on which it is needed. Does not take part in the search. A node that
//! is down at that moment is reported as well.

use std::time::Duration;

use tokio::sync::watch;

use super::talk::{open, reason_words};
use super::{SessionConfig, SessionState};

/// Time from the first session to the check. Why: nodes that are started together may not be ready at the same time.
const LOOK_AFTER: Duration = Duration::from_secs(3);

/// Waits for the first session, then checks the other addresses. Returns what was logged, for tests.
pub(super) async fn look(config: &SessionConfig, mut state: watch::Receiver<SessionState>) -> Vec<String> {
    let mut told = Vec::new();
    let is_connected = |state: &SessionState| matches!(state, SessionState::Connected { .. });
    if config.stores.len() < 2 || state.wait_for(is_connected).await.is_err() {
        return told;
    }
    tokio::time::sleep(LOOK_AFTER).await;
    for store in &config.stores {
        let has_session =
            matches!(&*state.borrow(), SessionState::Connected { address, .. } if address == store);
        if has_session {
            continue;
        }
        if let Err(end) = open(config, store).await {
            let words = format!(
                "store address {store} in the node file is unreachable, although others respond: {}. Check \
                 that the address is correct and the node is running",
                reason_words(&end)
            );
            // Log reference: One address in the `store` list is unreachable, although others respond. Correct
            // the address or start that node.
            tracing::warn!(event = "store_address_silent", "{words}");
            told.push(words);
        }
    }
    told
}
