//! Decides which clients one lookup asks about, during one leadership term.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use leasehold_model::host::{Host, HostKey};
use leasehold_model::lookup::AnswerKeys;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::v1::{self, LookupOutcome};
use leasehold_store_core::lookups::{LookupResult, answer};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::refresh::Schedule;
use super::request::Requester;
use crate::clock;
use crate::replica::Replica;
use crate::replica::queries::Results;

const TICK: Duration = Duration::from_millis(250);
/// How often a system that is down is asked about one client.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum clients handled under one lock.
const BATCH_MAX: usize = 512;
/// Maximum lookups that have started and not finished. Most of them wait for a commit.
const UNFINISHED_MAX: usize = 4096;

struct Worker<'a> {
    requester: Requester<'a>,
    schedule: Option<Schedule>,
    due: Vec<Arc<Host>>,
    /// The number of stored answers, and when to count them again.
    stored: (u64, LocalTime),
    /// The last client that was not looked up because the system is down.
    probe: Option<(HostKey, v1::HostQuery)>,
    probe_at: LocalTime,
    results: Results,
}

/// Runs until it is cancelled.
pub(super) async fn run(requester: Requester<'_>) {
    let Requester {
        replica, config, ..
    } = requester;
    let Some(wake) = replica
        .lock()
        .lookups
        .get(&config.name)
        .map(|queue| Arc::clone(&queue.wake))
    else {
        return;
    };
    let permits = Semaphore::new(config.concurrency);
    let mut worker = Worker {
        requester,
        schedule: config
            .refresh
            .map(|interval| Schedule::new(interval, clock::unix_ms())),
        due: Vec::new(),
        stored: (0, LocalTime::ZERO),
        probe: None,
        probe_at: LocalTime::ZERO,
        results: Results::new(),
    };
    let (mut unfinished, mut finished) = (FuturesUnordered::new(), Vec::new());
    loop {
        let mut has_more = true;
        {
            let replica = &mut *replica.lock();
            for (key, result) in finished.drain(..) {
                let result: LookupResult = result;
                worker.stored.0 +=
                    u64::from(result.changed && result.outcome == LookupOutcome::Accepted);
                replica.finish_lookup(&config.name, key, &result, &mut worker.results);
            }
            for _ in 0..BATCH_MAX {
                let permit = if unfinished.len() < UNFINISHED_MAX {
                    permits.try_acquire().ok()
                } else {
                    None
                };
                // Refreshes leave most permits to clients that are waiting.
                let may_refresh = permits.available_permits() >= config.concurrency * 3 / 4;
                match (
                    worker.next(replica, permit.is_some(), may_refresh, unfinished.len()),
                    permit,
                ) {
                    (Step::Ask(key, query), Some(permit)) => {
                        unfinished
                            .push(async move { (key, requester.look_up(&query, permit).await) });
                    }
                    (Step::Skipped, _) => {}
                    _ => {
                        has_more = false;
                        break;
                    }
                }
            }
            replica.send_results(std::mem::take(&mut worker.results));
        }
        let is_saturated = permits.available_permits() == 0;
        tokio::select! {
            Some(next) = unfinished.next() => finished.push(next),
            () = wake.notified() => {}
            _ = permits.acquire(), if is_saturated => {}
            () = sleep(if has_more { Duration::ZERO } else { TICK }) => {}
        }
        while finished.len() < BATCH_MAX
            && let Some(Some(next)) = unfinished.next().now_or_never()
        {
            finished.push(next);
        }
    }
}

enum Step {
    Ask(HostKey, Box<v1::HostQuery>),
    /// A client was handled or skipped without a request.
    Skipped,
    Idle,
}

impl Worker<'_> {
    fn next(
        &mut self,
        replica: &mut Replica,
        may_ask: bool,
        may_refresh: bool,
        unfinished: usize,
    ) -> Step {
        let (name, now) = (&self.requester.config.name, clock::now());
        if self.stored.1 <= now {
            self.stored = (replica.answers_of(name), now + TICK);
        }
        let Some(queue) = replica.lookups.get_mut(name) else {
            return Step::Idle;
        };
        if let Some(reason) = queue.outage().map(str::to_owned) {
            if let Some((key, query)) = queue.pop() {
                self.probe = Some((key.clone(), query));
                return self.skip(replica, key, &reason);
            }
            if may_ask
                && self.probe_at <= now
                && let Some((key, query)) = self.probe.clone().filter(|(key, _)| queue.begin(key))
            {
                self.probe_at = now + PROBE_INTERVAL;
                return Step::Ask(key, Box::new(query));
            }
            return Step::Idle;
        }
        if !may_ask {
            return Step::Idle;
        }
        let step = match queue.pop() {
            Some((key, query)) if self.is_full(replica, &query, unfinished) => {
                self.skip(replica, key, "`answers_limit` is reached")
            }
            Some((key, query)) => Step::Ask(key, Box::new(query)),
            None if may_refresh => self.next_refresh(replica),
            None => Step::Idle,
        };
        if let Step::Ask(key, query) = &step {
            self.probe = Some((key.clone(), (**query).clone()));
        }
        step
    }

    fn skip(&mut self, replica: &mut Replica, key: HostKey, reason: &str) -> Step {
        let name = &self.requester.config.name;
        if let Some(queue) = replica.lookups.get_mut(name) {
            queue.info.skipped += 1;
        }
        replica.finish_lookup(
            name,
            key,
            &LookupResult::new(LookupOutcome::Failed, reason),
            &mut self.results,
        );
        Step::Skipped
    }

    /// Whether there is no room for this client's answer.
    fn is_full(&self, replica: &Replica, query: &v1::HostQuery, unfinished: usize) -> bool {
        let machine = &replica.machine;
        let stored = || {
            let link = machine.network()?.link_named(&query.link)?;
            machine.answer(&AnswerKeys::of_client(
                link,
                &query.duid,
                query.relay_data(),
            )?)
        };
        self.stored.0 + unfinished as u64 >= self.requester.config.answers_max as u64
            && stored().is_none()
    }

    fn next_refresh(&mut self, replica: &mut Replica) -> Step {
        let config = self.requester.config;
        let now = replica.time();
        let machine = &replica.machine;
        let Some(queue) = replica.lookups.get_mut(&config.name) else {
            return Step::Idle;
        };

        if let Some(schedule) = &mut self.schedule
            && self.due.is_empty()
            && !machine.is_rolled_back()
        {
            self.due = schedule.take_due(machine, clock::unix_ms());
        }

        let is_old = |host: &&Arc<Host>| {
            let since = host
                .answer()
                .map(|answer| ClusterTime::from_millis(answer.since_ms));
            since
                .zip(config.refresh)
                .is_some_and(|(since, interval)| since + interval / 2 <= now)
        };
        let host = if let Some(held) = queue.removals.next_retry(machine, now) {
            Some(held)
        } else if let Some(due) = self.due.pop() {
            machine.host_named(&due.name).filter(is_old)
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
