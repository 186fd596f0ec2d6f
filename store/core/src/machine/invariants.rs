//! Invariants: what must hold after every apply, with one function for each. Tests and the simulation call them, the
//! service does not. Tables check their own indexes.

use super::Machine;
use super::ranges::{AHEAD_BY, RangeUse};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::words::Prefix;

/// Checks all invariants, and returns the first that does not hold. While rows of an old cluster are being restored,
/// most of them do not apply yet.
///
/// # Errors
/// Names the property and the record that breaks it.
pub fn check(machine: &Machine) -> Result<(), String> {
    if machine.is_restoring() {
        return Ok(());
    }
    leases_do_not_overlap(machine)?;
    spans_of_the_past_are_apart(machine)?;
    registrations_are_of_nobodys_addresses(machine)?;
    ranges_have_owners_that_exist(machine)?;
    machine.leases.check(&machine.pools)?;
    machine.ranges.check()?;
    machine.check_hosts()?;
    slices_are_accounted_for(machine)?;
    owned_slices_do_not_overlap(machine)
}

/// No two records overlap (PD-11): one address or prefix, one record.
///
/// # Errors
/// Names the two.
pub fn leases_do_not_overlap(machine: &Machine) -> Result<(), String> {
    let mut last: Option<Prefix> = None;
    for (prefix, lease) in machine.leases.iter() {
        if lease.prefix != *prefix {
            return Err(format!("the record of {prefix} says {}", lease.prefix));
        }
        if let Some(before) = last.filter(|b| b.overlaps(*prefix)) {
            return Err(format!("{before} and {prefix} overlap"));
        }
        last = Some(*prefix);
    }
    Ok(())
}

/// The spans of `granted_before` do not touch each other. So one look-up (R7) has to search one span only.
///
/// # Errors
/// Names where.
pub fn spans_of_the_past_are_apart(machine: &Machine) -> Result<(), String> {
    let spans = machine.granted_before.spans();
    match spans.clone().zip(spans.skip(1)).find(|((_, last), (next, _))| last.saturating_add(1) >= *next) {
        Some(((first, _), (next, _))) => {
            Err(format!("the spans at {} and {} touch", Prefix::address(first), Prefix::address(next)))
        }
        None => Ok(()),
    }
}

/// No registered address is leased, or has a lease that ended and is not free yet. A prefix that is delegated to the
/// registering client is the exception. No registration in the table has ended.
///
/// # Errors
/// Names the address.
pub fn registrations_are_of_nobodys_addresses(machine: &Machine) -> Result<(), String> {
    for (address, registration) in machine.registrations.iter() {
        let at = Prefix::address(*address);
        let is_anothers =
            |l: &Lease| l.state != LeaseState::Free && !l.is_prefix_of(registration.link, &registration.duid);
        if machine.lease_covering(*address).is_some_and(|l| is_anothers(l)) {
            return Err(format!("{at} is registered and leased"));
        }
        if registration.address != *address || registration.is_over() {
            return Err(format!("the registration of {at} is of another address, or over"));
        }
    }
    Ok(())
}

/// Every range that has an owner is owned by a known session, and is closed if that session is gone (R6).
///
/// # Errors
/// Names the range.
pub fn ranges_have_owners_that_exist(machine: &Machine) -> Result<(), String> {
    for (range, state) in machine.ranges.iter() {
        let Some(owner) = state.owner() else { continue };
        let Some(session) = machine.sessions.get(&owner) else {
            return Err(format!("range {range} is owned by session {owner}, which is unknown"));
        };
        if session.is_gone() && state.used == RangeUse::Granted(owner) {
            return Err(format!("range {range} is open although its owner {owner} is gone"));
        }
    }
    Ok(())
}

/// Every slice that was granted or passed over so far has a record, and no later slice has one, except those that were
/// granted ahead after a restore.
///
/// # Errors
/// Names the pool.
pub fn slices_are_accounted_for(machine: &Machine) -> Result<(), String> {
    for (id, pool) in machine.pools.iter().filter(|(_, p)| p.retired.is_none()) {
        let near = pool.fresh_slices_used.saturating_add(AHEAD_BY / 2);
        let records = machine.ranges.keys().filter(|r| r.pool == *id && r.slice < near);
        if !records.map(|r| r.slice).eq(0..pool.fresh_slices_used) {
            return Err(format!("pool {id} has not a record of each slice below {}", pool.fresh_slices_used));
        }
    }
    Ok(())
}

/// No offered address lies in two ranges that have owners, of the same pool or of different ones (R1, and the rule for
/// configurations).
///
/// # Errors
/// Names the two.
pub fn owned_slices_do_not_overlap(machine: &Machine) -> Result<(), String> {
    let mut spans = Vec::new();
    for range in machine.ranges.owned() {
        let Some(pool) = machine.pools.get(&range.pool) else {
            return Err(format!("range {range} is of no pool"));
        };
        let geometry = &pool.pool.geometry;
        let Some((first, last)) = geometry.slots_of(range.slice) else {
            return Err(format!("range {range} lies past its pool's end"));
        };
        // The pool was cut within this slice. The slice's owner may use only its first part.
        let last = last.min(pool.offered_last_slot);
        if first <= last {
            spans.push((geometry.prefix_at(first).bits(), geometry.prefix_at(last).last_bits(), range));
        }
    }
    spans.sort_unstable();
    match spans.windows(2).find(|pair| pair[0].1 >= pair[1].0) {
        Some(pair) => Err(format!("ranges {} and {} overlap", pair[0].2, pair[1].2)),
        None => Ok(()),
    }
}
