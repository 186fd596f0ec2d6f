//! Invariants that must hold after every apply. Checked by tests and the simulation, not in production.

use super::Machine;
use crate::machine::error::InvariantError;
use crate::machine::format::STEP_MAX;
use crate::machine::rules::hosts::find;
use crate::machine::rules::ranges::random::first_random_index;
use crate::machine::tables::{RangeUse, ReservationRecord};
use leasehold_model::host::Access;
use leasehold_model::range_block::RangeBlock;
use leasehold_model::range_map;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::Prefix;

/// Checks that no rule has reported a violation, and then all invariants. Those are skipped during a restore, when
/// most do not hold yet.
///
/// # Errors
/// Describes the first violation.
pub fn check(machine: &Machine) -> Result<(), InvariantError> {
    if let Some(description) = machine.counters().first_violation {
        return Err(InvariantError::Reported(description));
    }
    if machine.is_restoring() {
        return Ok(());
    }

    leases_do_not_overlap(machine)?;
    granted_spans_are_disjoint(machine)?;
    registrations_do_not_overlap_leases(machine)?;
    range_owners_exist(machine)?;
    machine.leases.check(&machine.pools)?;
    machine.ranges.check()?;
    machine.check_hosts()?;
    ranges_are_accounted_for(machine)?;
    owned_ranges_do_not_overlap(machine)
}

/// No two lease records overlap (PD-11).
///
/// # Errors
/// Identifies the overlapping records.
pub fn leases_do_not_overlap(machine: &Machine) -> Result<(), InvariantError> {
    let mut last: Option<Prefix> = None;
    for prefix in machine.leases.range(..).map(|lease| lease.prefix) {
        if let Some(before) = last.filter(|b| b.overlaps(prefix)) {
            return Err(InvariantError::LeasesOverlap(before, prefix));
        }
        last = Some(prefix);
    }
    Ok(())
}

/// The spans of `granted_before` are disjoint and non-adjacent, so an R7 lookup needs to check only one.
///
/// # Errors
/// Identifies the offending spans.
pub fn granted_spans_are_disjoint(machine: &Machine) -> Result<(), InvariantError> {
    let spans = machine.ranges.granted_before.spans();
    match spans
        .clone()
        .zip(spans.skip(1))
        .find(|((_, last), (next, _))| last.saturating_add(1) >= *next)
    {
        Some(((first, _), (next, _))) => Err(InvariantError::SpansTouch(
            Prefix::address(first),
            Prefix::address(next),
        )),
        None => Ok(()),
    }
}

/// No registered address lies in a non-free lease, other than the registering client's delegated prefix, and no
/// stored registration has ended.
///
/// # Errors
/// Identifies the address.
pub fn registrations_do_not_overlap_leases(machine: &Machine) -> Result<(), InvariantError> {
    for (address, registration) in machine.registrations.iter() {
        let at = Prefix::address(*address);
        let conflicts = |l: &Lease| {
            l.state != LeaseState::Free && !l.is_prefix_of(registration.link, &registration.duid)
        };
        if machine
            .lease_covering(*address)
            .is_some_and(|l| conflicts(&l))
        {
            return Err(InvariantError::RegisteredAndLeased(at));
        }

        if registration.address != *address || registration.has_ended() {
            return Err(InvariantError::Registration(at));
        }
    }
    Ok(())
}

/// Every owned range belongs to a known session, and is closed if that session has terminated without a clean stop
/// (R6).
///
/// # Errors
/// Identifies the range.
pub fn range_owners_exist(machine: &Machine) -> Result<(), InvariantError> {
    let may_take_steps = may_release_in_steps(machine);

    for (range, state) in machine.ranges.iter() {
        let Some(owner) = state.owner() else { continue };
        let Some(session) = machine.sessions.get(&owner) else {
            return Err(InvariantError::UnknownOwner { range, owner });
        };
        if session.is_terminated() && !may_take_steps && state.used == RangeUse::Granted(owner) {
            return Err(InvariantError::TerminatedOwner { range, owner });
        }
    }
    Ok(())
}

/// Whether the ranges of a terminated session may take several entries to be closed.
fn may_release_in_steps(machine: &Machine) -> bool {
    let records = machine.ranges.count(range_map::ALL, |_| true);
    machine.cluster.format.withdraws_gradually() && records > STEP_MAX as u64
}

/// Exactly the ranges granted or skipped so far have records, apart from random ones and those proven after a restore.
///
/// # Errors
/// Identifies the pool.
pub fn ranges_are_accounted_for(machine: &Machine) -> Result<(), InvariantError> {
    for (id, pool) in machine.pools.iter().filter(|(_, p)| p.retired.is_none()) {
        let ascending = if machine.predecessors().is_empty() {
            first_random_index(pool).min(1 << 25)
        } else {
            0
        };
        let near = pool.next_fresh_index.max(ascending);

        let indexes = machine
            .ranges
            .range(range_map::pool_from(*id, 0))
            .map(|(range, _)| range.index)
            .filter(|index| *index < near);
        if !indexes.eq(0..pool.next_fresh_index) {
            return Err(InvariantError::MissingRange {
                pool: *id,
                below: pool.next_fresh_index,
            });
        }
    }
    Ok(())
}

/// No offered address lies in two owned ranges, within or across pools (R1, and the rule for configuration changes).
///
/// # Errors
/// Identifies the overlapping ranges.
pub fn owned_ranges_do_not_overlap(machine: &Machine) -> Result<(), InvariantError> {
    let mut spans = Vec::new();
    let owned = machine.ranges.owned_blocks(range_map::ALL);
    for range in owned.flat_map(RangeBlock::iter) {
        let Some(pool) = machine.pools.get(&range.pool) else {
            return Err(InvariantError::RangeWithoutPool(range));
        };
        let geometry = &pool.pool.geometry;
        let Some((first, last)) = geometry.slots_of(range.index) else {
            return Err(InvariantError::RangePastEnd(range));
        };

        // If the pool was truncated within this range, the owner may use only the part before the new end.
        let last = last.min(pool.offered_last_slot);
        if first <= last {
            spans.push((
                geometry.prefix_at(first).bits(),
                geometry.prefix_at(last).last_bits(),
                range,
            ));
        }
    }

    spans.sort_unstable();
    match spans.windows(2).find(|pair| pair[0].1 >= pair[1].0) {
        Some(pair) => Err(InvariantError::RangesOverlap(pair[0].2, pair[1].2)),
        None => Ok(()),
    }
}

impl Machine {
    fn check_hosts(&self) -> Result<(), InvariantError> {
        self.hosts.check()?;
        self.reservations.check()?;

        for host in self.hosts.values().chain(
            self.cluster
                .network
                .iter()
                .flat_map(|network| &network.hosts),
        ) {
            if find::host_named(&self.cluster, &self.hosts, &host.name) != Some(host)
                || find::host_with(&self.cluster, &self.hosts, &host.key) != Some(host)
            {
                return Err(InvariantError::HostNotFound(host.name.to_string()));
            }

            let host_of = |prefix| self.reservations.shared(prefix)?.host.as_ref();
            if let Some(prefix) = host
                .fixed
                .iter()
                .find(|prefix| host_of(**prefix) != Some(&host.key))
            {
                return Err(InvariantError::NotReserved {
                    prefix: *prefix,
                    host: host.name.to_string(),
                });
            }
        }

        for record in self.reservations.iter() {
            if let Some(fault) = self.reservation_fault(record) {
                return Err(InvariantError::Reservation {
                    prefix: record.shared.prefix,
                    fault,
                });
            }
        }
        Ok(())
    }

    fn reservation_fault(&self, record: &ReservationRecord) -> Option<&'static str> {
        let shared = &record.shared;
        let waits = record.wait.is_some();
        let Some(key) = &shared.host else {
            return (!waits || shared.access != Access::Nobody)
                .then_some("has no host, and does not end");
        };

        let access_valid = match shared.access {
            Access::Nobody => waits,
            Access::Open => !waits && (key.is_port() || record.assigned_since.is_some()),
            Access::Only(_) => (waits || key.is_port()) && record.assigned_since.is_some(),
            Access::Paused(_) => waits && (key.is_port() || shared.holder.is_some()),
        };
        let others = || {
            self.reservations
                .overlapping(shared.prefix)
                .filter(|r| r.shared.prefix != shared.prefix)
        };

        // A host keeps its prefix while the enlarged one is closed.
        let is_enlargement = |other: &ReservationRecord| {
            let larger = if other.shared.prefix.contains(shared.prefix) {
                &other.shared
            } else {
                shared
            };
            other.shared.host == shared.host && larger.access == Access::Nobody
        };

        let faults = [
            (!access_valid, "has an access that does not fit its state"),
            (
                find::host_with(&self.cluster, &self.hosts, key)
                    .is_none_or(|host| !host.fixed.iter().any(|own| own.contains(shared.prefix))),
                "is not its host's",
            ),
            (
                others().any(|other| other.shared.host.is_some() && !is_enlargement(other)),
                "overlaps with one that does not end",
            ),
            (
                !waits && others().any(|other| other.shared.lease.is_some()),
                "overlaps with a fixed lease",
            ),
            (
                !waits && self.obstacles().pool_leases(shared.prefix).next().is_some(),
                "overlaps with a lease of a pool",
            ),
        ];
        faults
            .into_iter()
            .find_map(|(violated, fault)| violated.then_some(fault))
    }
}
