//! Checks that a disaster is detected, and that clients do not notice one that all frontends survive.

use crate::sim::oracle::Promiser;
use crate::sim::report::Kind;
use crate::sim::world::{Event, World};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Prefix;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What the store knew when it last lost data.
#[derive(Default)]
pub(super) struct Unreported {
    /// The leases that had expired but were not free.
    expired: BTreeMap<Prefix, Arc<Lease>>,
    /// The processes that no handover waits for.
    superseded: BTreeSet<Promiser>,
}

impl World {
    /// Checks a Welcome from the current store.
    pub(in crate::sim) fn check_not_witness(&mut self, slot: usize) {
        if self.is_witness(slot) {
            self.fail(format!(
                "R11: frontend {slot} is welcomed by a store that has lost its updates"
            ));
        }
    }

    /// Runs just before the store loses its data.
    pub(super) fn record_unreported(&mut self) {
        let machine = &self.store.reference;
        let unreported = &mut self.disasters.unreported;
        for prefix in self.last_clients.keys() {
            match machine.lease(*prefix) {
                Some(lease) if lease.state == LeaseState::Expired => {
                    unreported.expired.insert(*prefix, lease);
                }
                // An earlier handover has ended it.
                Some(lease) if lease.state == LeaseState::Reset => {}
                _ => drop(unreported.expired.remove(prefix)),
            }
        }
        for (slot, front) in self.fronts.iter().enumerate() {
            if machine
                .sessions()
                .any(|session| session.frontend == front.id && session.epoch > front.session)
            {
                unreported.superseded.insert((slot, front.generation));
            }
        }
    }

    /// Whether a handover ended a client's lease that the lost cluster had expired, because only a crashed or
    /// superseded process knew of its extension (docs/reference/limitations.md#after-a-restore).
    pub(in crate::sim) fn was_never_handed_over(
        &self,
        client: usize,
        by: Promiser,
        prefix: Prefix,
    ) -> bool {
        let unreported = &self.disasters.unreported;
        let has_crashed = self
            .fronts
            .get(by.0)
            .is_none_or(|front| front.generation != by.1);
        self.disasters.reset.contains(&prefix)
            && unreported
                .expired
                .get(&prefix)
                .is_some_and(|lease| self.is_lease_of(client, lease))
            && (has_crashed || unreported.superseded.contains(&by))
    }

    pub(super) fn is_waiting_after_restore(&self) -> bool {
        self.store.reference.grants_held_until() > self.store.reference.time()
    }

    /// Records the leases of clients that always renew, except those that a reservation may replace.
    pub(super) fn record_leases_to_keep(&mut self) {
        if !self.plan.disasters.spares_frontends {
            return;
        }
        let machine = &self.store.reference;
        for client in self
            .clients
            .iter()
            .filter(|client| client.plan.churn_percent == 0)
        {
            let mut hosts = machine
                .reservations_above(None)
                .filter_map(|r| r.host.as_ref());
            if !hosts.any(|key| self.matches_host(client.number, key)) {
                let held = client
                    .associations
                    .iter()
                    .flat_map(|ia| &ia.leases)
                    .map(|lease| lease.0);
                let unreserved =
                    held.filter(|prefix| machine.reservations_at(*prefix).next().is_none());
                self.disasters
                    .must_keep
                    .extend(unreserved.map(|prefix| (client.number, prefix)));
            }
        }
    }

    pub(in crate::sim) fn check_leases_kept(&mut self) {
        for (client, prefix) in std::mem::take(&mut self.disasters.must_keep) {
            self.counts.leases_kept_through_disaster += 1;
            let mut held = self.clients[client]
                .associations
                .iter()
                .flat_map(|ia| &ia.leases);
            if !held.any(|lease| lease.0 == prefix) {
                self.fail_as(
                    Kind::Stability,
                    format!("client {client} lost {prefix} in a disaster"),
                );
            }
        }
    }

    /// The client that first appears after the latest restore.
    fn newcomer(&self) -> Option<usize> {
        let restores =
            usize::try_from(self.counts.clusters_restored).expect("a run has a few restores");
        (restores <= self.plan.disasters.newcomers).then(|| self.clients.len() - restores)
    }

    pub(super) fn admit_newcomer(&mut self) {
        if let Some(client) = self.newcomer() {
            self.after(
                0,
                Event::ClientWake {
                    client,
                    generation: 0,
                },
            );
        }
    }

    /// Runs one minute after a restore.
    pub(in crate::sim) fn check_restore(&mut self, history: usize) {
        if history != self.store.history {
            return;
        }
        if self.store.reference.network().is_none() {
            self.submit_network();
        }
        let Some(client) = self.newcomer() else {
            return;
        };
        self.counts.newcomers_served += 1;
        // After a second disaster, only the frontends' own ranges may be open.
        let is_held = self.store.reference.grants_held_until() != ClusterTime::ZERO;
        if is_held && self.counts.clusters_restored == 1 {
            self.fail("all frontends survived, but the store is still waiting".to_owned());
        } else if !self.clients[client].has_all_leases() {
            self.fail_as(
                Kind::Stability,
                format!("client {client} has no lease a minute after the restore"),
            );
        }
    }
}
