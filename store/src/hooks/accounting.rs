//! Sends the Interim-Updates that a RADIUS server has asked for with Acct-Interim-Interval.
//!
//! They bypass the replicated queue, because the next one makes up for a lost one. Their times follow from the start of
//! each session, so a new leader needs no state.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use leasehold_model::search::Identifiers;
use leasehold_proto::lease::{Lease, LeaseExtra};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_store_core::machine::Machine;
use leasehold_store_hooks::{Accounting, Receiver};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::clock;
use crate::replica::SharedReplica;

/// With [`POLL_INTERVAL`], this scans 20,000 sessions a second.
const SCAN_MAX: usize = 1000;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const ROUND_PAUSE: Duration = Duration::from_millis(500);
/// A new leader makes up for the records that were due during its election.
const ELECTION_MS: u64 = 10_000;

/// The client, as far as its lease describes it.
pub(super) fn client_of(lease: &Lease, link: &str) -> v1::HostQuery {
    v1::HostQuery {
        link: link.to_owned(),
        duid: lease.binding.duid.as_bytes().to_vec(),
        mac: Identifiers::of_lease(lease)
            .mac()
            .unwrap_or_default()
            .to_vec(),
        relay: lease
            .extra
            .as_ref()
            .and_then(LeaseExtra::relay)
            .map(Into::into),
        ..Default::default()
    }
}

/// Whether a record is an Interim-Update whose session has since ended.
pub(super) fn is_superseded(machine: &Machine, hook: u64, record: &Accounting) -> bool {
    let current = machine.hooks().session(hook, record.prefix);
    let is_interim = record.change == v1::ChangeKind::Renewed && !record.is_start;
    is_interim && current.is_none_or(|session| session.index != record.session.index)
}

pub(super) struct InterimUpdates<'a> {
    pub(super) replica: &'a SharedReplica,
    pub(super) receiver: &'a Receiver,
    pub(super) hook: u64,
    pub(super) concurrency: usize,
    pub(super) leader_until: watch::Receiver<LocalTime>,
}

impl InterimUpdates<'_> {
    /// Runs until it is cancelled.
    pub(super) async fn run(&self) {
        let mut in_flight = FuturesUnordered::new();
        let mut round = Round::after(clock::unix_ms().saturating_sub(ELECTION_MS));
        loop {
            let mut pause = POLL_INTERVAL;
            if clock::now() < *self.leader_until.borrow() {
                let due = round.next_due(&self.replica.lock().machine, self.hook);
                if due.is_none() {
                    round = Round::after(round.until_ms);
                    pause = ROUND_PAUSE;
                }

                for prefix in due.unwrap_or_default() {
                    if in_flight.len() >= self.concurrency {
                        in_flight.next().await;
                    }
                    in_flight.push(self.send(prefix));
                }
            }

            let sending = async { while in_flight.next().await.is_some() {} };
            let _ = tokio::join!(timeout(pause, sending), sleep(pause));
        }
    }

    async fn send(&self, prefix: Prefix) {
        let Some(record) = self.record(prefix) else {
            return;
        };

        // A retransmission after the Stop would reopen the session on some servers.
        let session_ends = async {
            while self
                .replica
                .lock()
                .machine
                .hooks()
                .session(self.hook, prefix)
                == Some(&record.session)
            {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            _ = self.receiver.account(&record) => {}
            () = session_ends => {}
        }
    }

    /// `None` if the session has ended, or has a record in the queue, which this one must not overtake.
    fn record(&self, prefix: Prefix) -> Option<Accounting> {
        let machine = &self.replica.lock().machine;
        let session = machine.hooks().session(self.hook, prefix)?;
        let is_queued = |number| machine.hooks().is_queued(self.hook, number);
        if machine.is_rolled_back()
            || is_queued(session.start_number)
            || is_queued(session.interim_number)
        {
            return None;
        }

        let lease = machine.accounted_lease(prefix)?;
        let link = machine.network()?.link(lease.binding.link)?;
        Some(Accounting {
            session: session.clone(),
            change: v1::ChangeKind::Renewed,
            is_start: false,
            unix_ms: clock::unix_ms(),
            prefix,
            client: client_of(&lease, &link.name),
        })
    }
}

/// One pass over the sessions, for the records that became due between two wall-clock times.
struct Round {
    from_ms: u64,
    until_ms: u64,
    last: Prefix,
}

impl Round {
    fn after(from_ms: u64) -> Self {
        Self {
            from_ms,
            until_ms: clock::unix_ms(),
            last: Prefix::address(0),
        }
    }

    /// `None` at the end of the round.
    fn next_due(&mut self, machine: &Machine, hook: u64) -> Option<Vec<Prefix>> {
        let before = self.last;
        let mut due = Vec::new();
        for (prefix, session) in machine.hooks().sessions_after(hook, before).take(SCAN_MAX) {
            self.last = prefix;
            if intervals_until(session, self.from_ms) < intervals_until(session, self.until_ms) {
                due.push(prefix);
            }
        }
        (self.last != before).then_some(due)
    }
}

/// `None` if the session has no interval.
fn intervals_until(session: &v1::AccountingSession, unix_ms: u64) -> Option<u64> {
    let interval_secs = session.user.as_ref()?.login.as_ref()?.interim_secs;
    (unix_ms.saturating_sub(session.start_unix_ms) / 1000).checked_div(interval_secs.into())
}
