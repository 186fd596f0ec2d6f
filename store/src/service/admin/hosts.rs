//! Lists host reservations.

use std::sync::Arc;

use leasehold_model::host::Host;
use leasehold_model::search::{Identifiers, Needle};
use leasehold_proto::v1;
use leasehold_store_core::machine::{HOSTS_PER_COMMAND, Machine};
use tonic::Status;

use super::limits::{check_size, prefix};
use super::reservations;
use super::scan::{link_filter, mac_needle};

/// Returns one page of hosts.
pub(super) fn page(
    machine: &Machine,
    request: &v1::ListHostsRequest,
) -> Result<v1::ListHostsAnswer, Status> {
    check_size(request.names.len(), request)?;
    let at = request.at.as_ref().map(prefix).transpose()?;
    link_filter(machine, &request.link)?;

    let mut next = None;
    let mut hosts: Vec<&Arc<Host>> = Vec::new();
    if !request.names.is_empty() {
        hosts.extend(
            request
                .names
                .iter()
                .filter_map(|name| machine.host_named(name)),
        );
    } else if let Some(address) = at.filter(|at| at.is_address()) {
        hosts.extend(
            machine
                .reservations_at(address)
                .filter_map(|r| machine.host_with(r.host.as_ref()?)),
        );
    } else {
        let mut from = request.from.clone().unwrap_or_default();
        let from_file = machine
            .network()
            .and_then(|n| n.hosts.get(usize::try_from(from.of_file).ok()?..));
        hosts.extend(from_file.unwrap_or_default().iter().take(HOSTS_PER_COMMAND));
        let from_file = hosts.len();
        from.of_file += from_file as u64;
        hosts.extend(
            machine
                .hosts_after(&from.after)
                .take(HOSTS_PER_COMMAND - from_file),
        );
        if let Some(last) = hosts[from_file..].last() {
            from.after = last.name.to_string();
        }
        next = (hosts.len() == HOSTS_PER_COMMAND).then_some(from);
    }

    hosts.retain(|host| at.is_none_or(|at| host.fixed.iter().any(|fixed| fixed.overlaps(at))));
    // There may be a million answers, which are costly to convert.
    hosts.retain(|host| host.answer().is_none() || request.selects_source("lookup"));
    if !request.mac.is_empty() {
        let mac = mac_needle(&request.mac)?;
        hosts.retain(|host| has_mac(machine, host, &mac));
    }

    let mut hosts = Vec::from_iter(hosts.into_iter().map(|host| info(machine, host)));
    hosts.retain(|info| request.selects(info));
    Ok(v1::ListHostsAnswer { hosts, next })
}

/// A host that is identified by its DUID or its line has the MAC address of the client that holds its lease.
fn has_mac(machine: &Machine, host: &Host, mac: &Needle) -> bool {
    let mut leases = host
        .fixed
        .iter()
        .filter(|prefix| !reservations::is_pending(machine, **prefix))
        .filter_map(|prefix| reservations::active_lease(machine, *prefix));

    mac.matches_exactly(&Identifiers::of_host(host))
        || leases.any(|lease| mac.matches_exactly(&Identifiers::of_lease(&lease)))
}

pub(super) fn info(machine: &Machine, host: &Host) -> v1::HostInfo {
    v1::HostInfo {
        host: Some(host.into()),
        state: reservations::host_state(machine, host).into(),
        in_file: machine
            .network()
            .is_some_and(|network| network.host_named(&host.name).is_some()),
    }
}
