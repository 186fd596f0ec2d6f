//! R10: starting, transferring and ending reservations. `obstacles` determines when a wait is over.

use super::find::host_with;
use super::lines;
use super::obstacles::{Obstacle, Obstacles};
use crate::machine::outcome::Applied;
use crate::machine::rules::membership::leases_belong_to_lines;
use crate::machine::tables::{
    ANY_LINK, Activity, Cluster, HostTable, LeaseTable, PoolTable, RangeTable, ReservationRecord,
    ReservationTable, SessionTable,
};
use leasehold_model::host::{Access, Holder, Host, HostKey};
use leasehold_proto::lease::{Lease, LeaseExtra, LeaseState};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::types::{Duid, Prefix};
use std::sync::Arc;

/// The tables that changing a host or its reservations touches. An ended reservation marks its ranges (R7).
pub(crate) struct HostWriter<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) sessions: &'a SessionTable,
    pub(crate) pools: &'a PoolTable,
    pub(crate) ranges: &'a mut RangeTable,
    pub(crate) leases: &'a LeaseTable,
    pub(crate) hosts: &'a mut HostTable,
    pub(crate) reservations: &'a mut ReservationTable,
    pub(crate) activity: &'a mut Activity,
}

impl HostWriter<'_> {
    /// Reserves a host's addresses and prefixes, which must not belong to another host.
    pub(super) fn reserve_for(&mut self, host: &Host, out: &mut Applied) {
        let Some(network) = &self.cluster.network else {
            return;
        };
        let link = match network.link_named(host.key.link()) {
            Some(link) => link.id,
            None if host.is_roaming() => ANY_LINK,
            None => return,
        };

        for prefix in self.reserved_for(host) {
            let mut record = self
                .reservations
                .get(&prefix)
                .cloned()
                .unwrap_or_else(|| ReservationRecord::new(prefix, link, self.cluster.applied));
            record.link = link;
            record.set_by_line(network.is_identified_by_line(host), self.cluster.applied);

            let shared = &mut record.shared;
            shared.host = Some(host.key.clone());
            shared.bounds = shared.bounds.at_least(
                network
                    .fixed_terms(host, link, prefix, LifetimeHint::default())
                    .bounds,
            );

            for kept in self.kept_to_end(&record) {
                self.end_reservation(kept, out);
            }

            let record = self.try_advance(&record).unwrap_or(record);
            if self.reservations.get(&prefix) != Some(&record) {
                self.reservations.put(record, out);
            }
        }
    }

    /// Starts ending the reservations of `old` that `new` does not keep. Both must be for the same client.
    pub(super) fn end_reservations(&mut self, old: &Host, new: Option<&Host>, out: &mut Applied) {
        for prefix in self.reserved_for(old) {
            let stays =
                new.is_some_and(|new| new.fixed.contains(&prefix) || self.may_keep(new, prefix));
            if !stays {
                self.end_reservation(prefix, out);
            }
        }
    }

    fn end_reservation(&mut self, prefix: Prefix, out: &mut Applied) {
        let Some(mut record) = self.reservations.get(&prefix).cloned() else {
            return;
        };
        record.stop(self.cluster);
        record.shared.host = None;
        self.reservations.put(record, out);
    }

    /// A host's addresses and prefixes, each preceded by those that the host keeps within it.
    fn reserved_for(&self, host: &Host) -> Vec<Prefix> {
        host.fixed
            .iter()
            .flat_map(|&prefix| self.kept_within(prefix, &host.key).chain([prefix]))
            .collect()
    }

    /// Whether a host's leased prefix has been enlarged. It then stays the host's until the larger one is free.
    fn may_keep(&self, host: &Host, prefix: Prefix) -> bool {
        let is_leased = self.reservations.get(&prefix).is_some_and(|record| {
            let shared = &record.shared;
            // A lease that was reserved for its client stays in its pool until the next renewal.
            let lease = shared.lease.clone().or_else(|| self.leases.get(&prefix));
            shared.access != Access::Nobody
                && shared.host.as_ref() == Some(&host.key)
                && lease.is_some_and(|lease| lease.state == LeaseState::Active)
        });

        self.cluster.format.keeps_prefix_until_enlarged()
            && is_leased
            && host.fixed.iter().any(|larger| larger.contains(prefix))
    }

    /// The reservations that a host keeps within its enlarged prefix.
    fn kept_within(&self, larger: Prefix, key: &HostKey) -> impl Iterator<Item = Prefix> {
        let may_have_any =
            self.cluster.format.keeps_prefix_until_enlarged() && !larger.is_address();
        may_have_any
            .then(|| self.reservations.overlapping(larger))
            .into_iter()
            .flatten()
            .filter(move |record| record.shared.host.as_ref() == Some(key))
            .map(|record| record.shared.prefix)
            .filter(move |prefix| prefix.len_bits() > larger.len_bits())
    }

    /// The kept reservations within an enlarged prefix, if it waits for nothing else.
    fn kept_to_end(&self, record: &ReservationRecord) -> Vec<Prefix> {
        let Some(key) = &record.shared.host else {
            return Vec::new();
        };

        let kept: Vec<Prefix> = self.kept_within(record.shared.prefix, key).collect();
        let is_kept = |obstacle: Obstacle<'_>| match obstacle {
            Obstacle::Reservation(prefix) => kept.contains(&prefix),
            Obstacle::Lease(lease) => {
                lease.state == LeaseState::Active && kept.contains(&lease.prefix)
            }
            Obstacle::Restore | Obstacle::Session { .. } => false,
        };
        if !kept.is_empty() && self.obstacles().all(record, is_kept) {
            kept
        } else {
            Vec::new()
        }
    }

    /// Ends the kept reservations that a waiting one no longer needs. That is the waiting one itself, if it is kept
    /// and has been stopped: it could not start again within the larger one.
    fn end_kept(&mut self, waiting: Prefix, out: &mut Applied) {
        let Some(record) = self.reservations.get(&waiting) else {
            return;
        };
        let Some(key) = record
            .shared
            .host
            .as_ref()
            .filter(|_| record.wait.is_some())
        else {
            return;
        };

        let has_stopped = self.cluster.format.keeps_prefix_until_enlarged()
            && record.shared.access == Access::Nobody
            && host_with(self.cluster, self.hosts, key)
                .is_some_and(|host| !host.fixed.contains(&waiting));
        let ending = if has_stopped {
            vec![waiting]
        } else {
            self.kept_to_end(record)
        };

        for prefix in ending {
            self.end_reservation(prefix, out);
            self.reservations.request_round(self.cluster.time);
        }
    }

    /// Checks a batch of waiting reservations. `has_changes` means that this entry may have ended a wait.
    pub(crate) fn settle_reservations(&mut self, has_changes: bool, out: &mut Applied) {
        if self.cluster.restoring {
            return;
        }

        if has_changes {
            self.reservations.request_round(self.cluster.time);
        }
        let Some(prefixes) = self.reservations.next_scan(self.cluster.time) else {
            return;
        };

        for &prefix in &prefixes {
            self.end_kept(prefix, out);

            let Some(record) = self.reservations.get(&prefix) else {
                out.record_violation("a waiting reservation is missing");
                continue;
            };

            let obstacle = self.obstacles().first_clears_at(record);
            if obstacle.is_none() && record.shared.host.is_none() {
                // Without `taken_from_pools`, the reservation had started before it ended.
                let wait = record.wait.as_ref();
                if wait.is_some_and(|wait| wait.taken_from_pools.is_none()) {
                    self.forbid_adoption(prefix);
                }
                self.reservations.remove(prefix, out);
                // Another reservation may have waited for this one.
                self.reservations.request_round(self.cluster.time);
            } else if obstacle.is_none() && record.contender.is_some() {
                self.reservations.put_silently(ReservationRecord {
                    contender: None,
                    ..record.clone()
                });
            } else if let Some(record) = self.try_advance(record) {
                self.reservations.put(record, out);
            }

            if let Some(until) = obstacle.filter(|until| *until > self.cluster.time) {
                self.reservations.request_round(until);
            }
        }
        self.reservations.finish_scan(&prefixes, self.cluster.time);
    }

    /// Forbids adoption (R7) where a reservation has ended. A fixed lease leaves no record, so its address looks
    /// unused, and the former client could otherwise take it from a new client whose lease is still unreported.
    ///
    /// Limitation: nothing is recorded outside pools, although a pool may cover the address later.
    fn forbid_adoption(&mut self, prefix: Prefix) {
        let pools = self
            .cluster
            .network
            .iter()
            .flat_map(|network| network.pools_at(prefix));
        for ranges in pools.filter_map(|pool| pool.ranges_at(prefix)) {
            if !self.ranges.contains_key(ranges.end()) {
                // A range that was never granted has no record to mark. It is checked against `granted_before` when it
                // is granted.
                self.ranges
                    .granted_before
                    .add(prefix.bits(), prefix.last_bits());
            }
            let granted: Vec<_> = self.ranges.range(ranges).map(|(range, _)| range).collect();
            for range in granted {
                self.ranges.mark_unclean(range);
            }
        }
    }

    /// The new record of a waiting reservation, if it can be opened to more clients now. `None` if nothing changes.
    ///
    /// Limitation: a host that changes its DUID must wait for the old DUID's lease to end.
    fn try_advance(&self, record: &ReservationRecord) -> Option<ReservationRecord> {
        let wait = record.wait.as_deref()?;
        let key = record.shared.host.as_ref()?;
        if self.kept_within(record.shared.prefix, key).next().is_some() {
            return None;
        }

        if self.obstacles().first_clears_at(record).is_some() {
            // The current client need not wait for its own lease. Frontends check that it matches the host's key.
            if record.shared.access != Access::Nobody {
                return None;
            }
            let client = self
                .current_client(record)
                .or_else(|| self.sole_blocking_client(record))?;

            let mut record = record.clone();
            record.allow(Access::Only(client.duid), self.cluster.applied);
            record.shared.holder = client.line;
            return Some(record);
        }

        let holder = self.holder_after_wait(record);
        let mut record = ReservationRecord {
            wait: None,
            ..record.clone()
        };
        record.shared.holder = holder;
        if !matches!(record.shared.access, Access::Only(_)) {
            record.assigned_since = None;
        }

        let access = match (&record.shared.access, &wait.claimed_by) {
            (Access::Only(duid), _) | (_, Some(duid)) if record.is_port() => {
                Access::Only(duid.clone())
            }
            _ => Access::Open,
        };
        record.allow(access, self.cluster.applied);

        // A lease from before the wait has run out by now.
        let shared = &mut record.shared;
        if shared
            .lease
            .as_ref()
            .is_some_and(|lease| lease.created < shared.since)
        {
            shared.lease = None;
        }
        Some(record)
    }

    /// The line to which a reservation is restricted when its wait ends, if any.
    fn holder_after_wait(&self, record: &ReservationRecord) -> Option<Arc<Holder>> {
        if !self.cluster.format.keeps_subscribers_apart() {
            return None;
        }
        lines::holder_after_wait(self.cluster, self.hosts, record)
    }

    /// The client that holds everything a reservation waits for, if there is one. This happens when its prefix is made
    /// longer or shorter.
    fn sole_blocking_client(&self, record: &ReservationRecord) -> Option<CurrentClient> {
        let mut sole = None;
        let is_sole = self.obstacles().all(record, |obstacle| {
            let Some(client) = self.client_behind(obstacle) else {
                return false;
            };
            *sole.get_or_insert_with(|| client.clone()) == client
        });
        if is_sole { sole } else { None }
    }

    /// The client that certainly causes an obstacle.
    fn client_behind(&self, obstacle: Obstacle<'_>) -> Option<CurrentClient> {
        match obstacle {
            Obstacle::Lease(lease) => self.client_of(&lease),
            Obstacle::Reservation(other) => self.current_client(self.reservations.get(&other)?),
            _ => None,
        }
    }

    /// The only client that may hold a promise for a reserved address.
    fn current_client(&self, record: &ReservationRecord) -> Option<CurrentClient> {
        if !record.shared.confirmation.is_confirmed() {
            return None;
        }

        let Some(holder) = lines::last_holder(record) else {
            return self.client_of(&*self.leases.get(&record.shared.prefix)?);
        };
        Some(CurrentClient {
            duid: holder.binding.duid.clone(),
            line: record.is_leased_by_line().then_some(holder),
        })
    }

    /// The client of a pool lease, if it certainly holds it.
    fn client_of(&self, lease: &Lease) -> Option<CurrentClient> {
        let is_by_line = leases_belong_to_lines(self.cluster, lease.binding.link);

        // After one router's Release, the lease is kept for the others on its line.
        let is_kept_for_line = is_by_line
            && lease.state == LeaseState::Released
            && LeaseExtra::first_binding(lease.extra.as_ref()) != 0;
        let is_held = lease.state == LeaseState::Active || is_kept_for_line;
        if !is_held || !lease.confirmation.is_confirmed() {
            return None;
        }

        Some(CurrentClient {
            duid: lease.binding.duid.clone(),
            line: is_by_line.then(|| Arc::new(Holder::new(&lease.binding, lease.extra.as_ref()))),
        })
    }

    pub(super) fn obstacles(&self) -> Obstacles<'_> {
        let Self {
            cluster,
            sessions,
            pools,
            ranges,
            leases,
            reservations,
            ..
        } = self;
        Obstacles {
            cluster,
            sessions,
            pools,
            ranges,
            leases,
            reservations,
        }
    }
}

/// A client that need not wait for a reservation, because it is what the reservation waits for.
#[derive(Clone, PartialEq)]
struct CurrentClient {
    duid: Duid,
    /// Set if its lease belongs to its line.
    line: Option<Arc<Holder>>,
}
