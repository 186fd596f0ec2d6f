//! Views of reservations: what blocks them, their counts and their fixed leases.

use std::cmp::Reverse;
use std::sync::Arc;

use leasehold_model::host::{Access, Host, Reservation};
use leasehold_model::identity::Identity;
use leasehold_model::line::has_pseudo_duid;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Duid, Prefix};
use leasehold_proto::v1;
use leasehold_store_core::machine::{HOSTS_PER_COMMAND, Machine, Obstacle};
use tonic::Status;

use super::lease_loss::is_client_of;
use super::limits::{check_size, prefix};
use super::scan::SCAN_LIMIT;
use super::view::host_name;
use crate::replica::{Replica, SharedReplica};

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
        let waiting = machine.waiting_reservations_above(after);
        among = machine.unconfirmed_reservations_above(after, HOSTS_PER_COMMAND);
        among.extend(waiting.take(HOSTS_PER_COMMAND).map(|r| r.prefix));

        among.sort_unstable();
        among.dedup();
        among.truncate(HOSTS_PER_COMMAND);
        next = among.get(HOSTS_PER_COMMAND - 1).map(|last| (*last).into());
    }

    let waiting = among.into_iter().filter(|at| is_pending(machine, *at));
    let waits = waiting
        .filter_map(|at| Some(wait_info(replica, machine.reservation(at)?)))
        .collect();
    Ok(v1::ListReservationWaitsAnswer { waits, next })
}

/// Whether a host has to wait for a reservation. One that already has the address does not, unless it is unconfirmed.
pub(super) fn is_pending(machine: &Machine, prefix: Prefix) -> bool {
    is_pending_with(machine, prefix, machine.reservation(prefix))
}

/// Like [`is_pending`], for a caller that has the reservation already.
fn is_pending_with(machine: &Machine, prefix: Prefix, reservation: Option<&Reservation>) -> bool {
    if reservation.is_some_and(is_unconfirmed) {
        return true;
    }
    if !machine.is_reservation_waiting(prefix) {
        return false;
    }

    let holder = reservation.and_then(|reservation| holder(machine, reservation));
    !holder.is_some_and(|holder| holder.is_host) || machine.contender_for(prefix).is_some()
}

/// R11: frontends do not offer such a reservation to its host.
fn is_unconfirmed(reservation: &Reservation) -> bool {
    reservation.host.is_some() && !reservation.confirmation.is_confirmed()
}

/// The only client that may be served while a reservation waits.
#[derive(Clone, Copy)]
struct Holder<'r> {
    duid: &'r Duid,
    /// Whether the client is known to be the host.
    is_host: bool,
}

fn holder<'r>(machine: &Machine, reservation: &'r Reservation) -> Option<Holder<'r>> {
    let (Access::Only(duid), Some(key)) = (&reservation.access, &reservation.host) else {
        return None;
    };

    // Only a lease's relay data shows whether its client is on the line that a pseudo-DUID names.
    let mut is_host = if has_pseudo_duid(key) {
        None
    } else {
        key.matches(duid, &[])
    };
    for (obstacle, _) in machine.obstacles_of(reservation.prefix) {
        let Obstacle::Lease(lease) = obstacle else {
            continue;
        };
        if key.iaid().is_some_and(|iaid| iaid != lease.binding.iaid.0) {
            return None;
        }
        if is_host.is_none()
            && is_holders(machine, reservation, duid, &lease)
            && is_client_of(machine, key, &lease)
        {
            is_host = Some(true);
        }
    }

    // Frontends assign the fixed lease only to the host. The obstacle may be that of its former router or line.
    let is_served = machine
        .fixed_lease(reservation)
        .is_some_and(|lease| lease.binding.duid == *duid && is_client_of(machine, key, &lease));
    if is_host.is_none() && is_served {
        is_host = Some(true);
    }

    (is_host != Some(false)).then_some(Holder {
        duid,
        is_host: is_host.is_some(),
    })
}

/// Whether a lease is that of the client with `duid`. On a line, it may have passed to the next router before the
/// frontend learned of the reservation.
fn is_holders(machine: &Machine, reservation: &Reservation, duid: &Duid, lease: &Lease) -> bool {
    let link = lease.binding.link;
    let setting = machine
        .network()
        .and_then(|network| network.link(link)?.identify_by.as_deref());
    let client = Identity::of(&lease.binding, lease.extra.as_ref());

    let line = reservation.holder.as_ref();
    lease.binding.duid == *duid || line.is_some_and(|line| line.includes(link, client, setting))
}

fn is_active(lease: &Lease) -> bool {
    lease.state == LeaseState::Active
}

/// The active lease of a reserved address or prefix. While the reservation is pending, it may be another client's.
pub(super) fn active_lease(machine: &Machine, prefix: Prefix) -> Option<Arc<Lease>> {
    let fixed = machine
        .reservation(prefix)
        .and_then(|reservation| machine.fixed_lease(reservation));
    // A lease that was reserved for its client stays in its pool until the next renewal.
    fixed
        .or_else(|| machine.lease(prefix))
        .filter(|lease| is_active(lease))
}

pub(super) fn host_state(machine: &Machine, host: &Host) -> v1::HostState {
    let is_leased = |prefix: &Prefix| active_lease(machine, *prefix).is_some();

    if host.fixed.iter().any(|prefix| is_pending(machine, *prefix)) {
        v1::HostState::Waiting
    } else if host.fixed.iter().any(is_leased) {
        v1::HostState::InUse
    } else {
        v1::HostState::InEffect
    }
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
            Obstacle::Session {
                frontend,
                is_terminated,
            } => (
                "frontend",
                frontend.to_string(),
                !is_terminated && replica.manager.is_connected(frontend),
            ),
        };
        v1::ObstacleInfo {
            kind: kind.to_owned(),
            who,
            heard,
            at_most_ms: millis_until(replica, until),
            recover_option: String::new(),
        }
    };

    let unconfirmed = unconfirmed_info(replica, reservation);
    let owner = holder(&replica.machine, reservation).filter(|_| unconfirmed.is_none());

    let obstacles = obstacles.into_iter().map(info);
    let mut obstacles: Vec<_> = obstacles
        .take(OBSTACLES_MAX - usize::from(unconfirmed.is_some()))
        .chain(unconfirmed)
        .collect();
    obstacles.sort_by_key(|obstacle| Reverse(obstacle.at_most_ms.unwrap_or(u64::MAX)));

    let contender = replica.machine.contender_for(reservation.prefix);
    v1::WaitInfo {
        prefix: Some(reservation.prefix.into()),
        host: host_name(&replica.machine, reservation),
        holder_duid: owner
            .map(|holder| holder.duid.as_bytes().to_vec())
            .unwrap_or_default(),
        holder_is_host: owner.is_some_and(|holder| holder.is_host),
        contender_duid: contender
            .map(|duid| duid.as_bytes().to_vec())
            .unwrap_or_default(),
        obstacles,
    }
}

fn unconfirmed_info(replica: &Replica, reservation: &Reservation) -> Option<v1::ObstacleInfo> {
    if !is_unconfirmed(reservation) {
        return None;
    }

    let machine = &replica.machine;
    let prefix = reservation.prefix;
    let pool = machine
        .network()
        .and_then(|network| network.pool_of(prefix));
    let recover_option = match pool {
        _ if machine.same_network_confirms(prefix) => "--same-network".to_owned(),
        Some(pool) => format!("--open-pool {}", pool.name),
        None => "--without-waiting".to_owned(),
    };

    let renewable = reservation
        .lease
        .as_ref()
        .filter(|_| reservation.confirmation.awaits_renewal());
    Some(v1::ObstacleInfo {
        kind: "unconfirmed".to_owned(),
        who: renewable
            .map(|lease| lease.binding.duid.to_string())
            .unwrap_or_default(),
        heard: false,
        at_most_ms: millis_until(replica, machine.unconfirmed_until(prefix)),
        recover_option,
    })
}

fn millis_until(replica: &Replica, until: ClusterTime) -> Option<u64> {
    (until < ClusterTime::NEVER)
        .then(|| until.as_millis().saturating_sub(replica.time().as_millis()))
}

#[derive(Default)]
pub(super) struct Counts {
    pub(super) all: u64,
    pub(super) waiting: u64,
    pub(super) leased: u64,
    /// Active pool records that a fixed lease has replaced. They stay until they expire.
    pub(super) replaced: u64,
}

/// Counts reservations, releasing the lock between chunks.
pub(super) async fn count(replica: &SharedReplica) -> Counts {
    let mut counts = Counts::default();
    let mut after = None;
    loop {
        {
            let machine = &replica.lock().machine;
            for reservation in machine.reservations_above(after.take()).take(SCAN_LIMIT) {
                after = Some(reservation.prefix);
                counts.all += 1;
                counts.waiting += u64::from(is_pending_with(
                    machine,
                    reservation.prefix,
                    Some(reservation),
                ));

                if let Some(fixed) = machine.fixed_lease(reservation) {
                    let in_pool = machine.lease(reservation.prefix);
                    counts.leased += u64::from(is_active(&fixed));
                    counts.replaced += u64::from(in_pool.is_some_and(|lease| is_active(&lease)));
                }
            }
        }

        if after.is_none() {
            return counts;
        }
        tokio::task::yield_now().await;
    }
}
