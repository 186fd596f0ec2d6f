//! Decides which clients one lookup asks about, during one leadership term.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use leasehold_model::host::{Host, HostKey};
use leasehold_model::identity::Identity;
use leasehold_model::lookup::AnswerKeys;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::v1::{self, LookupOutcome};
use leasehold_store_core::lookups::{LookupResult, answer};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::refresh::Schedule;
use super::request::Requester;
use crate::clock;
use crate::replica::lookups::Results;

const TICK: Duration = Duration::from_millis(250);
/// How often a system that is down is asked about one client.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum clients handled before other tasks get a turn.
const BATCH_MAX: usize = 512;
/// Maximum lookups that have started and not finished. Most of them wait for a commit.
const UNFINISHED_MAX: usize = 4096;

struct Worker<'a> {
    requester: Requester<'a>,
    schedule: Option<Schedule>,
    due: Vec<Arc<Host>>,
    /// The number of stored answers.
    stored: u64,
    recount_at: LocalTime,
    /// The last client that was not looked up because the system is down.
    probe: Option<(HostKey, v1::HostQuery)>,
    probe_at: LocalTime,
    results: Results,
}

/// Which new requests there is room for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Room {
    None,
    WaitingClients,
    RefreshesToo,
}

enum Step {
    Ask(HostKey, Box<v1::HostQuery>),
    /// A client was handled or skipped without a request.
    Skipped,
    Idle,
}

/// Runs until it is cancelled.
pub(super) async fn run(requester: Requester<'_>) {
    let config = requester.config;
    let wake = Arc::clone(&requester.queue.lock().wake);
    let permits = Semaphore::new(config.concurrency);
    let mut worker = Worker {
        requester,
        schedule: config
            .refresh
            .map(|interval| Schedule::new(interval, clock::unix_ms())),
        due: Vec::new(),
        stored: 0,
        recount_at: LocalTime::ZERO,
        probe: None,
        probe_at: LocalTime::ZERO,
        results: Results::new(),
    };

    let mut unfinished = FuturesUnordered::new();
    loop {
        let mut has_more = true;
        for _ in 0..BATCH_MAX {
            let permit = if unfinished.len() < UNFINISHED_MAX {
                permits.try_acquire().ok()
            } else {
                None
            };

            // Refreshes leave most permits to clients that are waiting.
            let room = if permit.is_none() {
                Room::None
            } else if permits.available_permits() >= config.concurrency * 3 / 4 {
                Room::RefreshesToo
            } else {
                Room::WaitingClients
            };

            match (worker.next(room, unfinished.len()), permit) {
                (Step::Ask(key, query), Some(permit)) => {
                    unfinished.push(async move { (key, requester.look_up(&query, permit).await) });
                }
                (Step::Skipped, _) => {}
                _ => {
                    has_more = false;
                    break;
                }
            }
        }
        worker.send_results();

        let is_saturated = permits.available_permits() == 0;
        tokio::select! {
            Some((key, result)) = unfinished.next() => worker.finish(key, &result),
            () = wake.notified() => {}
            _ = permits.acquire(), if is_saturated => {}
            () = sleep(if has_more { Duration::ZERO } else { TICK }) => {}
        }

        for _ in 0..BATCH_MAX {
            let Some(Some((key, result))) = unfinished.next().now_or_never() else {
                break;
            };
            worker.finish(key, &result);
        }
    }
}

impl Worker<'_> {
    fn next(&mut self, room: Room, unfinished: usize) -> Step {
        let now = clock::now();
        if self.recount_at <= now {
            let name = &self.requester.config.name;
            self.stored = self.requester.replica.lock().answers_of(name);
            self.recount_at = now + TICK;
        }

        let outage = self.requester.queue.lock().outage().map(str::to_owned);
        if let Some(reason) = outage {
            return self.next_in_outage(room, &reason, now);
        }
        if room == Room::None {
            return Step::Idle;
        }

        let queued = self.requester.queue.lock().pop();
        let step = match queued {
            Some((key, query)) if self.is_full(&query, unfinished) => {
                self.skip(key, "`answers_limit` is reached")
            }
            Some((key, query)) => Step::Ask(key, Box::new(query)),
            None if room == Room::RefreshesToo => self.next_refresh(),
            None => Step::Idle,
        };

        if let Step::Ask(key, query) = &step {
            self.probe = Some((key.clone(), (**query).clone()));
        }
        step
    }

    /// Lets no client wait for a system that is down, but asks about one from time to time to see whether it is back.
    fn next_in_outage(&mut self, room: Room, reason: &str, now: LocalTime) -> Step {
        let queued = self.requester.queue.lock().pop();
        if let Some((key, query)) = queued {
            self.probe = Some((key.clone(), query));
            return self.skip(key, reason);
        }

        if room != Room::None
            && self.probe_at <= now
            && let Some((key, query)) = &self.probe
            && self.requester.queue.lock().begin(key)
        {
            self.probe_at = now + PROBE_INTERVAL;
            return Step::Ask(key.clone(), Box::new(query.clone()));
        }
        Step::Idle
    }

    fn skip(&mut self, key: HostKey, reason: &str) -> Step {
        self.requester.queue.lock().info.skipped += 1;
        self.finish(key, &LookupResult::new(LookupOutcome::Failed, reason));
        Step::Skipped
    }

    fn finish(&mut self, key: HostKey, result: &LookupResult) {
        if result.changed && result.outcome == LookupOutcome::Accepted {
            self.stored += 1;
        }

        let mut queue = self.requester.queue.lock();
        queue.finish(key, result, clock::now(), &mut self.results);
    }

    fn send_results(&mut self) {
        if !self.results.is_empty() {
            let results = std::mem::take(&mut self.results);
            self.requester.replica.lock().send_results(results);
        }
    }

    /// Whether there is no room for this client's answer.
    fn is_full(&self, query: &v1::HostQuery, unfinished: usize) -> bool {
        if self.stored + (unfinished as u64) < self.requester.config.answers_max as u64 {
            return false;
        }

        // An answer that replaces another needs no room.
        let machine = &self.requester.replica.lock().machine;
        let keys = machine
            .network()
            .and_then(|network| network.link_named(&query.link))
            .and_then(|link| AnswerKeys::of_client(link, Identity::of_query(query)));
        keys.and_then(|keys| machine.answer(&keys)).is_none()
    }

    fn next_refresh(&mut self) -> Step {
        let config = self.requester.config;
        let replica = self.requester.replica.lock();
        let mut queue = self.requester.queue.lock();
        let now = replica.time();
        let machine = &replica.machine;

        if let Some(schedule) = &mut self.schedule
            && self.due.is_empty()
            && !machine.is_rolled_back()
        {
            self.due = schedule.take_due(machine, clock::unix_ms());
        }

        let host = if let Some(held) = queue.removals.next_retry(machine, now) {
            Some(held)
        } else if let Some(due) = self.due.pop() {
            machine
                .host_named(&due.name)
                .filter(|host| is_old(host, config.refresh, now))
        } else {
            return Step::Idle;
        };

        if let Some(host) = host
            && let Some(network) = machine.network()
            && let Some((query, keys)) = answer::query_for(&config.name, network, host)
            && keys.key == host.key
            && queue.begin(&keys.pending(&query.duid))
        {
            return Step::Ask(keys.pending(&query.duid), Box::new(query));
        }
        Step::Skipped
    }
}

/// Whether an answer has been stored for at least half the refresh interval.
fn is_old(host: &Host, refresh: Option<Duration>, now: ClusterTime) -> bool {
    let (Some(answer), Some(interval)) = (host.answer(), refresh) else {
        return false;
    };
    ClusterTime::from_millis(answer.since_ms) + interval / 2 <= now
}
