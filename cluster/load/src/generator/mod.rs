//! Schedules the clients of a load run on the packet thread.
//!
//! The generator is a [`PacketHandler`] for the frontend's packet loop, which provides the clock and batched I/O. At
//! most `in_flight` clients await a response at a time.

mod responses;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddrV6;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_frontend::io::receive::Received;
use leasehold_frontend::io::{Outbox, PacketHandler, ReplyPath, SendLimit, Waker};
use leasehold_frontend_core::codec::encode::Writer;
use leasehold_proto::time::LocalTime;

use crate::avalanche::{Avalanche, AvalancheReport, AvalancheTally, Cohort};
use crate::client::{Client, Phase, PollOutcome};
use crate::message::{ClientDuid, MESSAGE_LEN_MAX};
use crate::oracle::{ClientNumber, Oracle};
use crate::plan::Plan;
use crate::stats::{Exchange, Progress, Snapshot, Stats};
use crate::validation::ReceivedLease;

/// Maximum datagrams sent per tick before responses are read.
const SENT_PER_TICK_MAX: usize = 256;

/// Maximum backlog that the generator makes up after falling behind the target rate.
const CATCH_UP_MAX: Duration = Duration::from_millis(100);

/// Time limit for returning clients to obtain their leases before an avalanche.
const WARM_UP_TIMEOUT: Duration = Duration::from_secs(300);

/// Pause between the warm-up and the avalanche.
const SETTLE_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    NotStarted,
    /// An avalanche's returning clients obtain their leases. Ends early once all have them.
    WarmingUp {
        until: LocalTime,
    },
    /// The servers finish processing the warm-up leases.
    Settling {
        until: LocalTime,
    },
    /// The measurement period, during which exchanges are started.
    Running {
        until: LocalTime,
    },
    /// Releasing leases and waiting for outstanding responses.
    Draining {
        until: LocalTime,
    },
    Finished,
}

/// How long clients have been waiting for a response.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Waits {
    pub(crate) new_lease: Duration,
    pub(crate) renewal: Duration,
}

/// All clients of a run.
#[derive(Debug)]
pub(crate) struct Generator {
    pub(crate) plan: Plan,
    pub(crate) clients: Vec<Client>,
    pub(crate) stats: Stats,
    pub(crate) started: LocalTime,
    /// The end of the measurement period.
    pub(crate) ended: LocalTime,
    /// Exchanges completed by `ended`.
    pub(crate) exchanges_in_time: u64,
    /// New leases obtained by `ended`.
    pub(crate) leases_in_time: u64,
    /// The longest outstanding waits at `ended`.
    pub(crate) still_waiting: Waits,
    paths: Vec<ReplyPath>,
    /// Each client's timer deadline, or `NEVER`.
    scheduled: Vec<LocalTime>,
    /// The same timers, ordered by deadline.
    timers: BTreeSet<(LocalTime, ClientNumber)>,
    /// Queue of clients that are ready to start an exchange.
    ready: VecDeque<ClientNumber>,
    in_flight: u32,
    bound: u32,
    next_start: LocalTime,
    /// Time between exchange starts. `None` means no rate limit.
    interval: Option<Duration>,
    in_flight_max: Option<u32>,
    stage: Stage,
    avalanche: Option<AvalancheTally>,
    oracle: Oracle,
    /// Clients waiting for a new lease or a renewal, oldest first. Answered entries are removed lazily.
    waiting_new: VecDeque<(LocalTime, ClientNumber)>,
    waiting_renewal: VecDeque<(LocalTime, ClientNumber)>,
    progress: Arc<Progress>,
    waker: Waker,
    message: Vec<u8>,
    promises: Vec<ReceivedLease>,
}

impl Generator {
    pub(crate) fn new(plan: Plan, progress: Arc<Progress>, waker: Waker) -> Self {
        let clients = (0..plan.clients)
            .map(|n| {
                let seed = plan.seed ^ (u64::from(n) * 0x1_0000_0001);
                Client::new(
                    ClientDuid::new(plan.run_number(), n),
                    n,
                    &plan.behaviour,
                    seed,
                )
            })
            .collect();

        Self {
            paths: plan.target.paths(),
            scheduled: vec![LocalTime::NEVER; plan.clients as usize],
            timers: BTreeSet::new(),
            ready: (0..plan.clients).collect(),
            clients,
            stats: Stats::new(),
            started: LocalTime::ZERO,
            ended: LocalTime::ZERO,
            exchanges_in_time: 0,
            leases_in_time: 0,
            still_waiting: Waits::default(),
            interval: plan.rate_per_sec.map(interval),
            in_flight_max: plan.in_flight,
            in_flight: 0,
            bound: 0,
            next_start: LocalTime::ZERO,
            stage: Stage::NotStarted,
            avalanche: None,
            oracle: Oracle::new(),
            waiting_new: VecDeque::new(),
            waiting_renewal: VecDeque::new(),
            progress,
            waker,
            message: Vec::with_capacity(MESSAGE_LEN_MAX),
            promises: Vec::new(),
            plan,
        }
    }

    pub(crate) fn clients_waiting(&self) -> u64 {
        self.in_flight.into()
    }

    pub(crate) fn responses_by_server(&self) -> BTreeMap<SocketAddrV6, u64> {
        self.progress.shares.by_server()
    }

    /// The results of the avalanche so far, if there is one.
    pub(crate) fn avalanche_report(&self) -> Option<AvalancheReport> {
        self.avalanche.as_ref().map(AvalancheTally::report)
    }

    /// Changes one client, and updates the counters, the queues and the timer that depend on its state.
    fn update_client<T>(&mut self, number: ClientNumber, change: impl FnOnce(&mut Self) -> T) -> T {
        let index = number as usize;
        let before = self.clients[index].phase();
        let outcome = change(self);

        let client = &self.clients[index];
        let after = client.phase();
        self.in_flight =
            self.in_flight + u32::from(after.is_waiting()) - u32::from(before.is_waiting());
        self.bound =
            self.bound + u32::from(after == Phase::Bound) - u32::from(before == Phase::Bound);

        if before != after
            && let Some(since) = client.waiting_since()
        {
            match after {
                Phase::Soliciting => self.waiting_new.push_back((since, number)),
                Phase::Renewing => self.waiting_renewal.push_back((since, number)),
                _ => {}
            }
        }
        self.schedule(number, client.next_deadline());
        outcome
    }

    /// Sets or replaces a client's timer.
    fn schedule(&mut self, number: ClientNumber, at: LocalTime) {
        // Skip renewal timers that fall after the run, because a timer per client would slow the generator.
        let is_needless = matches!(self.stage, Stage::Running { until } if at > until)
            && self.clients[number as usize].phase() == Phase::Bound;
        let at = if is_needless { LocalTime::NEVER } else { at };

        let before = std::mem::replace(&mut self.scheduled[number as usize], at);
        if before != at {
            self.timers.remove(&(before, number));
            if at != LocalTime::NEVER {
                self.timers.insert((at, number));
            }
        }
    }

    /// Polls a client and sends its message to every server.
    fn poll(&mut self, now: LocalTime, number: ClientNumber, out: &mut Outbox) {
        let polled = self.update_client(number, |this| {
            let client = &mut this.clients[number as usize];
            let mut writer = Writer::new(&mut this.message, MESSAGE_LEN_MAX);
            let mut polled = PollOutcome::default();
            let behaviour = &this.plan.behaviour;
            let written = this.plan.target.wrap(number, &mut writer, |writer| {
                polled = client.poll(now, behaviour, writer)?;
                Ok(())
            });
            if written.is_err() {
                // A binding with many leases may not fit in a datagram. Drop the message but keep the timers running.
                this.stats.discard("own_message_too_long");
                polled.sent = None;
            }
            polled
        });
        self.stats.expired += u64::from(polled.expired);

        let Some(sent) = polled.sent else { return };
        if sent.is_retransmission {
            *self
                .stats
                .retransmissions
                .entry(sent.kind.name())
                .or_default() += 1;
            // The cached source address may have been removed.
            for path in self.paths.iter_mut() {
                path.source = None;
            }
        }

        for path in &self.paths {
            self.stats.sent += 1;
            out.push(&self.message, *path);
        }
    }

    /// Fires due timers. Bound clients that have reached T1 are queued; others are polled immediately.
    fn fire_timers(&mut self, now: LocalTime, out: &mut Outbox) {
        while out.len() < SENT_PER_TICK_MAX
            && let Some((at, number)) = self.timers.first().copied()
            && at <= now
        {
            self.schedule(number, LocalTime::NEVER);
            if self.clients[number as usize].phase() == Phase::Bound {
                match self.stage {
                    Stage::Running { .. } if self.plan.renews_when_due => {
                        self.poll(now, number, out)
                    }
                    Stage::Running { .. } => self.ready.push_back(number),
                    _ => {}
                }
            } else {
                self.poll(now, number, out);
            }
        }
    }

    /// Starts exchanges for ready clients, within the rate and in-flight limits.
    fn start_exchanges(&mut self, now: LocalTime, out: &mut Outbox) {
        if let Some(interval) = self.interval {
            // An avalanche must reach its full size, so it may catch up over its whole window.
            let catch_up_max = self
                .plan
                .avalanche
                .map_or(CATCH_UP_MAX, |avalanche| avalanche.window);
            self.next_start = self.next_start.max(now - catch_up_max.max(interval));
        }

        while out.len() < SENT_PER_TICK_MAX && self.can_start(now) {
            let Some(number) = self.ready.pop_front() else {
                break;
            };
            if let Some(interval) = self.interval {
                self.next_start = self.next_start + interval;
            }

            match (self.clients[number as usize].phase(), self.stage) {
                (Phase::Bound, Stage::Running { .. }) if self.avalanche.is_some() => {
                    self.start_returning(now, number, out);
                }
                (Phase::Idle, Stage::Running { .. } | Stage::WarmingUp { .. }) => {
                    if let Some(tally) = &mut self.avalanche {
                        tally.record_start(now);
                    }
                    self.update_client(number, |this| this.clients[number as usize].start(now));
                    self.poll(now, number, out);
                }
                (Phase::Bound, Stage::Running { .. }) if !self.plan.cycle => {
                    self.poll(now, number, out)
                }
                (Phase::Bound, Stage::Draining { .. }) if self.plan.release_at_end => {
                    // The grace period runs from the last Release, however many there are.
                    self.stage = Stage::Draining {
                        until: now.max(self.next_start) + self.plan.grace,
                    };
                    self.release(now, number, out);
                }
                (Phase::Bound, _) => self.release(now, number, out),
                _ => {}
            }
        }
    }

    fn can_start(&self, now: LocalTime) -> bool {
        let paced = self.interval.is_none() || self.next_start <= now;
        paced && self.in_flight_max.is_none_or(|max| self.in_flight < max)
    }

    /// Starts the Renew or Rebind of a returning avalanche client.
    fn start_returning(&mut self, now: LocalTime, number: ClientNumber, out: &mut Outbox) {
        let Some(tally) = &mut self.avalanche else {
            return;
        };
        tally.record_start(now);
        let rebind = tally.cohort(number) == Cohort::Rebind;
        self.update_client(number, |this| {
            this.clients[number as usize].extend(now, rebind)
        });
        self.poll(now, number, out);
    }

    fn release(&mut self, now: LocalTime, number: ClientNumber, out: &mut Outbox) {
        for (_, lease) in self.clients[number as usize].leases() {
            self.oracle.record_release(number, lease.prefix);
        }
        self.update_client(number, |this| this.clients[number as usize].release(now));
        self.poll(now, number, out);
    }

    fn advance_stage(&mut self, now: LocalTime) {
        match self.stage {
            Stage::NotStarted => {
                self.started = now;
                self.next_start = now;
                self.stage = match &self.plan.avalanche {
                    None => Stage::Running {
                        until: now + self.plan.duration,
                    },
                    Some(avalanche) => {
                        self.ready
                            .retain(|number| avalanche.cohort(*number) != Cohort::Solicit);
                        Stage::WarmingUp {
                            until: now + WARM_UP_TIMEOUT,
                        }
                    }
                };
            }
            Stage::WarmingUp { until }
                if now >= until || self.stop_requested() || self.is_idle() =>
            {
                self.ready.clear();
                self.stage = Stage::Settling {
                    until: now + SETTLE_TIME,
                };
            }
            Stage::Settling { until } if now >= until || self.stop_requested() => {
                self.start_avalanche(now)
            }
            Stage::Running { until }
                if now >= until || self.stop_requested() || self.is_avalanche_complete() =>
            {
                self.start_draining(now);
            }
            Stage::Draining { until } if now >= until || self.is_idle() => {
                self.stage = Stage::Finished;
                self.progress.finished.store(true, Ordering::Release);
                self.waker.stop();
            }
            _ => {}
        }
    }

    /// Ends the measurement period, and queues the clients that release their leases.
    fn start_draining(&mut self, now: LocalTime) {
        self.ended = now;
        self.exchanges_in_time = self.stats.exchanges_done();
        self.leases_in_time = self.stats.new_lease.histogram.len();
        self.still_waiting = self.longest_waits(now);

        self.stage = Stage::Draining {
            until: now + self.plan.grace,
        };
        self.next_start = self.next_start.min(now);
        self.ready.clear();

        if self.plan.release_at_end || self.plan.cycle {
            // Clients that get no lease stay in flight, so raise the limit by their number.
            self.in_flight_max = self
                .in_flight_max
                .map(|max| max.saturating_add(self.in_flight));
            let bound = self
                .clients
                .iter()
                .zip(0..)
                .filter(|(client, _)| client.phase() == Phase::Bound);
            self.ready = bound.map(|(_, number)| number).collect();
        }
    }

    fn stop_requested(&self) -> bool {
        self.progress.stop.load(Ordering::Relaxed)
    }

    fn is_idle(&self) -> bool {
        self.ready.is_empty() && self.in_flight == 0
    }

    fn is_avalanche_complete(&self) -> bool {
        self.avalanche
            .as_ref()
            .is_some_and(AvalancheTally::is_complete)
    }

    /// Starts the avalanche, and resets all counters.
    fn start_avalanche(&mut self, now: LocalTime) {
        let Some(avalanche) = self.plan.avalanche else {
            return;
        };

        // A client that could not get a lease beforehand counts as new.
        let cohort = |(client, number): (&Client, ClientNumber)| match client.phase() {
            Phase::Bound => avalanche.cohort(number),
            _ => Cohort::Solicit,
        };
        let cohorts = self.clients.iter().zip(0..).map(cohort).collect();
        self.avalanche = Some(AvalancheTally::new(now, cohorts));

        self.ready = Avalanche::order(self.plan.clients, self.plan.seed).into();
        self.interval = Some(interval(avalanche.rate_per_sec(self.plan.clients)));
        self.in_flight_max = None;
        self.stats = Stats::new();
        self.progress.shares.reset();

        self.started = now;
        self.next_start = now;
        self.stage = Stage::Running {
            until: now + self.plan.duration,
        };
    }

    /// The longest current waits.
    fn longest_waits(&mut self, now: LocalTime) -> Waits {
        let renews = |phase: Phase| matches!(phase, Phase::Renewing | Phase::Rebinding);
        Waits {
            new_lease: longest_wait(now, &mut self.waiting_new, &self.clients, |phase| {
                !renews(phase)
            }),
            renewal: longest_wait(now, &mut self.waiting_renewal, &self.clients, renews),
        }
    }

    fn publish_progress(&mut self, now: LocalTime) {
        let waits = self.longest_waits(now);
        let stats = &self.stats;
        let done = |exchange: Exchange| stats.exchanges[exchange as usize].histogram.len();
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let end = if self.ended > LocalTime::ZERO {
            self.ended
        } else {
            now
        };

        self.progress.show(&Snapshot {
            elapsed_ms: ms(end.saturating_since(self.started)),
            exchanges: stats.exchanges_done(),
            leases_given: stats.new_lease.histogram.len(),
            renewals_answered: stats.renewal.histogram.len(),
            releases_answered: done(Exchange::Release),
            retransmissions: stats.retransmissions.values().sum(),
            clients_bound: self.bound.into(),
            clients_waiting: self.in_flight.into(),
            waiting_new_lease_ms: ms(waits.new_lease),
            waiting_renewal_ms: ms(waits.renewal),
            longest_new_lease_ms: ms(stats.new_lease.longest.max(waits.new_lease)),
            longest_renewal_ms: ms(stats.renewal.longest.max(waits.renewal)),
            leases_lost: stats.lost,
            leases_expired: stats.expired,
            refusals: stats.refused.values().sum(),
            wrong_answers: stats.faults.values().sum(),
            double_promises: stats.duplicates,
        });
    }
}

/// How long the first client in `queue` that still waits in a matching phase has waited. Removes the entries before it.
fn longest_wait(
    now: LocalTime,
    queue: &mut VecDeque<(LocalTime, ClientNumber)>,
    clients: &[Client],
    is_matching: impl Fn(Phase) -> bool,
) -> Duration {
    // Each entry is removed only once, so this is cheap on average.
    while let Some((since, number)) = queue.front() {
        let client = &clients[*number as usize];
        if client.waiting_since() == Some(*since) && is_matching(client.phase()) {
            return now.saturating_since(*since);
        }
        queue.pop_front();
    }
    Duration::ZERO
}

fn interval(rate_per_sec: f64) -> Duration {
    Duration::from_secs_f64(1.0 / rate_per_sec)
}

impl PacketHandler for Generator {
    fn handle(&mut self, now: LocalTime, packet: &Received<'_>, out: &mut Outbox) {
        // Cache the source address. Having the kernel select it for every message costs a tenth of the generator's
        // time.
        if let Some(path) = self
            .paths
            .iter_mut()
            .find(|path| path.destination == packet.source)
        {
            path.source = Some(packet.destination)
                .filter(|local| !local.is_unicast_link_local() && !local.is_multicast());
        }

        self.handle_response(now, packet.bytes, packet.source, out);
    }

    fn tick(&mut self, now: LocalTime, out: &mut Outbox) {
        self.advance_stage(now);
        self.fire_timers(now, out);
        self.start_exchanges(now, out);
        self.publish_progress(now);
    }

    fn send_limit(&self) -> SendLimit {
        SendLimit::NONE
    }

    fn next_deadline(&self) -> Option<LocalTime> {
        let timer = self.timers.first().map_or(LocalTime::NEVER, |(at, _)| *at);
        let below_limit = self.in_flight_max.is_none_or(|max| self.in_flight < max);
        let start = if self.ready.is_empty() || !below_limit {
            LocalTime::NEVER
        } else if self.interval.is_some() {
            self.next_start
        } else {
            LocalTime::ZERO
        };

        let stage = match self.stage {
            Stage::NotStarted => LocalTime::ZERO,
            Stage::WarmingUp { until }
            | Stage::Settling { until }
            | Stage::Running { until }
            | Stage::Draining { until } => until,
            Stage::Finished => LocalTime::NEVER,
        };
        Some(timer.min(start).min(stage))
    }
}
