//! The leader's pending lookups. Queries for one client are merged, and links take turns, so that a flood of invented
//! clients on one link does not delay the others.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use leasehold_model::host::HostKey;
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1;
use leasehold_store_core::lookups::{LookupResult, RecentResults, Removals};
use leasehold_store_core::manager::ConnectionId;
use leasehold_store_hooks::Failure;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// Maximum clients that wait for one lookup. Each takes under a kilobyte.
const PENDING_MAX: usize = 1 << 17;
/// The clients of a link that may wait even if other links have used up [`PENDING_MAX`].
const PENDING_PER_LINK_MIN: usize = 32;
/// After failures for this many different clients in a row, clients no longer wait for a system that is unavailable.
const FAILURES_UNTIL_DOWN: usize = 3;

/// Results for each connection.
pub(crate) type Results = BTreeMap<ConnectionId, Vec<v1::QueryResult>>;

#[derive(Default)]
pub(crate) struct Waiters {
    /// The latest query from each frontend.
    pub(super) frontends: Vec<(ConnectionId, v1::QueryTag)>,
    pub(crate) operators: Vec<oneshot::Sender<LookupResult>>,
}

/// Shared by a lookup's worker and those who wait for it.
pub(crate) type SharedQueue = Arc<Mutex<LookupQueue>>;

/// One lookup of this node's file.
#[derive(Default)]
pub(crate) struct LookupQueue {
    /// Its settings and counters.
    pub(crate) info: v1::LookupInfo,
    /// Notified when a client is queued.
    pub(crate) wake: Arc<Notify>,
    /// The last invalid answer, and when it came.
    pub(crate) invalid: Option<(LocalTime, String)>,
    /// The last failure unless an answer has followed it, and when it happened.
    pub(crate) failure: Option<(Failure, LocalTime)>,
    /// The DUIDs of the first clients whose lookups have failed since the last answer.
    failed: Vec<Vec<u8>>,
    pub(crate) removals: Removals,
    /// Clients that are queued or being looked up.
    pending: HashMap<HostKey, Waiters>,
    by_link: BTreeMap<String, VecDeque<(HostKey, v1::HostQuery)>>,
    last_link: String,
    pub(crate) results: RecentResults,
}

impl LookupQueue {
    /// Drops everything but the counters, because a term has ended.
    pub(crate) fn clear(&mut self) {
        *self = Self {
            info: std::mem::take(&mut self.info),
            wake: Arc::clone(&self.wake),
            ..Self::default()
        };
    }

    pub(crate) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Why the system is not being asked about each client.
    pub(crate) fn outage(&self) -> Option<&str> {
        let (failure, _) = self.failure.as_ref()?;
        (failure.is_unavailable() && self.failed.len() >= FAILURES_UNTIL_DOWN)
            .then_some(&failure.reason)
    }

    /// Why a client should not wait for its pending lookup.
    pub(crate) fn outage_for(&self, query: &v1::HostQuery) -> Option<&str> {
        let (failure, _) = self.failure.as_ref()?;
        let has_failed = failure.is_unavailable() && self.failed.contains(&query.duid);
        self.outage().or(has_failed.then_some(&failure.reason))
    }

    pub(crate) fn record_response(
        &mut self,
        query: &v1::HostQuery,
        failure: Option<&Failure>,
        now: LocalTime,
    ) {
        self.failure = failure.map(|failure| (failure.clone(), now));
        if failure.is_none() {
            self.failed.clear();
        } else if self.failed.len() < FAILURES_UNTIL_DOWN && !self.failed.contains(&query.duid) {
            self.failed.push(query.duid.clone());
        }
    }

    /// Those who wait for a client, if it is queued or being looked up.
    pub(crate) fn waiters(&mut self, key: &HostKey) -> Option<&mut Waiters> {
        self.pending.get_mut(key)
    }

    /// Queues a client unless it is pending. Returns `None` if there is no room.
    pub(crate) fn push(&mut self, key: HostKey, query: v1::HostQuery) -> Option<&mut Waiters> {
        if !self.pending.contains_key(&key) {
            let of_link = self.by_link.get(&query.link).map_or(0, VecDeque::len);
            if self.pending.len() >= PENDING_MAX && of_link >= PENDING_PER_LINK_MIN {
                return None;
            }

            self.by_link
                .entry(query.link.clone())
                .or_default()
                .push_back((key.clone(), query));
            self.wake.notify_one();
        }
        Some(self.pending.entry(key).or_default())
    }

    /// Takes the next queued client, which stays pending until [`Self::finish`].
    pub(crate) fn pop(&mut self) -> Option<(HostKey, v1::HostQuery)> {
        // Continue with the link after the last one served, and wrap around at the end.
        let later = self
            .by_link
            .range::<str, _>((Bound::Excluded(&*self.last_link), Bound::Unbounded));
        self.last_link = later.chain(&self.by_link).next()?.0.clone();

        let queue = self.by_link.get_mut(&self.last_link)?;
        let next = queue.pop_front();
        if queue.is_empty() {
            self.by_link.remove(&self.last_link);
        }
        next
    }

    /// Marks a client as pending without queueing it. Returns false if it already is.
    pub(crate) fn begin(&mut self, key: &HostKey) -> bool {
        if self.pending.contains_key(key) {
            return false;
        }
        self.pending.insert(key.clone(), Waiters::default());
        true
    }

    /// Ends a client's pending lookup, and adds the result for each frontend that waits for it.
    pub(crate) fn finish(
        &mut self,
        key: HostKey,
        result: &LookupResult,
        now: LocalTime,
        out: &mut Results,
    ) {
        let waiters = self.pending.remove(&key).unwrap_or_default();
        self.results.record(key, result, now);

        for (id, tag) in waiters.frontends {
            out.entry(id).or_default().push(result.for_query(tag));
        }
        for operator in waiters.operators {
            operator.send(result.clone()).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(link: &str, number: usize) -> (HostKey, v1::HostQuery) {
        let key = HostKey::from_bytes(format!("{link} {number}").as_bytes()).unwrap();
        (
            key,
            v1::HostQuery {
                link: link.into(),
                ..Default::default()
            },
        )
    }

    #[test]
    fn failures_for_one_client_are_not_an_outage() {
        let failure = Failure {
            reason: "timed out".into(),
            detail: String::new(),
            kind: leasehold_store_hooks::FailureKind::Unavailable,
        };
        let mut queue = LookupQueue::default();
        for duid in [1, 1, 1, 1, 2, 3] {
            assert_eq!(queue.outage(), None);
            let query = v1::HostQuery {
                duid: vec![duid],
                ..Default::default()
            };
            queue.record_response(&query, Some(&failure), LocalTime::ZERO);
            assert!(queue.outage_for(&query).is_some());
        }
        assert!(queue.outage().is_some());
    }

    #[test]
    fn a_flood_on_one_link_is_bounded_and_does_not_delay_another() {
        let mut queue = LookupQueue::default();
        for number in 0..PENDING_MAX + 100 {
            let (key, query) = client("flooded", number);
            assert_eq!(queue.push(key, query).is_some(), number < PENDING_MAX);
        }
        let (key, query) = client("quiet", 0);
        assert!(
            queue.push(key.clone(), query.clone()).is_some()
                && queue.push(key.clone(), query).is_some()
        );
        assert_eq!(
            queue.pending(),
            PENDING_MAX + 1,
            "the second query was merged"
        );
        assert_eq!(
            [queue.pop().unwrap().0, queue.pop().unwrap().0],
            [client("flooded", 0).0, key]
        );
    }
}
