//! Checks the name in a lease against the host reservations, which may have changed since the lease was reported.

use super::hosts::find::host_with;
use crate::machine::tables::{Cluster, HostTable, ReservationTable};
use leasehold_model::host::Host;
use leasehold_model::network::Network;
use leasehold_model::network::names::FLAG_N;
use leasehold_proto::lease::Lease;
use leasehold_proto::types::{Duid, LinkId};
use leasehold_proto::v1::{self, NameClaim, NameState};

/// The name under which a held lease belongs in the DNS, if any, and its client's right to it. `is_used_by_host`
/// tells whether another client currently has the name as its `hostname`.
pub(super) fn claim(
    cluster: &Cluster,
    hosts: &HostTable,
    reservations: &ReservationTable,
    lease: &Lease,
    name: &NameState,
    is_used_by_host: impl FnOnce() -> bool,
) -> Option<(String, NameClaim)> {
    let network = cluster.network.as_ref()?;
    if name.has_flag(FLAG_N) {
        return None;
    }

    let fqdn_of = |host: &Host| host_fqdn(network, host, lease.binding.link);
    let is_from_host = name.dns_state == NameState::FROM_HOST;
    if let Some(reserved) = reservations
        .shared(lease.prefix)
        .filter(|r| r.lease.as_deref() == Some(lease))
    {
        // While a reservation is waiting, its lease may be that of the previous host.
        let fqdn = fqdn_of(host_with(cluster, hosts, reserved.host.as_ref()?)?)
            .filter(|fqdn| *fqdn == name.fqdn || !reservations.is_waiting(lease.prefix));
        if fqdn.is_some() || is_from_host {
            return Some((fqdn?, NameClaim::Host));
        }
    }

    let mut owners = [name.fqdn.as_str(), name.fqdn.split('.').next()?]
        .into_iter()
        .flat_map(|hostname| {
            hosts
                .with_hostname(hostname)
                .chain(network.hosts_with_hostname(hostname))
        })
        .filter(|host| fqdn_of(host).as_ref() == Some(&name.fqdn))
        .peekable();

    let claim = match (owners.peek().is_some(), is_from_host) {
        (true, true) => NameClaim::Host,
        (false, true) => return None,
        (false, false) => NameClaim::Unspecified,
        (true, false) => {
            // An old lease does not record whether the client is the host. A host may use its own
            // name on a link where its reservation does not apply.
            let is_other = name.dns_state == NameState::FROM_CLIENT
                && !owners.any(|host| is_client_of(reservations, host, &lease.binding.duid));
            if is_other || is_used_by_host() {
                NameClaim::Denied
            } else {
                NameClaim::Unspecified
            }
        }
    };
    Some((name.fqdn.clone(), claim))
}

/// A host's `hostname`. A single label is completed with the domain of the host's link, or else with
/// that of `client_link`.
fn host_fqdn(network: &Network, host: &Host, client_link: LinkId) -> Option<String> {
    let hostname = host.hostname()?;
    if host.settings().hostname.contains('.') {
        return Some(hostname);
    }

    let link = network
        .link_named(host.key.link())
        .or_else(|| network.link(client_link))?;
    Some(format!("{hostname}.{}", link.names.as_ref()?.domain()?))
}

/// Whether a host has this DUID, either in its key or in one of its fixed leases.
fn is_client_of(reservations: &ReservationTable, host: &Host, duid: &Duid) -> bool {
    let mut fixed = host
        .fixed
        .iter()
        .filter_map(|prefix| reservations.fixed_lease(*prefix));
    v1::Host::from(host).duid == duid.as_bytes() || fixed.any(|fixed| fixed.binding.duid == *duid)
}
