//! Asks the frontends which clients they have not served, and passes their reports to the search that waits for them.

use std::collections::BTreeMap;

use leasehold_model::session::FromStore;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;
use leasehold_store_core::manager::ConnectionId;
use tokio::sync::oneshot;

use super::Replica;

/// Why a frontend's records are missing from a search.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoReport {
    #[error("is not connected")]
    Disconnected,
    #[error("did not respond in time")]
    Slow,
}

pub(crate) type PendingReport = Result<oneshot::Receiver<v1::UnservedReport>, NoReport>;

#[derive(Default)]
pub(super) struct Searches {
    last_id: u64,
    waiting: BTreeMap<(ConnectionId, u64), oneshot::Sender<v1::UnservedReport>>,
}

impl Searches {
    pub(super) fn deliver(&mut self, connection: ConnectionId, report: v1::UnservedReport) {
        if let Some(search) = self.waiting.remove(&(connection, report.id)) {
            search.send(report).ok();
        }
    }
}

impl Replica {
    /// Sends a search to the frontends. The result has an entry for each that is connected or in a relationship.
    pub(crate) fn ask_for_unserved(
        &mut self,
        mut search: v1::UnservedSearch,
    ) -> BTreeMap<FrontendId, PendingReport> {
        self.searches
            .waiting
            .retain(|_, search| !search.is_closed());
        self.searches.last_id += 1;
        search.id = self.searches.last_id;

        let mut pending = BTreeMap::new();
        for relationship in self
            .machine
            .network()
            .into_iter()
            .flat_map(|network| &network.relationships)
        {
            for frontend in std::iter::once(&relationship.primary).chain(&relationship.secondary) {
                pending.insert(frontend.clone(), Err(NoReport::Disconnected));
            }
        }

        for (frontend, connection) in self.manager.latest_connections() {
            let report =
                if self.send_unless_behind(connection, FromStore::UnservedSearch(search.clone())) {
                    let (sender, receiver) = oneshot::channel();
                    self.searches
                        .waiting
                        .insert((connection, search.id), sender);
                    Ok(receiver)
                } else {
                    Err(NoReport::Slow)
                };
            pending.insert(frontend, report);
        }
        pending
    }
}
