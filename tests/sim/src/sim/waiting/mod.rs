//! Measures what each kind of fault costs in waiting, and fails above the bounds in the manual.
//!
//! The manual bounds single faults, so each of these runs has one. Only clients are observed, which makes the result
//! independent of the reason for a wait. The direct link has more clients than addresses, so an address that nobody
//! holds is one that nobody can get. The relayed link has plenty, so a client that waits there is unserved.

mod bounds;
mod plans;
mod table;

pub use plans::FaultKind;
pub(super) use plans::WaitPlan;
pub use table::WaitTable;

use super::client::{Attachment, ClientState};
use super::clock::{Nanos, secs};
use super::report::Kind;
use super::world::World;
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Prefix;
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest interval between a client's transmissions in these runs, which limits the precision of the results.
pub(super) const RETRANSMISSION_MAX: Duration = Duration::from_secs(4);
/// Added to every bound. It covers reconnecting, the safety margin of an expired lease, and the retransmissions and
/// five-second retries that it takes for a range of a full pool to reach the other partner.
const PROMPTLY: Nanos = secs(20);

/// One time for each kind of wait.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Waits {
    /// Until a client gets an address that was free when the fault began.
    unused: Nanos,
    /// Until a client gets an address whose lease has been released or has run out since.
    ended: Nanos,
    /// From a client's first transmission until it gets or renews a lease.
    unserved: Nanos,
}

impl Waits {
    const NAMES: [&str; 3] = ["unused address", "ended lease", "unserved client"];

    fn all(self) -> [Nanos; 3] {
        [self.unused, self.ended, self.unserved]
    }
}

/// The waits of a run so far.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// When the last client of each scarce address stops using it.
    held_until: BTreeMap<Prefix, Nanos>,
    /// When each waiting client of the relayed link first transmitted.
    asking_since: BTreeMap<usize, Nanos>,
    longest: Waits,
    /// The unused addresses that were still unusable after the outage.
    closed: usize,
}

impl World {
    /// Keeps the newcomers away until their time.
    pub(super) fn schedule_arrivals(&mut self) {
        for (number, at) in self.plan.waiting.iter().flat_map(|plan| &plan.arrivals) {
            let client = &mut self.clients[*number];
            client.state = ClientState::Away(client.clock.local(*at));
        }
    }

    /// A client releases its leases and does not return, so that only another client can get them.
    pub(super) fn client_leave(&mut self, number: usize) {
        let now = self.clients[number].clock.local(self.now);
        self.client_start_exchange(number, now, msg::RELEASE);
        self.clients[number].exchange = None;
        self.clients[number].state = ClientState::Away(LocalTime::NEVER);
        self.client_schedule_wake(number);
    }

    pub(super) fn record_asking(&mut self, client: usize) {
        if self.plan.waiting.is_some() && self.clients[client].plan.attachment != Attachment::Direct
        {
            self.waiting.asking_since.entry(client).or_insert(self.now);
        }
    }

    pub(super) fn record_served(&mut self, client: usize, prefix: Prefix, until: Nanos) {
        if self.plan.waiting.is_none() {
            return;
        }
        if self.clients[client].plan.attachment == Attachment::Direct {
            self.measure_address(prefix);
            self.waiting.held_until.insert(prefix, until);
        } else {
            self.measure_client(client);
        }
    }

    pub(super) fn record_dropped(&mut self, prefix: Prefix) {
        if let Some(until) = self.waiting.held_until.get_mut(&prefix) {
            *until = self.now.min(*until);
        }
    }

    fn measure_address(&mut self, prefix: Prefix) {
        let Some(plan) = &self.plan.waiting else {
            return;
        };
        let waiting = &mut self.waiting;
        match waiting
            .held_until
            .get(&prefix)
            .filter(|until| **until > plan.fault_at)
        {
            Some(until) => {
                waiting.longest.ended = waiting.longest.ended.max(self.now.saturating_sub(*until))
            }
            None => {
                let wait = self.now.saturating_sub(plan.fault_at);
                waiting.longest.unused = waiting.longest.unused.max(wait);
                waiting.closed += usize::from(wait > plan.settings.outage + PROMPTLY);
            }
        }
    }

    fn measure_client(&mut self, client: usize) {
        if let Some(since) = self.waiting.asking_since.remove(&client) {
            self.waiting.longest.unserved = self.waiting.longest.unserved.max(self.now - since);
        }
    }

    /// Compares the longest waits, including those that have not ended, with their bounds.
    pub(super) fn check_waits(&mut self) {
        let Some(plan) = self.plan.waiting.clone() else {
            return;
        };

        for prefix in &plan.scarce_addresses {
            self.measure_address(*prefix);
        }
        for client in 0..self.clients.len() {
            self.measure_client(client);
        }

        let Waiting {
            longest, closed, ..
        } = self.waiting;
        let limits = plan.bounds.waits.all().map(|bound| bound + PROMPTLY);
        let mut exceeded = Vec::new();
        for ((name, wait), limit) in Waits::NAMES.into_iter().zip(longest.all()).zip(limits) {
            if wait > limit {
                exceeded.push(format!(
                    "{name}: {} s instead of {} s",
                    wait / secs(1),
                    limit / secs(1)
                ));
            }
        }
        if closed > plan.bounds.closed {
            exceeded.push(format!(
                "closed addresses: {closed} instead of {}",
                plan.bounds.closed
            ));
        }

        if !exceeded.is_empty() {
            let kind = plan.kind;
            let settings = plan.settings;
            self.fail_as(
                Kind::Stability,
                format!(
                    "{kind:?} cost too much ({}) with {settings:?}",
                    exceeded.join("; ")
                ),
            );
        }

        self.waits = WaitTable::of_run(plan.kind, longest.all(), limits, closed);
    }
}
