//! Fetches the leases of unknown clients from the store while leases are loading. The number of fetches is bounded, and
//! each client is fetched once.

use super::records::Records;
use super::session::Session;
use super::table::LeaseTable;
use crate::engine::settings::Limits;
use leasehold_model::session::ToStore;
use leasehold_proto::lease::Lease;
use leasehold_proto::types::{Duid, LinkId};
use smallvec::SmallVec;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Pending,
    Answered,
}

/// The fetches of one connection.
#[derive(Debug, Default)]
pub(super) struct Fetches {
    by_client: BTreeMap<Duid, SmallVec<(LinkId, Stage), 1>>,
    to_send: VecDeque<(LinkId, Duid)>,
    count: usize,
}

impl Fetches {
    /// Drops all fetches when the load completes or the connection closes.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    fn stage(&self, link: LinkId, duid: &[u8]) -> Option<Stage> {
        self.by_client
            .get(duid)?
            .iter()
            .find(|(l, _)| *l == link)
            .map(|(_, stage)| *stage)
    }

    fn enqueue(&mut self, link: LinkId, duid: Duid) {
        self.by_client
            .entry(duid.clone())
            .or_default()
            .push((link, Stage::Pending));
        self.to_send.push_back((link, duid));
        self.count += 1;
    }

    fn mark_answered(&mut self, link: LinkId, duid: &Duid) {
        if let Some((_, stage)) = self
            .by_client
            .get_mut(duid)
            .and_then(|links| links.iter_mut().find(|(l, _)| *l == link))
        {
            *stage = Stage::Answered;
        }
    }

    pub(super) fn drain(&mut self, out: &mut Vec<ToStore>) {
        out.extend(
            self.to_send
                .drain(..)
                .map(|(link, duid)| ToStore::FetchClient { link, duid }),
        );
    }

    /// Returns whether to wait for this client's leases. The first call for a client queues the fetch.
    ///
    /// Returns false if the load is complete, the client is known, its fetch has completed, there is no connection,
    /// or too many clients are waiting (`Limits::held_messages_max`).
    pub(super) fn awaits_fetch(
        &mut self,
        session: &Session,
        records: &Records,
        limits: &Limits,
        link: LinkId,
        duid: &[u8],
    ) -> bool {
        if session.is_loaded() || !session.is_connected() {
            return false;
        }

        match self.stage(link, duid) {
            Some(Stage::Pending) => return true,
            Some(Stage::Answered) => return false,
            None => {}
        }

        // The first load arrives in address order, so a known client may have further leases that are not loaded yet.
        if (session.knows_all() && records.knows_client(link, duid))
            || self.count >= limits.held_messages_max
        {
            return false;
        }

        let Ok(duid) = Duid::new(duid) else {
            return false;
        };
        self.enqueue(link, duid);
        true
    }

    pub(super) fn apply_fetched(
        &mut self,
        session: &Session,
        table: &mut LeaseTable,
        link: LinkId,
        duid: &Duid,
        leases: &[Arc<Lease>],
    ) {
        // Once the load is complete, the stream is more recent than this response.
        if !session.is_loaded() {
            for lease in leases {
                table.apply_lease(session, lease);
            }
            self.mark_answered(link, duid);
        }
    }
}
