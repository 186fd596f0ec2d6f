//! Views of reservations: what blocks them, their counts and their fixed leases.

use std::cmp::Reverse;

use leasehold_proto::host::{Access, Reservation};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_store_core::machine::{HOSTS_PER_COMMAND, Obstacle};
use tonic::Status;

use super::hosts::{check_size, prefix};
use super::scan::SCAN_LIMIT;
use super::view::host_name;
use crate::replica::{Replica, SharedReplica, lock};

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
    let is_in_another_ia = |iaid| {
        obstacles.iter().any(|(o, _)| matches!(o, Obstacle::Lease(lease) if lease.binding.iaid.0 != iaid))
    };
    let owner = match (&reservation.access, &reservation.host) {
        (Access::Only(duid), Some(key)) if !key.iaid().is_some_and(is_in_another_ia) => {
            Some((duid, key.matches(duid, &[]))).filter(|(_, fits)| *fits != Some(false))
        }
        _ => None,
    };
    let contender = replica.machine.contender_for(reservation.prefix);
    v1::WaitInfo {
        prefix: Some(reservation.prefix.into()),
        host: host_name(&replica.machine, reservation),
        holder_duid: owner.map(|(duid, _)| duid.as_bytes().to_vec()).unwrap_or_default(),
        holder_is_host: owner.is_some_and(|(_, fits)| fits == Some(true)),
        contender_duid: contender.map(|duid| duid.as_bytes().to_vec()).unwrap_or_default(),
        obstacles: obstacles.into_iter().take(OBSTACLES_MAX).map(info).collect(),
    }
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
