//! Checks and counters for host reservations, during a run and at its end.

use crate::sim::clock::{Nanos, secs};
use crate::sim::world::{World, trace};
use leasehold_model::host::{Access, HostEvent, HostKey, Reservation};
use leasehold_proto::types::Prefix;
use leasehold_store_core::machine::Obstacle;
use std::sync::Arc;
use std::time::Duration;

/// Without faults, every client renews within this time.
const RENEWED_WITHIN: Nanos = secs(300);
/// Without faults, sessions acknowledge a change within this time.
const READ_WITHIN: Nanos = secs(10);

impl World {
    /// Whether a reservation known to the frontend allows this promise. Otherwise it is checked as a pool lease.
    pub(in crate::sim) fn is_fixed(
        &self,
        slot: usize,
        duid: &[u8],
        prefix: Prefix,
        valid: Duration,
    ) -> bool {
        self.known_to(slot)
            .filter(|r| r.prefix == prefix && valid <= r.bounds.valid.as_duration())
            .any(|r| {
                // Whether a router is on the right line is for the oracle to say.
                if self.plan.has_lines() {
                    return matches!(r.access, Access::Open | Access::Only(_));
                }
                self.clients
                    .iter()
                    .any(|client| client.duid == duid && self.is_open_to(client.number, r))
            })
    }

    /// Whether a reservation justifies withdrawing a lease: either the prefix is reserved and closed to the client,
    /// or a fixed lease replaces it.
    pub(in crate::sim) fn reservation_explains(
        &mut self,
        slot: usize,
        client: usize,
        prefix: Prefix,
    ) -> bool {
        if self.plan.has_lines() {
            return self.line_explains(client, prefix);
        }

        let is_own = |r: &Reservation| {
            r.prefix == prefix
                && self.is_open_to(client, r)
                && !self
                    .known_to(slot)
                    .any(|other| self.matches_better(client, other, r))
        };
        let is_unknown = self.was_unknown_to(slot, prefix);
        let is_foreign = self
            .known_to(slot)
            .any(|r| r.prefix.overlaps(prefix) && !is_own(r));
        let is_replaced = is_unknown
            && self
                .known_to(slot)
                .any(|r| r.prefix.kind() == prefix.kind() && self.is_open_to(client, r));
        // docs/design/safety.md#r10-reservations
        let committed = self.store.reference.reservation(prefix);
        if (is_unknown || is_foreign) && committed.is_some_and(is_own) {
            self.counts.fixed_withdrawn_unread += 1;
            return true;
        }
        // A disaster can lose a reservation together with every frontend that had received it.
        let was_defined = self
            .hosts
            .defined
            .iter()
            .any(|host| host.fixed.contains(&prefix.into()));
        let is_lost =
            is_unknown && was_defined && self.store.history > 0 && self.plan.may_lose_settings();
        let is_explained =
            is_foreign || is_lost || is_replaced || is_unknown && committed.is_some();
        self.counts.withdrawn_for_reservations += u64::from(is_explained);
        is_explained
    }

    /// Counts a change that the store has committed.
    pub(in crate::sim) fn count_host_event(&mut self, event: &HostEvent) {
        match event {
            HostEvent::Host(_) => {
                self.counts.hosts_stored += 1;
                self.disasters.changed_at = self.now;
            }
            HostEvent::HostRemoved(_) => self.disasters.changed_at = self.now,
            HostEvent::Reservation(new) => self.count_reservation(new),
            HostEvent::ReservationEnded(prefix) => {
                trace!(self, "  {prefix} is no longer reserved");
                self.hosts.committed.remove(prefix);
                self.counts.reservations_ended += 1;
            }
        }
    }

    fn count_reservation(&mut self, new: &Arc<Reservation>) {
        let lease = new
            .lease
            .as_ref()
            .map(|lease| (&lease.binding.duid, lease.state));
        trace!(
            self,
            "  {} is reserved: {:?}, {:?}, {lease:?}, {:?}",
            new.prefix,
            new.access,
            new.confirmation,
            new.host
        );

        let old = self.hosts.committed.get(&new.prefix).map(|(old, _)| old);
        if old.is_some_and(|old| (&old.host, &old.access) == (&new.host, &new.access)) {
            return;
        }

        let machine = &self.store.reference;
        let counts = &mut self.counts;
        match old.map(|old| (&old.access, &new.access)) {
            None => {
                counts.reservations += 1;
                match machine
                    .network()
                    .and_then(|network| network.pools_at(new.prefix).next())
                {
                    None => counts.reserved_outside_pools += 1,
                    Some(pool) if pool.range_of(new.prefix).is_none() => {
                        counts.reserved_with_other_length += 1
                    }
                    Some(_) => {}
                }
                if let Access::Only(duid) = &new.access {
                    let owner = self
                        .clients
                        .iter()
                        .position(|client| client.duid == duid.as_bytes());
                    let is_host = owner.is_some_and(|client| self.is_open_to(client, new));
                    self.counts.reserved_while_held_by_host += u64::from(is_host);
                    self.counts.reserved_while_held_by_other += u64::from(!is_host);
                }
            }
            Some(_) if old.is_some_and(|old| old.host.is_none()) => {
                counts.reservations_reassigned += 1
            }
            Some((Access::Open, Access::Only(_))) => counts.ports_claimed += 1,
            Some((Access::Paused(last), Access::Only(next))) if last == next => {
                counts.ports_reclaimed += 1
            }
            Some((Access::Paused(_), Access::Only(_))) => counts.ports_handed_over += 1,
            Some(_) => {}
        }

        self.hosts
            .committed
            .insert(new.prefix, (Arc::clone(new), self.now));
    }

    /// Returns the reservation violations that remain long after the faults have ended.
    pub(in crate::sim) fn unserved_hosts(&mut self) -> Vec<String> {
        let machine = &self.store.reference;
        let mut violations = Vec::new();
        for reservation in machine.reservations_above(None) {
            let prefix = reservation.prefix;
            let age = self.now - self.hosts.committed.get(&prefix).map_or(0, |(_, at)| *at);
            if machine.is_reservation_waiting(prefix) {
                self.counts.reservations_blocked_at_end += 1;
                let is_legitimate = |(obstacle, until)| {
                    machine.time() <= until
                        && !matches!(
                            obstacle,
                            Obstacle::Session {
                                is_terminated: false,
                                ..
                            }
                        )
                };
                if age > READ_WITHIN && !machine.obstacles_of(prefix).any(is_legitimate) {
                    let obstacles: Vec<_> = machine.obstacles_of(prefix).collect();
                    violations.push(format!(
                        "the reservation of {prefix} waits for {obstacles:?}"
                    ));
                }
            } else if age > RENEWED_WITHIN
                && !self.plan.has_lines()
                && let Some(key) = &reservation.host
            {
                match self.is_served(reservation, key) {
                    Some(true) => self.counts.fixed_held_at_end += 1,
                    Some(false) => {
                        violations.push(format!("the host of {prefix} does not have it"))
                    }
                    None => {}
                }
            }
        }
        violations
    }

    /// Whether every client has had time to renew since a prefix's reservation, if it has one, last waited.
    pub(in crate::sim) fn is_long_settled(&self, prefix: Prefix) -> bool {
        let changed_at = self.hosts.committed.get(&prefix).map_or(0, |(_, at)| *at);
        !self.store.reference.is_reservation_waiting(prefix)
            && self.now - changed_at > RENEWED_WITHIN
    }

    /// Whether a client matching the host holds its fixed lease. `None` if no client is expected to.
    fn is_served(&self, reservation: &Reservation, key: &HostKey) -> Option<bool> {
        let machine = &self.store.reference;
        let prefix = reservation.prefix;
        // R11: an unconfirmed reservation is not offered during the wait after a restore. That wait outlasts the run if
        // a reservation had the default autonomy of four hours or a day, because its link had no pool.
        let outlasts_run =
            machine.old_promises_until() > machine.time() + Duration::from_secs(3 * 3600);
        if !reservation.confirmation.is_confirmed() && outlasts_run {
            return None;
        }

        let is_other_host = |c| {
            machine
                .reservations_above(None)
                .any(|r| self.matches_better(c, r, reservation))
        };
        let matching = || {
            self.clients
                .iter()
                .filter(|c| self.matches_host(c.number, key) && !is_other_host(c.number))
        };
        let ias = || {
            matching()
                .flat_map(|c| &c.associations)
                .filter(|ia| ia.kind == prefix.kind())
        };
        if ias()
            .flat_map(|ia| &ia.leases)
            .any(|lease| lease.0 == prefix)
        {
            return Some(true);
        }

        // The port's previous client may now match another host and hold a lease that is still valid or only recently
        // expired.
        let is_taken = reservation.lease.as_ref().is_some_and(|lease| {
            machine.time() < lease.valid_until + Duration::from_nanos(RENEWED_WITHIN)
                && !matching().any(|c| c.duid == lease.binding.duid.as_bytes())
        });
        let is_wanted = ias().next().is_some() && !matching().any(|c| c.declined.contains(&prefix));
        (is_wanted && !is_taken).then_some(false)
    }
}
