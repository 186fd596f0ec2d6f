//! Runs all clients of a load on the packet thread: who starts when, and what is sent.
//!
//! It is a [`PacketHandler`] of the frontend's packet loop, which reads the clock, and receives and sends in batches.
//! At most `in_flight` clients wait for an answer at a time.

mod answers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddrV6;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_frontend::codec::encode::Writer;
use leasehold_frontend::io::receive::Received;
use leasehold_frontend::io::{Outbox, PacketHandler, ReplyPath, SendLimit, Waker};
use leasehold_proto::time::LocalTime;

use super::avalanche::{Avalanche, AvalancheReport, AvalancheTally, Part};
use super::client::{Client, Phase, Polled};
use super::judge::AnsweredLease;
use super::message::{ClientDuid, MESSAGE_LEN_MAX};
use super::oracle::{ClientNumber, Oracle};
use super::plan::Plan;
use super::stats::{Exchange, Progress, Snapshot, Stats};

/// How many datagrams are sent in one turn. Then answers are read.
const SENT_PER_TURN_MAX: usize = 256;

/// How far the generator may catch up if it falls behind the pace.
const CATCH_UP_MAX: Duration = Duration::from_millis(100);

/// How long clients may take to get the leases with which they return in an avalanche.
const PREPARING_MAX: Duration = Duration::from_secs(300);

/// The pause between the last of these leases and the avalanche.
const SETTLING: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The run has yet to begin.
    Fresh,
    /// Clients of an avalanche get the leases with which they return. Ends when all have them, or at this time.
    Preparing { until: LocalTime },
    /// The servers have until this time to finish their work on these leases.
    Settling { until: LocalTime },
    /// Exchanges are begun until this time.
    Running { until: LocalTime },
    /// Leases are released and answers are awaited, until this time at the latest.
    Ending { until: LocalTime },
    /// The run has ended.
    Over,
}

/// All clients of a run.
#[derive(Debug)]
pub(super) struct Generator {
    pub(super) plan: Plan,
    pub(super) clients: Vec<Client>,
    pub(super) stats: Stats,
    pub(super) began: LocalTime,
    /// When the last exchange could begin. This is the end of the measurement.
    pub(super) ended: LocalTime,
    /// Exchanges and new leases completed until then.
    pub(super) done_in_time: (u64, u64),
    /// The longest waits of clients without an answer at that time: for a new lease, and for a renewal.
    pub(super) still_waiting: (Duration, Duration),
    paths: Vec<ReplyPath>,
    /// For each client, when its timer is due. `NEVER` if none is set.
    scheduled: Vec<LocalTime>,
    /// The same, in the order in which they are due.
    timers: BTreeSet<(LocalTime, ClientNumber)>,
    /// Clients that are ready to begin an exchange, in the order in which they became ready.
    ready: VecDeque<ClientNumber>,
    in_flight: u32,
    bound: u32,
    next_start: LocalTime,
    /// The time between the starts of two exchanges. `None`: no limit.
    interval: Option<Duration>,
    in_flight_max: Option<u32>,
    stage: Stage,
    avalanche: Option<AvalancheTally>,
    oracle: Oracle,
    /// Clients in the order in which they began to wait for a new lease or a renewal. Some have their answer already.
    waiting_new: VecDeque<(LocalTime, ClientNumber)>,
    waiting_renewal: VecDeque<(LocalTime, ClientNumber)>,
    progress: Arc<Progress>,
    waker: Waker,
    message: Vec<u8>,
    promises: Vec<AnsweredLease>,
}

impl Generator {
    pub(super) fn new(plan: Plan, progress: Arc<Progress>, waker: Waker) -> Self {
        let clients = (0..plan.clients)
            .map(|n| {
                let seed = plan.seed ^ (u64::from(n) * 0x1_0000_0001);
                Client::new(ClientDuid::new(plan.run(), n), n, &plan.behaviour, seed)
            })
            .collect();
        Self {
            paths: plan.target.paths(),
            scheduled: vec![LocalTime::NEVER; plan.clients as usize],
            timers: BTreeSet::new(),
            ready: (0..plan.clients).collect(),
            clients,
            stats: Stats::new(),
            began: LocalTime::ZERO,
            ended: LocalTime::ZERO,
            done_in_time: (0, 0),
            still_waiting: (Duration::ZERO, Duration::ZERO),
            interval: plan.rate_per_sec.map(interval),
            in_flight_max: plan.in_flight,
            in_flight: 0,
            bound: 0,
            next_start: LocalTime::ZERO,
            stage: Stage::Fresh,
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

    /// How many clients wait for an answer.
    pub(super) fn clients_waiting(&self) -> u64 {
        self.in_flight.into()
    }

    /// The number of answers from each server.
    pub(super) fn answers_by_server(&self) -> BTreeMap<SocketAddrV6, u64> {
        self.progress.shares.by_server()
    }

    /// The results of the avalanche so far, if there is one.
    pub(super) fn avalanche_report(&self) -> Option<AvalancheReport> {
        self.avalanche.as_ref().map(AvalancheTally::report)
    }

    /// Changes one client, and updates the counters, the queues and the timer that depend on its state.
    fn change<T>(&mut self, number: ClientNumber, change: impl FnOnce(&mut Self) -> T) -> T {
        let index = number as usize;
        let before = self.clients[index].phase();
        let outcome = change(self);
        let client = &self.clients[index];
        let after = client.phase();
        self.in_flight = self.in_flight + u32::from(after.is_asking()) - u32::from(before.is_asking());
        self.bound = self.bound + u32::from(after == Phase::Bound) - u32::from(before == Phase::Bound);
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

    /// Sets a client's timer in place of the one before.
    fn schedule(&mut self, number: ClientNumber, at: LocalTime) {
        // Nobody renews after the run, and a timer for each client would slow the generator.
        let is_needless = matches!(self.stage, Stage::Running { until } if at > until)
            && self.clients[number as usize].phase() == Phase::Bound;
        let at = if is_needless { LocalTime::NEVER } else { at };
        let before = std::mem::replace(&mut self.scheduled[number as usize], at);
        if before != at {
            self.timers.remove(&(before, number));
            self.timers.extend((at != LocalTime::NEVER).then_some((at, number)));
        }
    }

    /// Lets a client do what is due, and sends its message to every server.
    fn poll(&mut self, now: LocalTime, number: ClientNumber, out: &mut Outbox) {
        let polled = self.change(number, |all| {
            let client = &mut all.clients[number as usize];
            let mut writer = Writer::new(&mut all.message, MESSAGE_LEN_MAX);
            let mut polled = Polled::default();
            let behaviour = &all.plan.behaviour;
            let written = all.plan.target.wrap(number, &mut writer, |writer| {
                polled = client.poll(now, behaviour, writer)?;
                Ok(())
            });
            if written.is_err() {
                // A binding with many leases may not fit into a datagram. Then it is not sent, and its timers go on.
                all.stats.discard("own_message_too_long");
                polled.sent = None;
            }
            polled
        });
        self.stats.expired += u64::from(polled.expired);
        let Some(sent) = polled.sent else { return };
        if sent.again {
            *self.stats.sent_again.entry(sent.kind.name()).or_default() += 1;
            // The source address may be gone.
            self.paths.iter_mut().for_each(|path| path.source = None);
        }
        for path in &self.paths {
            self.stats.sent += 1;
            out.push(&self.message, *path);
        }
    }

    /// Handles timers that have run out. Bound clients that have reached T1 join the queue; others act at once.
    fn fire_timers(&mut self, now: LocalTime, out: &mut Outbox) {
        while out.len() < SENT_PER_TURN_MAX
            && let Some((at, number)) = self.timers.first().copied()
            && at <= now
        {
            self.schedule(number, LocalTime::NEVER);
            if self.clients[number as usize].phase() == Phase::Bound {
                match self.stage {
                    Stage::Running { .. } if self.plan.renews_when_due => self.poll(now, number, out),
                    Stage::Running { .. } => self.ready.push_back(number),
                    _ => {}
                }
            } else {
                self.poll(now, number, out);
            }
        }
    }

    /// Begins exchanges of clients that are ready, as far as pace and limit allow.
    fn begin_exchanges(&mut self, now: LocalTime, out: &mut Outbox) {
        if let Some(interval) = self.interval {
            // An avalanche must reach its full size, so it may catch up over its whole window.
            let catch_up_max = self.plan.avalanche.map_or(CATCH_UP_MAX, |avalanche| avalanche.window);
            self.next_start = self.next_start.max(now - catch_up_max.max(interval));
        }
        while out.len() < SENT_PER_TURN_MAX && self.may_begin(now) {
            let Some(number) = self.ready.pop_front() else { break };
            if let Some(interval) = self.interval {
                self.next_start = self.next_start + interval;
            }
            match (self.clients[number as usize].phase(), self.stage) {
                (Phase::Bound, Stage::Running { .. }) if self.avalanche.is_some() => {
                    self.come_back(now, number, out);
                }
                (Phase::Idle, Stage::Running { .. } | Stage::Preparing { .. }) => {
                    if let Some(tally) = &mut self.avalanche {
                        tally.begin(now);
                    }
                    self.change(number, |all| all.clients[number as usize].start(now));
                    self.poll(now, number, out);
                }
                (Phase::Bound, Stage::Running { .. }) if !self.plan.cycle => self.poll(now, number, out),
                (Phase::Bound, Stage::Ending { .. }) if self.plan.release_at_end => {
                    // The time for answers counts from the last Release, however many there are.
                    self.stage = Stage::Ending { until: now.max(self.next_start) + self.plan.grace };
                    self.release(now, number, out);
                }
                (Phase::Bound, _) => self.release(now, number, out),
                _ => {}
            }
        }
    }

    fn may_begin(&self, now: LocalTime) -> bool {
        let paced = self.interval.is_none() || self.next_start <= now;
        paced && self.in_flight_max.is_none_or(|most| self.in_flight < most)
    }

    /// A returning client of the avalanche extends its leases.
    fn come_back(&mut self, now: LocalTime, number: ClientNumber, out: &mut Outbox) {
        let Some(tally) = &mut self.avalanche else { return };
        tally.begin(now);
        let at_any_server = tally.part(number) == Part::Rebind;
        self.change(number, |all| all.clients[number as usize].extend(now, at_any_server));
        self.poll(now, number, out);
    }

    fn release(&mut self, now: LocalTime, number: ClientNumber, out: &mut Outbox) {
        for (_, lease) in self.clients[number as usize].leases() {
            self.oracle.released(number, lease.prefix);
        }
        self.change(number, |all| all.clients[number as usize].release(now));
        self.poll(now, number, out);
    }

    fn move_stage(&mut self, now: LocalTime) {
        match self.stage {
            Stage::Fresh => {
                self.began = now;
                self.next_start = now;
                self.stage = match &self.plan.avalanche {
                    None => Stage::Running { until: now + self.plan.duration },
                    Some(avalanche) => {
                        self.ready.retain(|number| avalanche.part(*number) != Part::Solicit);
                        Stage::Preparing { until: now + PREPARING_MAX }
                    }
                };
            }
            Stage::Preparing { until } if now >= until || self.is_told_to_stop() || self.is_idle() => {
                self.ready.clear();
                self.stage = Stage::Settling { until: now + SETTLING };
            }
            Stage::Settling { until } if now >= until || self.is_told_to_stop() => self.start_avalanche(now),
            Stage::Running { until } if now >= until || self.is_told_to_stop() || self.all_are_back() => {
                self.ended = now;
                self.done_in_time = (self.stats.exchanges_done(), self.stats.new_lease.histogram.len());
                self.still_waiting = self.waits(now);
                self.stage = Stage::Ending { until: now + self.plan.grace };
                self.next_start = self.next_start.min(now);
                self.ready.clear();
                if self.plan.release_at_end || self.plan.cycle {
                    // Clients that get no lease keep their places among those in flight.
                    self.in_flight_max = self.in_flight_max.map(|most| most.saturating_add(self.in_flight));
                    let bound =
                        self.clients.iter().zip(0..).filter(|(client, _)| client.phase() == Phase::Bound);
                    self.ready = bound.map(|(_, number)| number).collect();
                }
            }
            Stage::Ending { until } if now >= until || self.is_idle() => {
                self.stage = Stage::Over;
                self.progress.finished.store(true, Ordering::Release);
                self.waker.stop();
            }
            _ => {}
        }
    }

    fn is_told_to_stop(&self) -> bool {
        self.progress.stop.load(Ordering::Relaxed)
    }

    /// Whether no client waits for an answer, or is ready to begin.
    fn is_idle(&self) -> bool {
        self.ready.is_empty() && self.in_flight == 0
    }

    fn all_are_back(&self) -> bool {
        self.avalanche.as_ref().is_some_and(AvalancheTally::is_over)
    }

    /// Starts the avalanche, and resets all counters.
    fn start_avalanche(&mut self, now: LocalTime) {
        let Some(shape) = self.plan.avalanche else { return };
        // A client that could not get a lease beforehand counts as new.
        let part = |(client, number): (&Client, ClientNumber)| match client.phase() {
            Phase::Bound => shape.part(number),
            _ => Part::Solicit,
        };
        let parts = self.clients.iter().zip(0..).map(part).collect();
        self.avalanche = Some(AvalancheTally::new(now, parts));
        self.ready = Avalanche::order(self.plan.clients, self.plan.seed).into();
        self.interval = Some(interval(shape.rate_per_sec(self.plan.clients)));
        self.in_flight_max = None;
        self.stats = Stats::new();
        self.progress.shares.forget();
        (self.began, self.next_start) = (now, now);
        self.stage = Stage::Running { until: now + self.plan.duration };
    }

    /// The longest time that a client has been waiting so far: for a new lease, and for a renewal.
    fn waits(&mut self, now: LocalTime) -> (Duration, Duration) {
        let clients = &self.clients;
        let longest = |queue: &mut VecDeque<(LocalTime, ClientNumber)>, is_new: bool| {
            // Each entry is removed only once, so this is cheap on average.
            while let Some((since, number)) = queue.front() {
                let client = &clients[*number as usize];
                let renews = matches!(client.phase(), Phase::Renewing | Phase::Rebinding);
                if client.waiting_since() == Some(*since) && renews != is_new {
                    return now.saturating_since(*since);
                }
                queue.pop_front();
            }
            Duration::ZERO
        };
        (longest(&mut self.waiting_new, true), longest(&mut self.waiting_renewal, false))
    }

    fn show(&mut self, now: LocalTime) {
        let (waiting_new, waiting_renewal) = self.waits(now);
        let stats = &self.stats;
        let done = |exchange: Exchange| stats.exchanges[exchange as usize].histogram.len();
        let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        let end = if self.ended > LocalTime::ZERO { self.ended } else { now };
        self.progress.show(&Snapshot {
            elapsed_ms: ms(end.saturating_since(self.began)),
            exchanges: stats.exchanges_done(),
            leases_given: stats.new_lease.histogram.len(),
            renewals_answered: stats.renewal.histogram.len(),
            releases_answered: done(Exchange::Release),
            retransmissions: stats.sent_again.values().sum(),
            clients_bound: self.bound.into(),
            clients_waiting: self.in_flight.into(),
            waiting_new_lease_ms: ms(waiting_new),
            waiting_renewal_ms: ms(waiting_renewal),
            longest_new_lease_ms: ms(stats.new_lease.longest.max(waiting_new)),
            longest_renewal_ms: ms(stats.renewal.longest.max(waiting_renewal)),
            leases_lost: stats.lost,
            leases_expired: stats.expired,
            refusals: stats.refused.values().sum(),
            wrong_answers: stats.wrong.values().sum(),
            double_promises: stats.double_promises,
        });
    }
}

/// The time between two starts at this rate.
fn interval(rate_per_sec: f64) -> Duration {
    Duration::from_secs_f64(1.0 / rate_per_sec)
}

impl PacketHandler for Generator {
    fn handle(&mut self, now: LocalTime, packet: &Received<'_>, out: &mut Outbox) {
        // Otherwise the kernel chooses the same source address anew for each message, in a tenth of the generator's time.
        if let Some(path) = self.paths.iter_mut().find(|path| path.destination == packet.source) {
            path.source =
                Some(packet.destination).filter(|own| !own.is_unicast_link_local() && !own.is_multicast());
        }
        self.answer(now, packet.bytes, packet.source, out);
    }

    fn turn(&mut self, now: LocalTime, out: &mut Outbox) {
        self.move_stage(now);
        self.fire_timers(now, out);
        self.begin_exchanges(now, out);
        self.show(now);
    }

    fn send_limit(&self) -> SendLimit {
        SendLimit::NONE
    }

    fn next_deadline(&self) -> Option<LocalTime> {
        let timer = self.timers.first().map_or(LocalTime::NEVER, |(at, _)| *at);
        let below_limit = self.in_flight_max.is_none_or(|most| self.in_flight < most);
        let start = match (self.ready.is_empty() || !below_limit, self.interval) {
            (true, _) => LocalTime::NEVER,
            (false, None) => LocalTime::ZERO,
            (false, Some(_)) => self.next_start,
        };
        let stage = match self.stage {
            Stage::Fresh => LocalTime::ZERO,
            Stage::Preparing { until }
            | Stage::Settling { until }
            | Stage::Running { until }
            | Stage::Ending { until } => until,
            Stage::Over => LocalTime::NEVER,
        };
        Some(timer.min(start).min(stage))
    }
}
