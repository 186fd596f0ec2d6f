//! Delivers one hook's events during one leadership term, and commits the results in batches.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Fuse, FusedFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::v1::{self, HookEventType};
use leasehold_store_core::machine::{
    Change, ChangedRecord, Command, HookEvent, HookTable, hook_event_type,
};
use leasehold_store_hooks::{
    Accounting, Event, EventType, Failure, FailureKind, HookConfig, Receiver, Target,
};
use tokio::sync::watch;
use tokio::time::sleep;

use super::accounting::{InterimUpdates, client_of, is_superseded};
use super::schedule::Schedule;
use crate::clock;
use crate::history::{self, Clocks};
use crate::outbox::{Backoff, EventLimit, Outbox};
use crate::replica::Replica;
use crate::replica::node_file::OwnHook;
use crate::service::admin::view;

/// The interval between checks for new events, and the minimum between commits.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The number of events read under one lock, rounded up to a whole log entry. Sending also pauses while this many results are waiting.
const BATCH_MAX: usize = 1024;
/// Keeps a program's environment within the kernel's limit.
const GROUP_MAX: usize = 128;
/// The age at which an event that keeps failing is dropped, so that its address's later events can follow.
const RETRY_FOR: Duration = Duration::from_secs(24 * 3600);
/// How long after a delivery the receiver counts as up, even if it ignores other events.
const UP_FOR: Duration = Duration::from_secs(60);

fn wire_type(kind: EventType) -> HookEventType {
    match kind {
        EventType::Assigned => HookEventType::Assigned,
        EventType::Renewed => HookEventType::Renewed,
        EventType::Released => HookEventType::Released,
        EventType::Expired => HookEventType::Expired,
        EventType::Declined => HookEventType::Declined,
    }
}

/// The replicated part of a hook's configuration, sorted so that nodes can compare it.
pub(super) fn settings(config: &HookConfig) -> v1::HookSettings {
    let mut settings = v1::HookSettings {
        name: config.name.clone(),
        events: config
            .events
            .iter()
            .map(|kind| wire_type(*kind).into())
            .collect(),
        links: config.links.clone(),
        pools: config.pools.clone(),
        queue_limit_bytes: config.queue_bytes,
        accounting: matches!(config.target, Target::Radius(_)),
        kea: config.is_kea(),
    };
    settings.events.sort_unstable();
    settings.links.sort();
    settings.pools.sort();
    settings
}

fn payload(replica: &Replica, HookEvent { lease, row, .. }: HookEvent) -> Option<Event> {
    let kind = row.kind();
    let lease = Arc::new(lease);
    let clocks = Clocks {
        time: ClusterTime::from_millis(row.at_ms),
        unix_ms: row.unix_ms,
    };
    let record = ChangedRecord::Lease(Arc::clone(&lease), None);
    let change = history::change(
        &Change {
            made_unix_ms: row.made_unix_ms,
            kind,
            record,
            frontend: None,
        },
        None,
        clocks,
        &replica.wall_clock,
    );

    let accounting = row.session.map(|session| Accounting {
        is_start: (session.cluster_id, session.index, session.place)
            == (row.cluster_id, row.index, row.place),
        session,
        unix_ms: history::made_unix_ms(&change),
        prefix: lease.prefix,
        change: kind,
        client: client_of(&lease, &row.link),
    });

    let mut info = match hook_event_type(kind) {
        HookEventType::Released => {
            view::ended_lease(replica, &lease, LeaseState::Released, clocks.time)
        }
        HookEventType::Expired => {
            view::ended_lease(replica, &lease, LeaseState::Expired, clocks.time)
        }
        HookEventType::Declined => {
            view::ended_lease(replica, &lease, LeaseState::Abandoned, clocks.time)
        }
        _ => view::lease(replica, &lease),
    };

    // Each attempt must send the same times, also after an outage.
    info.clock
        .retain(|reading| reading.cluster_time_ms < row.at_ms);
    info.cluster_time_ms = row.at_ms;
    info.unix_ms = row.unix_ms;
    // The link, pool and session may have been removed while the event was queued.
    info.link_name.clone_from(&row.link);
    info.frontend.clone_from(&row.frontend);
    if info.pool_name.is_empty() && !info.fixed {
        info.pool_name.clone_from(&row.pool);
    }

    let mut holder = v1::Holder {
        link: row.link,
        pool: row.pool,
        ..change.holder?
    };
    // The history omits the address of a directly attached client.
    if let Some(relay) = lease.extra.as_ref().and_then(|extra| extra.relay()) {
        holder.path.get_or_insert_default().peer_address = relay.peer_address.octets().to_vec();
    }

    let name = lease
        .extra
        .as_ref()
        .and_then(|extra| extra.name())
        .unwrap_or_default();
    Some(Event {
        id: format!("{:016x}-{}-{}", row.cluster_id, row.index, row.place),
        kind: EventType::ALL
            .into_iter()
            .find(|known| wire_type(*known) == hook_event_type(kind))?,
        is_requested: row.requested,
        lease: info,
        change: v1::Change {
            index: row.index,
            place: row.place,
            frontend: row.frontend,
            holder: Some(holder),
            ..change
        },
        has_reserved_name: name.dns_state == v1::NameState::FROM_HOST,
        name: name.fqdn,
        link_id: lease.binding.link.0,
        preferred_lifetime_secs: lease.preferred.to_wire(),
        valid_lifetime_secs: lease.valid.to_wire(),
        accounting: accounting.map(Box::new),
    })
}

struct Job {
    /// The delivery in the schedule.
    id: u64,
    queued_at: ClusterTime,
    events: Vec<Event>,
}

#[derive(Default)]
struct Worker {
    id: u64,
    name: String,
    shared: Arc<OwnHook>,
    /// Whether the events of one Reply are delivered together.
    groups_events: bool,
    schedule: Schedule,
    /// The number of the first event that is not in the schedule yet.
    unread: u64,
    /// Applies while the receiver as a whole is unavailable.
    backoff: Backoff,
    /// From the receiver's `Retry-After`.
    paused_until: LocalTime,
    /// Until then, a recent delivery shows that a silent server is up.
    up_until: LocalTime,
    results: v1::HookResults,
    reports: EventLimit,
    drops_reported: u64,
}

/// Runs until it is cancelled.
pub(super) async fn run(
    outbox: &Outbox,
    config: &HookConfig,
    receiver: &Receiver,
    shared: Arc<OwnHook>,
    leader_until: watch::Receiver<LocalTime>,
) {
    // An error from an earlier term is out of date.
    *shared.problem.lock() = None;

    let registered = register(outbox, &shared.settings).await;
    let worker = Worker {
        shared,
        groups_events: config.groups_events(),
        // Records that a RADIUS server cannot store take a whole timeout each, so they leave room for others.
        schedule: Schedule::new(config.concurrency.div_ceil(2)),
        ..registered
    };

    let interim_updates = InterimUpdates {
        replica: outbox.node.replica(),
        receiver,
        hook: worker.id,
        concurrency: config.concurrency,
        leader_until: leader_until.clone(),
    };
    tokio::join!(
        interim_updates.run(),
        deliver(outbox, worker, config, receiver, leader_until)
    );
}

async fn deliver(
    outbox: &Outbox,
    mut worker: Worker,
    config: &HookConfig,
    receiver: &Receiver,
    leader_until: watch::Receiver<LocalTime>,
) {
    let mut in_flight = FuturesUnordered::new();
    let mut committing = std::pin::pin!(Fuse::terminated());
    loop {
        let now = clock::now();
        if now < *leader_until.borrow() && worker.uncommitted() < BATCH_MAX {
            let capacity = worker
                .backoff
                .limit(config.concurrency, now)
                .saturating_sub(in_flight.len());
            let mut replica = outbox.node.replica().lock();
            worker.report_drops(&mut replica, now);
            for job in worker.next_jobs(&replica, capacity, now) {
                in_flight.push(async move { (receiver.deliver(&job.events).await, job) });
            }
        }

        if committing.is_terminated() && worker.uncommitted() > 0 {
            let results = v1::HookResults {
                hook: worker.id,
                ..std::mem::take(&mut worker.results)
            };
            committing.set(commit(outbox, results).fuse());
        }

        tokio::select! {
            Some((result, job)) = in_flight.next() => {
                worker.finish(&mut outbox.node.replica().lock(), &job, result);
            }
            numbers = &mut committing => {
                for number in numbers {
                    worker.schedule.remove(number);
                }
            }
            () = sleep(POLL_INTERVAL) => {}
        }
    }
}

/// Commits the hook's settings unless the machine has them.
async fn register(outbox: &Outbox, settings: &v1::HookSettings) -> Worker {
    loop {
        if let Some((id, hook)) = outbox
            .node
            .replica()
            .lock()
            .machine
            .hooks()
            .named(&settings.name)
            && hook.settings == *settings
        {
            return Worker {
                id,
                name: settings.name.clone(),
                drops_reported: hook.dropped,
                ..Worker::default()
            };
        }

        outbox.commit(Command::PutHook(settings.clone())).await;
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the events' numbers once the results are committed.
async fn commit(outbox: &Outbox, results: v1::HookResults) -> Vec<u64> {
    loop {
        let command = Command::HookResults(results.clone());
        if let (true, ()) = tokio::join!(outbox.commit(command), sleep(POLL_INTERVAL)) {
            return [results.delivered, results.dropped].concat();
        }
    }
}

impl Worker {
    fn uncommitted(&self) -> usize {
        self.results.delivered.len() + self.results.dropped.len()
    }

    fn next_jobs(&mut self, replica: &Replica, capacity: usize, now: LocalTime) -> Vec<Job> {
        // The pending events may contradict later ones that the store has lost.
        if replica.machine.is_rolled_back() {
            return Vec::new();
        }

        let hooks = replica.machine.hooks();
        self.schedule
            .remove_before(hooks.oldest(self.id).unwrap_or(u64::MAX));
        if self.schedule.untried() < capacity {
            self.read_events(hooks);
        }

        let mut jobs = Vec::new();
        while jobs.len() < capacity
            && self.paused_until <= now
            && let Some(id) = self.schedule.take(now, self.backoff.is_failing())
        {
            let mut job = Job {
                id,
                queued_at: ClusterTime::default(),
                events: Vec::new(),
            };
            for (number, _) in self.schedule.events(id) {
                // A full queue may have dropped some of them.
                if let Some(event) = hooks.events_from(self.id, *number).next()
                    && event.number == *number
                {
                    job.queued_at = ClusterTime::from_millis(event.row.at_ms);
                    job.events.extend(payload(replica, event));
                }
            }
            jobs.push(job);
        }
        jobs
    }

    /// Adds queued events to the schedule. A frontend reports the leases of a Reply in one log entry.
    fn read_events(&mut self, hooks: &HookTable) {
        let mut entry = None;
        let mut replies = HashMap::new();
        for (count, HookEvent { number, lease, row }) in
            hooks.events_from(self.id, self.unread).enumerate()
        {
            if entry.replace(row.index) != Some(row.index) {
                if count >= BATCH_MAX {
                    break;
                }
                replies.clear();
            }

            self.unread = number + 1;
            let kind = match hook_event_type(row.kind()) {
                // One Reply can extend some leases and assign others.
                HookEventType::Renewed => HookEventType::Assigned,
                other => other,
            };
            if !self.groups_events || kind == HookEventType::Expired {
                self.schedule.add(number, lease.prefix, None);
                continue;
            }

            let reply = (lease.binding.link, lease.binding.duid, kind);
            let together = replies
                .get(&reply)
                .copied()
                .filter(|id| self.schedule.events(*id).len() < GROUP_MAX);
            replies.insert(reply, self.schedule.add(number, lease.prefix, together));
        }
    }

    fn numbers(&self, job: &Job) -> Vec<u64> {
        self.schedule
            .events(job.id)
            .iter()
            .map(|(number, _)| *number)
            .collect()
    }

    fn finish(&mut self, replica: &mut Replica, job: &Job, result: Result<(), Failure>) {
        let now = clock::now();
        let Err(Failure {
            reason,
            detail,
            kind,
        }) = result
        else {
            self.backoff = Backoff::default();
            self.up_until = now + UP_FOR;
            self.results.delivered.extend(self.numbers(job));
            if !self.schedule.has_failures() && self.shared.problem.lock().take().is_some() {
                self.report(
                    replica,
                    "delivery resumed",
                    "the receiver is accepting events",
                    false,
                    now,
                );
            }
            return;
        };

        // An Interim-Update that the server ignores must not hold up the Stop, which says more.
        let mut records = job
            .events
            .iter()
            .filter_map(|event| event.accounting.as_deref());
        if kind == FailureKind::Unanswered
            && records.any(|record| is_superseded(&replica.machine, self.id, record))
        {
            return self.results.delivered.extend(self.numbers(job));
        }

        // An old event is dropped only if it has failed before while the receiver seems to work. Otherwise a long
        // outage of the receiver would drop events that it could still accept.
        let is_busy = matches!(kind, FailureKind::Busy(_));
        let is_hopeless = !is_busy
            && !self.backoff.is_failing()
            && (kind != FailureKind::Unanswered || now < self.up_until)
            && self.schedule.has_failed(job.id)
            && job.queued_at + RETRY_FOR <= replica.machine.time();

        match kind {
            FailureKind::Busy(delay) => {
                self.paused_until = self.paused_until.max(now + delay);
                self.backoff.record_failure(now);
            }
            FailureKind::Unavailable => self.backoff.record_failure(now),
            FailureKind::Rejected | FailureKind::Failed | FailureKind::Unanswered => {
                self.backoff = Backoff::default()
            }
        }

        let hook = &self.name;
        let dropped = kind == FailureKind::Rejected || is_hopeless;
        let id = job.events.first().map_or("", |event| &event.id);
        // Log reference: A hook's receiver did not accept an event, which is retried unless `dropped` is true. `detail`
        // has the connection error or the program's error output. See `leasehold hooks`.
        tracing::warn!(
            event = "hook_failed",
            hook,
            id,
            reason,
            detail,
            dropped,
            "cannot deliver a lease event"
        );

        if dropped {
            return self.results.dropped.extend(self.numbers(job));
        }
        self.schedule.retry_later(job.id, is_busy, now);
        let earlier = self.shared.problem.lock().replace(reason.clone());
        if earlier.is_none() {
            self.report(replica, "delivery failing", &reason, true, now);
        }
    }

    fn report_drops(&mut self, replica: &mut Replica, now: LocalTime) {
        let dropped = replica
            .machine
            .hooks()
            .named(&self.name)
            .map_or(0, |(_, hook)| hook.dropped);
        if dropped <= self.drops_reported {
            return;
        }

        let total = format!("{dropped} in total");
        if self.report(replica, "events dropped", &total, true, now) {
            self.drops_reported = dropped;
        }
    }

    /// Records an event in the event log. Returns false if the rate limit suppressed it.
    fn report(
        &mut self,
        replica: &mut Replica,
        what: &'static str,
        why: &str,
        is_alarm: bool,
        now: LocalTime,
    ) -> bool {
        let is_due = self.reports.admit(what, now);
        if is_due {
            replica.record_event(&format!("hook {}", self.name), what, why, is_alarm);
        }
        is_due
    }
}
