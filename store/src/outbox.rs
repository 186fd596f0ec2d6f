//! What DNS updates, hooks and lookups share. The pending work of the first two is replicated state: the leader sends it and commits the
//! results, and the next leader continues with whatever is left.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_proto::time::LocalTime;
use leasehold_proto_grpc::timer::next_tick;
use leasehold_store_core::machine::{Command, Machine, Outcome};
use leasehold_store_raft::RaftNode;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

use crate::clock;
use crate::proposal::AdminCommand;
use crate::replica::Replica;

/// How long a node may send after a quorum confirms its leadership. A new leader first waits this long.
const LEADER_LEASE: Duration = Duration::from_secs(2);
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Minimum interval between events of one kind for a destination.
const EVENT_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Clone)]
pub(crate) struct Outbox {
    pub(crate) node: RaftNode<Replica>,
    pub(crate) commands: mpsc::Sender<AdminCommand>,
    pub(crate) leading: watch::Receiver<bool>,
}

impl Outbox {
    /// Starts `work` whenever this node becomes the leader, and cancels it when the node steps down. `work` receives
    /// the time until which it may send, which advances only while `is_needed`.
    pub(crate) async fn while_leading<F: Future<Output = ()>>(
        &self,
        is_needed: fn(&Machine) -> bool,
        work: impl Fn(watch::Receiver<LocalTime>) -> F,
    ) {
        let mut leading = self.leading.clone();
        while leading.wait_for(|is_leader| *is_leader).await.is_ok() {
            let (confirmed, leader_until) = watch::channel(LocalTime::ZERO);
            tokio::select! {
                changed = leading.changed() => if changed.is_err() { return },
                () = self.confirm(is_needed, confirmed) => {}
                () = work(leader_until) => {}
            }
        }
    }

    async fn confirm(
        &self,
        is_needed: fn(&Machine) -> bool,
        leader_until: watch::Sender<LocalTime>,
    ) {
        // The previous leader may send until its own lease ends.
        sleep(LEADER_LEASE).await;
        loop {
            let requested_at = clock::now();
            let is_needed = is_needed(&self.node.replica().lock().machine);
            if is_needed
                && matches!(
                    timeout(LEADER_LEASE, self.node.linearizable()).await,
                    Ok(Ok(_))
                )
            {
                // Count from the request, because the quorum may have confirmed it long before the
                // response arrived.
                leader_until.send_replace(requested_at + LEADER_LEASE);
            }
            next_tick(LEADER_LEASE / 4).await;
        }
    }

    /// Proposes a command. Returns false if it may have been lost.
    pub(crate) async fn commit(&self, command: Command) -> bool {
        self.propose(command).await.is_some()
    }

    /// Like [`Self::commit`], with the outcome.
    pub(crate) async fn propose(&self, command: Command) -> Option<Outcome> {
        let (reply, outcome) = oneshot::channel();
        self.commands
            .send(AdminCommand { command, reply })
            .await
            .ok()?;
        outcome.await.ok()?.ok()
    }
}

/// A delay that doubles with each consecutive failure.
#[derive(Default)]
pub(crate) struct Backoff {
    failures: u32,
    pub(crate) retry_at: LocalTime,
}

impl Backoff {
    pub(crate) fn is_failing(&self) -> bool {
        self.failures > 0
    }

    /// How many attempts may be in flight. After a failure, a single one probes the destination.
    pub(crate) fn limit(&self, concurrency: usize, now: LocalTime) -> usize {
        if self.is_failing() {
            usize::from(self.retry_at <= now)
        } else {
            concurrency
        }
    }

    pub(crate) fn record_failure(&mut self, now: LocalTime) {
        // Concurrent attempts fail together and count as one failure.
        if self.retry_at <= now {
            let delay = BACKOFF_MIN.saturating_mul(1 << self.failures.min(8));
            self.retry_at = now + delay.min(BACKOFF_MAX);
            self.failures = self.failures.saturating_add(1);
        }
    }
}

/// Keeps a failing destination from flooding the event log.
#[derive(Default)]
pub(crate) struct EventLimit(BTreeMap<&'static str, LocalTime>);

impl EventLimit {
    pub(crate) fn admit(&mut self, kind: &'static str, now: LocalTime) -> bool {
        let is_due = self
            .0
            .get(kind)
            .is_none_or(|at| *at + EVENT_INTERVAL <= now);
        if is_due {
            self.0.insert(kind, now);
        }
        is_due
    }
}
