//! Operator requests to reconfigure clients, and the check that the final request reaches every eligible client.
//!
//! Request numbers and replay values must increase along the log (SV-405). The client side is in
//! `reconfigure_checks`.

use super::client::ClientState;
use super::clock::secs;
use super::reconfigure_checks::Rank;
use super::world::{Event, World, trace};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::reconfigure::{
    ReconfigureCommand, ReconfigureMessage, ReconfigureScope, ReconfigureSecret,
};
use leasehold_proto::types::Duid;
use leasehold_store_core::machine::{Command, Outcome};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const MESSAGES: [ReconfigureMessage; 3] = [
    ReconfigureMessage::Renew,
    ReconfigureMessage::Rebind,
    ReconfigureMessage::InformationRequest,
];

/// The Reconfigure requests in the log.
#[derive(Debug, Default)]
pub(super) struct ReconfigureRequests {
    by_replay: BTreeMap<u64, Arc<ReconfigureCommand>>,
    /// The clients that the final request must reach. `before_last` is the replay value of the preceding request.
    expected: BTreeSet<usize>,
    before_last: u64,
}

impl ReconfigureRequests {
    /// The request whose Reconfigures carry this replay value.
    pub(super) fn get(&self, replay: u64) -> Option<&Arc<ReconfigureCommand>> {
        self.by_replay.get(&replay)
    }

    fn last(&self) -> Option<&Arc<ReconfigureCommand>> {
        self.by_replay.last_key_value().map(|(_, request)| request)
    }
}

impl World {
    /// Schedules all Reconfigure requests of a run.
    pub(super) fn schedule_reconfigures(&mut self) {
        let gap = self.plan.services.reconfigure_interval;
        let mut at = secs(60);
        while gap > 0 && at < self.plan.faults_for {
            self.after(at, Event::Reconfigure);
            at += self.rng_services.random_range(gap / 8..gap * 2);
        }
        if self.plan.secret().is_some() {
            self.after(
                self.plan.faults_for + self.plan.settling_for,
                Event::LastReconfigure,
            );
        }
    }

    /// Submits a random Reconfigure request.
    pub(super) fn request_reconfigure(&mut self) {
        let message = MESSAGES[self.rng_services.random_range(0..MESSAGES.len())];
        let target = self.draw_reconfigure_target();
        trace!(self, "an operator has {target:?} asked for {message:?}");
        self.submit(Command::Reconfigure { target, message });
        if self.rng_services.random_bool(0.1) {
            // Simulates a node that generated a new secret, unaware of the existing one. The first secret and its
            // keys must survive.
            self.submit(Command::InitSecret(ReconfigureSecret::new(
                [0xff; ReconfigureSecret::LEN],
            )));
        }
    }

    fn draw_reconfigure_target(&mut self) -> ReconfigureScope {
        let choice = self.rng_services.random_range(0..6);
        let client = self.rng_services.random_range(0..self.clients.len());
        let network = self.store.reference.network();
        let (links, pools) = network.map_or((Vec::new(), Vec::new()), |n| {
            (
                n.links.iter().map(|l| l.id).collect(),
                n.pools.iter().map(|p| p.id).collect(),
            )
        });
        match (choice, Duid::new(&self.clients[client].duid)) {
            (0, _) if !links.is_empty() => {
                ReconfigureScope::Link(links[self.rng_services.random_range(0..links.len())])
            }
            (1, _) if !pools.is_empty() => {
                ReconfigureScope::Pool(pools[self.rng_services.random_range(0..pools.len())])
            }
            (2 | 3, Ok(duid)) => ReconfigureScope::Client(duid),
            _ => ReconfigureScope::Everyone,
        }
    }

    /// Submits a final request after the run has settled. It must reach every client that has a lease and a key.
    pub(super) fn request_final_reconfigure(&mut self) {
        // Avoid Renew, because a client that is already renewing would be skipped.
        let message = MESSAGES[self.rng_services.random_range(1..MESSAGES.len())];
        self.reconfigure_requests.before_last = self
            .reconfigure_requests
            .last()
            .map_or(0, |request| request.replay);
        self.reconfigure_requests.expected = (0..self.clients.len())
            .filter(|c| self.is_reconfigurable(*c))
            .collect();
        trace!(
            self,
            "the last order: clients {:?} are asked for {message:?}",
            self.reconfigure_requests.expected
        );
        self.submit(Command::Reconfigure {
            target: ReconfigureScope::Everyone,
            message,
        });
    }

    /// Whether a client has a reconfigure key and a lease on which the store has recorded that.
    fn is_reconfigurable(&self, number: usize) -> bool {
        let client = &self.clients[number];
        let machine = &self.store.reference;
        let recorded = |prefix| {
            machine.lease(prefix).is_some_and(|l| {
                let is_theirs =
                    l.binding.duid.as_bytes() == client.duid && l.state == LeaseState::Active;
                let has_key = l
                    .extra
                    .as_ref()
                    .is_some_and(|e| e.reconfigure() && e.relay().is_some());
                // The lease may be another server's, for which the client has no key.
                let server = machine.network().and_then(|n| {
                    let pool = n.pool(l.pool)?;
                    n.relationships.iter().find(|r| r.id == pool.relationship)
                });
                let keyed = server.is_some_and(|r| client.keys.has(r.server_duid.as_bytes()));
                is_theirs && has_key && keyed
            })
        };
        let held = client.associations.iter().flat_map(|a| &a.leases);
        client.state == ClientState::Bound
            && !self.is_shared(number)
            && held.map(|l| l.0).any(recorded)
    }

    /// Records the outcome of a committed request.
    pub(super) fn record_reconfigure_outcome(&mut self, outcome: &Outcome) {
        match outcome {
            Outcome::ReconfigureRequested { .. } => self.counts.reconfigure_requests += 1,
            Outcome::ReconfigureRefused(_) => self.counts.reconfigure_requests_refused += 1,
            Outcome::SecretKept { kept: true }
                if self.store.reference.reconfigure_secret() != self.plan.secret().as_ref() =>
            {
                self.fail("the cluster's secret was replaced".to_owned());
            }
            _ => {}
        }
    }

    /// Checks a request that the store sends to frontends.
    pub(super) fn check_reconfigure_request(&mut self, request: &Arc<ReconfigureCommand>) {
        if let Some(last) = self.reconfigure_requests.last()
            && (last.replay >= request.replay
                || Rank::of_request(last) >= Rank::of_request(request))
        {
            let message = format!("SV-405: order {request:?} came after {last:?}");
            self.fail(message);
            return;
        }
        self.reconfigure_requests
            .by_replay
            .insert(request.replay, Arc::clone(request));
    }

    /// Describes the clients that the final request missed, if any.
    pub(super) fn unreached(&self) -> Option<String> {
        if self.reconfigure_requests.expected.is_empty() {
            return None;
        }
        let Some(last) = self
            .reconfigure_requests
            .last()
            .filter(|last| last.replay > self.reconfigure_requests.before_last)
        else {
            return Some("the final Reconfigure request is not in the log".to_owned());
        };
        let missed = |c: &&usize| !self.clients[**c].keys.have_reached(last);
        let missed: Vec<&usize> = self
            .reconfigure_requests
            .expected
            .iter()
            .filter(missed)
            .collect();
        (!missed.is_empty()).then(|| {
            format!(
                "clients {missed:?} were not reached by request {}",
                last.number
            )
        })
    }
}
