//! The one task that proposes commands while this node leads.
//!
//! Owns: taking over (everything committed is applied first) and stepping down; combining waiting commands into log
//! entries with a stamp of cluster time; an empty entry when something is due; returning outcomes. Does not know: what
//! commands mean. Inputs: commands of the hub and of administrators, Raft's metrics, time. Invariants: one entry
//! carries all waiting commands, up to a bound. The number of entries under way is bounded too. Commands of one
//! connection are proposed in their order. Stamps never go back. A node that does not lead proposes nothing.

use super::clock;
use super::config::StoreConfig;
use super::founding::{FoundingError, RestoreFrom, found};
use super::replica::{Replica, STATES_EVERY, SharedReplica, lock};
use crate::raft::{NodeMetrics, NodeRole, ProposeError, RaftNode};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::time::LocalTime;
use leasehold_store_core::hub::Token;
use leasehold_store_core::machine::{Command, CommandBatch, FORMAT_VERSION, Outcome};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot, watch};

/// The most updates in one entry. A single batch may have more.
const ENTRY_UPDATES: usize = 2048;
/// The approximate limit for the octets in one entry. A single batch may have more.
const ENTRY_BYTES: usize = 8 << 20;
/// An update's octets, roughly, without its relay data.
const UPDATE_BYTES: usize = 160;
/// The most entries under way.
const IN_FLIGHT: usize = 4;
/// The shortest time between two entries that only let time pass.
const TICK_PAUSE: Duration = Duration::from_millis(20);
/// How long to wait before the node tries again to take over.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a quorum may take to confirm that this node leads.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two checks whether relationships left to the store have a step to take.
const SPREAD_PAUSE: Duration = Duration::from_secs(1);
/// The longest time that the task sleeps.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// A command of an administrator, and where its outcome goes.
pub(super) struct AdminCommand {
    pub(super) command: Command,
    pub(super) reply: oneshot::Sender<Result<Outcome, ProposeError>>,
}

/// Who gets an outcome.
enum Origin {
    Hub(Token),
    /// Nobody: the command is this task's own.
    Own,
    Admin(oneshot::Sender<Result<Outcome, ProposeError>>),
}

type Proposed = (Vec<Origin>, Result<Vec<Outcome>, ProposeError>);

/// The task's state.
pub(super) struct Leader {
    node: RaftNode<Replica>,
    replica: SharedReplica,
    cluster: String,
    name: String,
    restore: Option<RestoreFrom>,
    wake: Arc<Notify>,
    commands: mpsc::Receiver<AdminCommand>,
    waiting: VecDeque<AdminCommand>,
    in_flight: FuturesOrdered<BoxFuture<'static, Proposed>>,
    last_tick: LocalTime,
    /// When the relationships left to the store were last checked.
    last_spread: LocalTime,
    /// Raft refused an entry, so a quorum must confirm that this node still leads.
    doubt: Arc<AtomicBool>,
    /// The format of the entries that this node writes.
    format: u32,
    leading: watch::Sender<bool>,
}

impl Leader {
    pub(super) fn new(
        node: RaftNode<Replica>,
        config: &StoreConfig,
        wake: Arc<Notify>,
        commands: mpsc::Receiver<AdminCommand>,
        leading: watch::Sender<bool>,
    ) -> Self {
        Self {
            replica: Arc::clone(node.holder()),
            node,
            cluster: config.cluster.clone(),
            name: config.name.clone(),
            restore: config.restore.clone(),
            wake,
            commands,
            waiting: VecDeque::new(),
            in_flight: FuturesOrdered::new(),
            last_tick: LocalTime::ZERO,
            last_spread: LocalTime::ZERO,
            doubt: Arc::default(),
            format: FORMAT_VERSION,
            leading,
        }
    }

    /// Runs until it is dropped, or nobody is left who could send commands.
    ///
    /// # Errors
    /// Why this node can never lead. The node must stop.
    pub(super) async fn run(mut self) -> Result<(), String> {
        let mut metrics = self.node.metrics();
        let mut led: Option<u64> = None;
        let mut known_leader: Option<String> = None;
        loop {
            let now = metrics.borrow_and_update().clone();
            let leads = now.role == NodeRole::Leader;
            let doubt = self.doubt.swap(false, Ordering::Relaxed);
            if !leads || doubt || led.is_some_and(|term| term != now.term) {
                let address = if leads { None } else { now.leader.as_ref().map(|l| l.address.clone()) };
                if led.take().is_some() || address != known_leader {
                    self.let_go(&now, address.clone());
                    known_leader = address;
                }
                if !leads {
                    self.refuse_waiting(&now);
                }
            }
            if leads && led.is_none() && self.take_over(now.term).await? {
                tracing::info!(event = "leading", term = now.term, "this node is now the leader");
                led = Some(now.term);
                self.leading.send_replace(true);
            }
            let pause = match led {
                Some(_) => self.propose_waiting().await,
                None if leads => RETRY_PAUSE,
                None => IDLE_MAX,
            };
            tokio::select! {
                changed = metrics.changed() => if changed.is_err() { return Ok(()) },
                () = self.wake.notified() => {}
                Some(proposed) = self.in_flight.next(), if !self.in_flight.is_empty() => self.finish(proposed),
                command = self.commands.recv() => match command {
                    Some(command) => self.waiting.push_back(command),
                    None => return Ok(()),
                },
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    fn let_go(&self, now: &NodeMetrics, address: Option<String>) {
        tracing::info!(
            event = "following",
            term = now.term,
            leader = address.as_deref().unwrap_or("unknown"),
            "this node is now a follower"
        );
        lock(&self.replica).follow(address);
        self.leading.send_replace(false);
    }

    fn refuse_waiting(&mut self, now: &NodeMetrics) {
        for command in self.waiting.drain(..) {
            // The caller may be gone.
            let _ = command.reply.send(Err(ProposeError::NotLeader { leader: now.leader.clone() }));
        }
    }

    /// Begins to lead once everything committed is applied. Founds a blank cluster first. False if this is not possible
    /// now.
    async fn take_over(&mut self, term: u64) -> Result<bool, String> {
        if !confirm(&self.node).await {
            return Ok(false);
        }
        let is_founded = lock(&self.replica).machine.cluster().is_some();
        if !is_founded {
            match found(&self.node, &self.replica, &self.cluster, self.restore.as_ref()).await {
                Ok(()) => {}
                Err(FoundingError::Retry) => return Ok(false),
                Err(FoundingError::Fatal(reason)) => return Err(reason),
            }
        }
        let mut replica = lock(&self.replica);
        self.format = replica.machine.format();
        replica.lead(clock::now(), &self.name, term);
        Ok(true)
    }

    /// Lets the hub do what is due, and proposes the waiting commands. Returns how long there will be nothing to do.
    async fn propose_waiting(&mut self) -> Duration {
        let now = clock::now();
        {
            let mut replica = lock(&self.replica);
            if replica.hub.next_deadline().is_some_and(|deadline| deadline <= now) {
                replica.turn(now);
            }
            replica.look_in_time();
        }
        if self.node.majority_is_late() {
            return TICK_PAUSE;
        }
        while self.in_flight.len() < IN_FLIGHT
            && let Some((origins, batch)) = self.next_entry()
        {
            self.propose(origins, &batch).await;
        }
        self.pause(clock::now())
    }

    /// An entry with the waiting commands. The entry is empty if only time has to pass.
    fn next_entry(&mut self) -> Option<(Vec<Origin>, CommandBatch)> {
        let mut replica = lock(&self.replica);
        // Read under the lock: a batch that came while this waited for it must not be stamped earlier than it was sent.
        let now = clock::now();
        let stamp = replica.clock?.stamp(now);
        let (mut origins, mut commands) = (Vec::new(), Vec::new());
        let (mut updates, mut bytes) = (0usize, 0usize);
        while let Some((token, command)) = replica.proposals.pop_front() {
            let (more_updates, more_bytes) = size(&command);
            let fits = updates + more_updates <= ENTRY_UPDATES && bytes + more_bytes <= ENTRY_BYTES;
            if !commands.is_empty() && !fits {
                replica.proposals.push_front((token, command));
                break;
            }
            updates += more_updates;
            bytes += more_bytes;
            origins.push(Origin::Hub(token));
            commands.push(command);
        }
        let spreads = replica.machine.spreads() && self.last_spread + SPREAD_PAUSE <= now;
        if spreads && replica.machine.respread_wanted() {
            origins.push(Origin::Own);
            commands.push(Command::Respread);
        }
        if let Some(events) = replica.events_to_propose(self.format) {
            origins.push(Origin::Own);
            commands.push(events);
        }
        if let Some(calls) = replica.unaudited.take(self.format) {
            origins.push(Origin::Own);
            commands.push(calls);
        }
        let unix_ms = replica.unix_ms_for_entry();
        let due = replica.machine.next_due().is_some_and(|due| due <= stamp)
            || replica.recent.open_second_ends_ms().is_some_and(|ends| ends <= unix_ms);
        drop(replica);
        if spreads {
            self.last_spread = now;
        }
        // A command whose caller has given up would take effect unseen, perhaps hours later, and without an audit record.
        for AdminCommand { command, reply } in
            self.waiting.drain(..).filter(|waiting| !waiting.reply.is_closed())
        {
            origins.push(Origin::Admin(reply));
            commands.push(command);
        }
        if commands.is_empty() {
            let ticks = due && self.in_flight.is_empty() && self.last_tick + TICK_PAUSE <= now;
            if !ticks {
                return None;
            }
        }
        // Every entry lets time pass.
        self.last_tick = now;
        self.renew_format();
        Some((origins, CommandBatch { format: self.format, stamp, unix_ms, commands }))
    }

    /// Goes over to this program's format once every member has said that it applies it. An earlier entry of that
    /// format would stop the members of an older release.
    fn renew_format(&mut self) {
        if self.format != FORMAT_VERSION && self.node.older_members().is_empty() {
            self.format = FORMAT_VERSION;
            tracing::info!(
                event = "upgrade_complete",
                "all store nodes run this release: the data format is upgraded and downgrading is no \
                 longer possible"
            );
        }
    }

    /// Puts an entry into Raft's queue. The proposal is polled once here, which fixes its place in the queue.
    async fn propose(&mut self, origins: Vec<Origin>, batch: &CommandBatch) {
        let (node, payload) = (self.node.clone(), batch.encode().into());
        let (doubt, wake) = (Arc::clone(&self.doubt), Arc::clone(&self.wake));
        let mut proposal: BoxFuture<'static, Proposed> = Box::pin(async move {
            let result = node.propose(payload).await;
            // A leader that lost its quorum closes its frontends' connections, so that they look for another leader. This
            // cannot wait for the entry's turn among the outcomes: an earlier entry may wait for a quorum for ever.
            if result.as_ref().is_err_and(|error| !matches!(error, ProposeError::TooLarge { .. })) {
                doubt.store(true, Ordering::Relaxed);
                wake.notify_one();
            }
            (origins, result)
        });
        // `unconstrained` lifts tokio's limit on a task's work. At that limit, the poll would return before the
        // proposal has its place.
        match futures::poll!(tokio::task::unconstrained(&mut proposal)) {
            Poll::Ready(proposed) => self.finish(proposed),
            Poll::Pending => self.in_flight.push_back(proposal),
        }
    }

    fn finish(&mut self, (origins, result): Proposed) {
        let mut outcomes = match result {
            Ok(outcomes) => outcomes.into_iter().map(Ok).collect(),
            Err(error) => {
                if !origins.is_empty() {
                    tracing::info!(event = "entry_without_outcome", %error, commands = origins.len(), "an entry has no outcome");
                }
                vec![Err(error); origins.len()]
            }
        }
        .into_iter();
        let mut of_hub = Vec::with_capacity(origins.len());
        for origin in origins {
            // The machine gives one outcome for each command. A missing one counts as unknown.
            let outcome = outcomes.next().unwrap_or(Err(ProposeError::Unknown));
            match origin {
                Origin::Hub(token) => of_hub.push((token, outcome.map_err(drop))),
                Origin::Own => {}
                // The caller may be gone.
                Origin::Admin(reply) => drop(reply.send(outcome)),
            }
        }
        lock(&self.replica).proposed(of_hub.into_iter());
    }

    fn pause(&self, now: LocalTime) -> Duration {
        let mut replica = lock(&self.replica);
        let hub = replica.hub.next_deadline().unwrap_or(LocalTime::NEVER);
        let due = match (replica.clock, replica.machine.next_due()) {
            (Some(clock), Some(due)) if self.in_flight.is_empty() => {
                clock.local_at(due).max(self.last_tick + TICK_PAUSE)
            }
            _ => LocalTime::NEVER,
        };
        // If there is no room for another entry, one that is under way has to finish first.
        let looks = replica.machine.spreads() && self.in_flight.len() < IN_FLIGHT;
        let spread = if looks { self.last_spread + SPREAD_PAUSE } else { LocalTime::NEVER };
        let second = replica.recent.open_second_ends_ms().map(|ends| ends.saturating_sub(clock::unix_ms()));
        let second =
            second.map_or(STATES_EVERY, |ms| Duration::from_millis(ms).clamp(TICK_PAUSE, STATES_EVERY));
        let pause = hub.min(due).min(spread).saturating_since(now).min(second);
        replica.planned = now + pause;
        pause
    }
}

/// Whether a quorum confirms that this node leads, and all that was committed before is applied.
async fn confirm(node: &RaftNode<Replica>) -> bool {
    matches!(tokio::time::timeout(CONFIRM_TIMEOUT, node.linearizable()).await, Ok(Ok(_)))
}

/// Updates and octets of a command, roughly.
pub(super) fn size(command: &Command) -> (usize, usize) {
    if let Command::PutHosts { hosts, .. } = command {
        return (hosts.len(), hosts.iter().map(prost::Message::encoded_len).sum());
    }
    if let Command::ImportLeases(import) = command {
        return (import.leases.len(), prost::Message::encoded_len(import));
    }
    let Command::Session(batch) = command else { return (1, UPDATE_BYTES) };
    let (old_leases, old_ranges) =
        batch.handover.as_ref().map_or((&[][..], 0), |h| (&h.leases, h.ranges.len()));
    let all = batch.updates.iter().chain(&batch.fixed).chain(old_leases);
    let all = all.map(|update| &update.extra).chain(batch.registrations.iter().map(|update| &update.extra));
    let updates = all.clone().count();
    let extras: usize = all.flatten().map(LeaseExtra::size).sum();
    let items = 1 + updates + batch.requests.len() + batch.returned.len() + old_ranges;
    (1 + updates, extras + items * UPDATE_BYTES)
}
