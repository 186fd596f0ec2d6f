//! Views of reservations: what blocks them, their counts and their fixed leases.

use super::super::replica::{Replica, SharedReplica, lock};
use super::hosts::{check_size, prefix};
use super::leases::SCAN_LIMIT;
use leasehold_proto::host::{Access, Reservation};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_store_core::machine::{HOSTS_PER_COMMAND, Machine, Obstacle};
use std::cmp::Reverse;
use std::ops::Bound;
use std::sync::Arc;
use tonic::Status;

/// Maximum number of obstacles reported per reservation.
const OBSTACLES_MAX: usize = 8;

/// Returns one page of waiting reservations.
pub(super) fn waits(
    replica: &Replica,
    request: &v1::ListReservationWaitsRequest,
) -> Result<v1::ListReservationWaitsAnswer, Status> {
    check_size(request.among.len(), request)?;
    let machine = &replica.machine;
    let mut among: Vec<Prefix> = request.among.iter().map(prefix).collect::<Result<_, _>>()?;
    let mut next = None;
    if among.is_empty() {
        let after = request.after.as_ref().map(prefix).transpose()?;
        among.extend(machine.waiting_reservations_above(after).take(HOSTS_PER_COMMAND).map(|r| r.prefix));
        next = among.get(HOSTS_PER_COMMAND - 1).map(|last| (*last).into());
    }
    let waiting = among.into_iter().filter(|at| machine.is_reservation_waiting(*at));
    let waits = waiting.filter_map(|at| Some(wait_info(replica, machine.reservation(at)?))).collect();
    Ok(v1::ListReservationWaitsAnswer { waits, next })
}

fn wait_info(replica: &Replica, reservation: &Reservation) -> v1::WaitInfo {
    let mut obstacles: Vec<_> = replica.machine.obstacles_of(reservation.prefix).collect();
    obstacles.sort_by_key(|(_, until)| Reverse(*until));
    obstacles.dedup();
    let info = |(obstacle, until): (Obstacle<'_>, ClusterTime)| {
        let (kind, who, heard) = match obstacle {
            Obstacle::Restore => ("restore", String::new(), false),
            Obstacle::Lease(lease) => ("lease", lease.binding.duid.to_string(), false),
            Obstacle::Reservation(other) => ("reservation", other.to_string(), false),
            Obstacle::Session { frontend, is_terminated } => {
                ("frontend", frontend.to_string(), !is_terminated && replica.manager.is_connected(frontend))
            }
        };
        let at_most_ms = (until < ClusterTime::NEVER)
            .then(|| until.as_millis().saturating_sub(replica.time().as_millis()));
        v1::ObstacleInfo { kind: kind.to_owned(), who, heard, at_most_ms }
    };
    let owner = match (&reservation.access, &reservation.host) {
        (Access::Only(duid), Some(key)) => {
            Some((duid, key.matches(duid, &[]))).filter(|(_, fits)| *fits != Some(false))
        }
        _ => None,
    };
    v1::WaitInfo {
        prefix: Some(reservation.prefix.into()),
        host: host_name(&replica.machine, reservation),
        holder_duid: owner.map(|(duid, _)| duid.as_bytes().to_vec()).unwrap_or_default(),
        holder_is_host: owner.is_some_and(|(_, fits)| fits == Some(true)),
        obstacles: obstacles.into_iter().take(OBSTACLES_MAX).map(info).collect(),
    }
}

/// Empty if the reservation is being removed.
pub(super) fn host_name(machine: &Machine, reservation: &Reservation) -> String {
    let host = reservation.host.as_ref().and_then(|key| machine.host_with(key));
    host.map(|host| host.name.to_string()).unwrap_or_default()
}

#[derive(Default)]
pub(super) struct Counts {
    pub(super) all: u64,
    pub(super) waiting: u64,
    pub(super) leased: u64,
}

/// Counts reservations, releasing the lock between chunks.
pub(super) async fn count(replica: &SharedReplica) -> Counts {
    let (mut counts, mut after) = (Counts::default(), None);
    loop {
        {
            let machine = &lock(replica).machine;
            for reservation in machine.reservations_above(after.take()).take(SCAN_LIMIT) {
                after = Some(reservation.prefix);
                counts.all += 1;
                counts.waiting += u64::from(machine.is_reservation_waiting(reservation.prefix));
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

/// Finds the lease that contains an address. A fixed lease takes precedence, since it is newer than any pool record
/// there.
pub(super) fn lease_covering(machine: &Machine, address: u128) -> Option<Arc<Lease>> {
    let fixed = machine.reservations_at(Prefix::address(address)).find_map(|r| machine.fixed_lease(r));
    fixed.or_else(|| machine.lease_covering(address).cloned())
}

/// Merges pool leases and fixed leases in prefix order. A reservation without a lease also yields an item, so that
/// callers can bound their scan.
pub(super) fn leases_above(
    machine: &Machine,
    after: Option<Prefix>,
) -> impl Iterator<Item = (Prefix, Option<Arc<Lease>>)> {
    let mut pool_leases = machine.leases_from(after.map_or(Bound::Unbounded, Bound::Excluded)).peekable();
    let mut reserved = machine.reservations_above(after).peekable();
    std::iter::from_fn(move || {
        let at = pool_leases
            .peek()
            .map(|l| l.prefix)
            .into_iter()
            .chain(reserved.peek().map(|r| r.prefix))
            .min()?;
        let pool_lease = pool_leases.next_if(|lease| lease.prefix == at);
        let fixed = reserved.next_if(|r| r.prefix == at).and_then(|r| machine.fixed_lease(r));
        Some((at, fixed.or_else(|| pool_lease.cloned())))
    })
}
