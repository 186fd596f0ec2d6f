//! Checks that the cluster recovers after the faults end, and collects the final counters.
//!
//! Every node must be up to date, and every frontend must have one process with a working session and no unreported
//! updates. Closed ranges must have reopened, clients must have leases if there is room, and the store must have a
//! record of them.

use super::client::Client;
use super::plan::Flavour;
use super::quirks::Quirk;
use super::report::Kind;
use super::world::{World, trace};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::ClusterTime;
use leasehold_store_core::machine::RangeStatus;
use std::time::Duration;

impl World {
    /// Runs the final checks, long after the last fault.
    pub(super) fn check_recovery(&mut self) {
        self.check_reference();
        self.compare_replicas();
        self.check_leases_kept();
        let now_applied = self.store.reference.applied();
        let leaders = self
            .store
            .nodes
            .iter()
            .filter(|n| n.up && n.manager.is_leading())
            .count();
        let mut problems = Vec::new();
        if leaders != 1 {
            problems.push(format!("{leaders} store nodes claim leadership"));
        }
        for (number, node) in self.store.nodes.iter().enumerate() {
            if !node.up || node.machine.applied().0 + 20 < now_applied.0 {
                problems.push(format!("store node {number} is not up to date"));
            }
        }
        for frontend in 0..self.fronts.len() / 2 {
            let running: Vec<usize> = [frontend * 2, frontend * 2 + 1]
                .into_iter()
                .filter(|s| self.fronts[*s].up)
                .collect();
            let [slot] = running[..] else {
                problems.push(format!(
                    "frontend {frontend} has {} processes",
                    running.len()
                ));
                continue;
            };
            let local = self.fronts[slot].clock.local(self.now);
            let status = self.fronts[slot].engine.status(local).leases;
            // The store refuses a frontend that is not in the configuration.
            let is_configured = self.store.reference.is_configured(&self.fronts[slot].id);
            if is_configured && (!status.is_connected || !status.is_loaded || status.is_superseded)
            {
                problems.push(format!(
                    "frontend {slot} has no working session: {status:?}"
                ));
            }
            trace!(self, "frontend {slot} ends with {:?}", status.pools);
            let unreported = status.dirty_leases + status.updates_in_flight;
            if unreported > self.recent_lease_count() + 4 {
                problems.push(format!(
                    "frontend {slot} has {unreported} unreported leases"
                ));
            }
        }
        let closed = self
            .store
            .reference
            .ranges()
            .filter(|r| r.status == RangeStatus::Closed)
            .count();
        // If autonomy is unlimited, only a proof or an operator can end it, so ranges may stay closed.
        if closed > 0 && self.plan.flavour != Flavour::Unlimited {
            problems.push(format!("{closed} ranges are still closed"));
        }
        let unserved: Vec<usize> = (0..self.clients.len())
            .filter(|c| {
                !self.clients[*c].has_all_leases() && !self.is_shared(*c) && self.is_customer(*c)
            })
            .collect();
        self.counts.unserved_at_end += unserved.len() as u64;
        let has_room = self.plan.room_is_certain || self.all_pools_have_room();
        if self.plan.all_can_be_served && !unserved.is_empty() && has_room {
            let message =
                format!("after all faults ended clients {unserved:?} are without a lease");
            self.fail_as(Kind::Stability, message);
        }
        problems.extend(self.unrecorded_assignment());
        problems.extend(self.unserved_hosts());
        problems.extend(self.unfulfilled_orders());
        problems.extend(self.wrong_history());
        problems.extend(self.unreached());
        problems.extend(self.registration_mismatch());
        if !problems.is_empty() {
            self.fail(format!("after all faults ended: {}", problems.join("; ")));
        }
    }

    /// The number of leases of clients with a current or recent exchange, whose updates may still be in flight.
    fn recent_lease_count(&self) -> u64 {
        let is_active = |c: &&Client| {
            let since = c.clock.local(self.now).saturating_since(c.last_reply_at);
            c.exchange.is_some() || since < Duration::from_secs(5)
        };
        let leases = |c: &Client| {
            c.associations
                .iter()
                .map(|a| a.leases.len().max(1) as u64)
                .sum::<u64>()
        };
        self.clients.iter().filter(is_active).map(leases).sum()
    }

    /// Whether every frontend has free addresses and prefixes in each of its pools. One partner may own all ranges of
    /// a pool.
    fn all_pools_have_room(&self) -> bool {
        self.fronts.iter().filter(|f| f.up).all(|front| {
            let status = front.engine.status(front.clock.local(self.now)).leases;
            status.pools.iter().all(|pool| pool.slots_free > 0)
        })
    }

    /// Describes a lease that a client holds but the store has no record of, even though all updates were reported.
    fn unrecorded_assignment(&self) -> Option<String> {
        // The store may have expired a lease whose infinite promise was never reported. Such a lease is never freed.
        let is_infinite = self.plan.flavour == Flavour::Infinite;
        let machine = &self.store.reference;
        for client in self.clients.iter() {
            // The records of these clients may legitimately differ.
            if self.is_shared(client.number)
                || !self.is_customer(client.number)
                || client.plan.quirk == Quirk::ReleasesLate
            {
                continue;
            }
            let now = client.clock.local(self.now);
            // A lease from the last few seconds may not have reached the store yet.
            if now.saturating_since(client.last_reply_at) < Duration::from_secs(5) {
                continue;
            }
            for association in &client.associations {
                for (prefix, _) in association.leases.iter().filter(|l| l.1 > now) {
                    let fixed = machine
                        .reservation(*prefix)
                        .and_then(|r| machine.fixed_lease(r));
                    let recorded = machine.lease(*prefix).iter().chain(&fixed).any(|l| {
                        l.binding.duid.as_bytes() == client.duid
                            && (l.state == LeaseState::Active
                                || (is_infinite && l.state.awaits_freeing()))
                    });
                    if !recorded {
                        return Some(format!(
                            "client {} holds {prefix}, which is not recorded for it",
                            client.number
                        ));
                    }
                }
            }
        }
        None
    }

    /// Adds the counters of the reference machine and the engines.
    pub(super) fn finish_counts(&mut self) {
        let counters = self.store.reference.counters().clone();
        self.counts.updates = counters.updates;
        self.counts.expired = counters.expired;
        self.counts.freed = counters.freed;
        self.counts.reactivated = counters.reactivated;
        self.counts.ranges_reopened = counters.reopened;
        self.counts.adopted = counters.adopted;
        self.counts.registrations = counters.registrations;
        self.counts.registrations_refused = counters.registrations_refused;
        let machine = &self.store.reference;
        let is_restored = machine
            .cluster()
            .is_some_and(|(_, incarnation)| incarnation > 1);
        self.counts.restore_waits_ended_early +=
            u64::from(is_restored && machine.grants_held_until() == ClusterTime::ZERO);
        self.count_conflicts();
        for (reason, count) in &counters.refused {
            *self
                .counts
                .refused
                .entry(format!("{reason:?}"))
                .or_default() += count;
        }
        for slot in 0..self.fronts.len() {
            if self.fronts[slot].up {
                self.count_engine(slot);
            }
        }
    }
}
