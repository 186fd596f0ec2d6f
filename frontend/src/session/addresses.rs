//! Probes every configured store address once, shortly after the first session opens.
//!
//! The session needs only one address, so a typo in another would otherwise go unnoticed until a failover. A node
//! that happens to be down is also logged. The result does not affect the leader search.

use std::time::Duration;

use tokio::sync::watch;

use super::connection::{describe_close, open};
use super::state::{SessionConfig, SessionState};

/// Delay after the first session opens, because nodes started together may not all be ready yet.
const PROBE_DELAY: Duration = Duration::from_secs(3);

/// Waits for the first session, then checks the other addresses. Returns what was logged, for tests.
pub(super) async fn probe(
    config: &SessionConfig,
    mut state: watch::Receiver<SessionState>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    let is_connected = |state: &SessionState| matches!(state, SessionState::Connected { .. });
    if config.stores.len() < 2 || state.wait_for(is_connected).await.is_err() {
        return warnings;
    }

    tokio::time::sleep(PROBE_DELAY).await;
    for store in &config.stores {
        let has_session =
            matches!(&*state.borrow(), SessionState::Connected { address, .. } if address == store);
        if has_session {
            continue;
        }

        if let Err(reason) = open(config, store).await {
            let warning = format!(
                "store address {store} in the node file is unreachable, although others respond: {}. Check \
                 that the address is correct and the node is running",
                describe_close(&reason)
            );
            // Log reference: One address in the `store` list is unreachable, although others respond. Correct
            // the address or start that node.
            tracing::warn!(event = "store_address_silent", "{warning}");
            warnings.push(warning);
        }
    }
    warnings
}
