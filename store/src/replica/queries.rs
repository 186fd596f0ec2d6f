//! Queues the frontends' queries for lookups, and returns the results to them.

use leasehold_model::identity::Identity;
use leasehold_model::lookup::AnswerKeys;
use leasehold_model::network::Link;
use leasehold_proto::v1::{self, LookupOutcome};
use leasehold_store_core::lookups::LookupResult;
use leasehold_store_core::manager::ConnectionId;
use prost::Message;

use super::Replica;
use super::lookups::Results;
use crate::clock;

/// A larger query would not fit in a host, together with the answer.
const QUERY_LEN_MAX: usize = 3072;

impl Replica {
    /// Returns the results that are known at once.
    pub(super) fn receive_queries(
        &mut self,
        id: ConnectionId,
        queries: Vec<v1::TaggedQuery>,
    ) -> Results {
        let mut results = Results::new();
        for tagged in queries {
            if let (Some(tag), Some(query)) = (tagged.tag, tagged.query)
                && let Some(result) = self.receive_query(id, tag, query)
            {
                results.entry(id).or_default().push(result.for_query(tag));
            }
        }
        results
    }

    fn receive_query(
        &mut self,
        id: ConnectionId,
        tag: v1::QueryTag,
        query: v1::HostQuery,
    ) -> Option<LookupResult> {
        let failed = |reason: &str| Some(LookupResult::new(LookupOutcome::Failed, reason));
        let link = self.machine.network()?.link_named(&query.link)?;
        let Some(queue) = self.node_file.lookups.get(&link.lookup.as_ref()?.name) else {
            return failed("it is missing from the leader's file");
        };

        let keys = AnswerKeys::of_client(link, Identity::of_query(&query));
        let Some(keys) = keys.filter(|_| query.encoded_len() <= QUERY_LEN_MAX) else {
            return Some(LookupResult::new(LookupOutcome::Refused, ""));
        };
        let key = keys.pending(&query.duid);

        // While the lookup is pending, the reservations of a stored answer may not have started yet.
        let mut queue = queue.lock();
        if queue.waiters(&key).is_none() {
            if let Some(result) =
                queue
                    .results
                    .result_for(&self.machine, &query, &keys, clock::now())
            {
                return Some(result);
            }
        } else if let Some(reason) = queue.outage_for(&query) {
            return failed(reason);
        }

        let Some(waiters) = queue.push(key, query) else {
            queue.info.skipped += 1;
            return failed("too many clients are waiting");
        };
        waiters.frontends.retain(|(other, _)| *other != id);
        waiters.frontends.push((id, tag));
        None
    }

    /// The links that use a lookup.
    pub(crate) fn links_of(&self, lookup: &str) -> impl Iterator<Item = &Link> {
        let links = self
            .machine
            .network()
            .into_iter()
            .flat_map(|network| &network.links);
        links.filter(move |link| link.lookup.as_ref().is_some_and(|own| own.name == lookup))
    }

    /// The number of a lookup's stored answers.
    pub(crate) fn answers_of(&self, lookup: &str) -> u64 {
        self.links_of(lookup)
            .map(|link| self.machine.answers_on(&link.name) as u64)
            .sum()
    }
}
