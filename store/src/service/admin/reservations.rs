//! What administrators are shown of reservations: what they wait for, how many there are, and their fixed leases.

use super::super::replica::{Replica, SharedReplica, lock};
use super::hosts::{bounded, prefix};
use super::leases::PIECE_LOOKED_AT;
use leasehold_proto::host::{Access, Reservation};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1;
use leasehold_proto::words::Prefix;
use leasehold_store_core::machine::{HOSTS_AT_ONCE, Machine, Obstacle};
use std::cmp::Reverse;
use std::ops::Bound;
use std::sync::Arc;
use tonic::Status;

/// The most obstacles that are told of one reservation.
const OBSTACLES_MAX: usize = 8;

/// One piece of the list of reservations that wait.
pub(super) fn waits(
    replica: &Replica,
    request: &v1::ListReservationWaitsRequest,
) -> Result<v1::ListReservationWaitsAnswer, Status> {
    bounded(request.among.len(), request)?;
    let machine = &replica.machine;
    let mut among: Vec<Prefix> = request.among.iter().map(prefix).collect::<Result<_, _>>()?;
    let mut next = None;
    if among.is_empty() {
        let after = request.after.as_ref().map(prefix).transpose()?;
        among.extend(machine.waiting_reservations_above(after).take(HOSTS_AT_ONCE).map(|r| r.prefix));
        next = among.get(HOSTS_AT_ONCE - 1).map(|last| (*last).into());
    }
    let waiting = among.into_iter().filter(|at| machine.reservation_waits(*at));
    let waits = waiting.filter_map(|at| Some(wait(replica, machine.reservation(at)?))).collect();
    Ok(v1::ListReservationWaitsAnswer { waits, next })
}

fn wait(replica: &Replica, reservation: &Reservation) -> v1::WaitInfo {
    let mut obstacles: Vec<_> = replica.machine.obstacles_of(reservation.prefix).collect();
    obstacles.sort_by_key(|(_, until)| Reverse(*until));
    obstacles.dedup();
    let info = |(obstacle, until): (Obstacle<'_>, ClusterTime)| {
        let (kind, who, heard) = match obstacle {
            Obstacle::Restore => ("restore", String::new(), false),
            Obstacle::Lease(lease) => ("lease", lease.binding.duid.to_string(), false),
            Obstacle::Reservation(other) => ("reservation", other.to_string(), false),
            Obstacle::Session { frontend, is_gone } => {
                ("frontend", frontend.to_string(), !is_gone && replica.hub.is_heard(frontend))
            }
        };
        let at_most_ms = (until < ClusterTime::NEVER)
            .then(|| until.as_millis().saturating_sub(replica.time().as_millis()));
        v1::ObstacleInfo { kind: kind.to_owned(), who, heard, at_most_ms }
    };
    let holder = match (&reservation.access, &reservation.host) {
        (Access::Only(duid), Some(key)) => {
            Some((duid, key.fits(duid, &[]))).filter(|(_, fits)| *fits != Some(false))
        }
        _ => None,
    };
    v1::WaitInfo {
        prefix: Some(reservation.prefix.into()),
        host: host_name(&replica.machine, reservation),
        holder_duid: holder.map(|(duid, _)| duid.as_bytes().to_vec()).unwrap_or_default(),
        holder_is_host: holder.is_some_and(|(_, fits)| fits == Some(true)),
        obstacles: obstacles.into_iter().take(OBSTACLES_MAX).map(info).collect(),
    }
}

/// Empty if the reservation ends.
pub(super) fn host_name(machine: &Machine, reservation: &Reservation) -> String {
    let host = reservation.host.as_ref().and_then(|key| machine.host_with(key));
    host.map(|host| host.name.to_string()).unwrap_or_default()
}

/// How many reservations there are.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) all: u64,
    pub(super) waiting: u64,
    pub(super) leased: u64,
}

/// Counts in pieces.
pub(super) async fn count(replica: &SharedReplica) -> Counts {
    let (mut counts, mut after) = (Counts::default(), None);
    loop {
        {
            let machine = &lock(replica).machine;
            for reservation in machine.reservations_above(after.take()).take(PIECE_LOOKED_AT) {
                after = Some(reservation.prefix);
                counts.all += 1;
                counts.waiting += u64::from(machine.reservation_waits(reservation.prefix));
                counts.leased += u64::from(
                    machine.fixed_lease(reservation).is_some_and(|l| l.state == LeaseState::Active),
                );
            }
        }
        if after.is_none() {
            return counts;
        }
        tokio::task::yield_now().await;
    }
}

/// The lease in which an address lies. A fixed lease is newer than what a pool has on record there.
pub(super) fn lease_covering(machine: &Machine, address: u128) -> Option<Arc<Lease>> {
    let fixed = machine.reservations_at(Prefix::address(address)).find_map(|r| machine.fixed_lease(r));
    fixed.or_else(|| machine.lease_covering(address).cloned())
}

/// Leases of pools and fixed leases, in one order. A reservation without a lease is an item too, so that callers can
/// bound how much they look at.
pub(super) fn leases_above(
    machine: &Machine,
    after: Option<Prefix>,
) -> impl Iterator<Item = (Prefix, Option<Arc<Lease>>)> {
    let mut of_pools = machine.leases_from(after.map_or(Bound::Unbounded, Bound::Excluded)).peekable();
    let mut reserved = machine.reservations_above(after).peekable();
    std::iter::from_fn(move || {
        let at =
            of_pools.peek().map(|l| l.prefix).into_iter().chain(reserved.peek().map(|r| r.prefix)).min()?;
        let of_pool = of_pools.next_if(|lease| lease.prefix == at);
        let fixed = reserved.next_if(|r| r.prefix == at).and_then(|r| machine.fixed_lease(r));
        Some((at, fixed.or_else(|| of_pool.cloned())))
    })
}
