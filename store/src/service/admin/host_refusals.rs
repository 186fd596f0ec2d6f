//! The reasons for which the leader rejects a change to a host before proposing it. The machine checks the rest.

use std::collections::BTreeMap;
use std::sync::Arc;

use leasehold_model::host::Host;
use leasehold_model::network::names::check_hostname;
use leasehold_proto::v1::{self, HostRefusal, HostResult};
use leasehold_proto_grpc::digest::host_digest;
use leasehold_store_core::machine::Machine;

use super::port_hosts;
use super::{lease_loss, lines};
use crate::replica::SharedReplica;

/// The rejected hosts, by position in the request.
pub(super) type Refusals = BTreeMap<usize, HostResult>;

/// Each check replaces the refusals of the earlier ones, so lease loss is reported only if it is the sole cause.
pub(super) fn of_put(replica: &SharedReplica, request: &v1::PutHostsRequest) -> Refusals {
    let mut refused = Refusals::new();
    if request.refuse_lease_loss {
        for (at, why) in lease_losses(&replica.lock().machine, request) {
            refused.insert(at, HostResult::refused(HostRefusal::LeaseLoss, why));
        }
    }

    for (at, why) in crowded_lines(&replica.lock().machine, request) {
        refused.insert(at, HostResult::refused(HostRefusal::Unspecified, why));
    }

    for (at, why) in port_hosts::ambiguous_in(&replica.lock().machine, &request.hosts) {
        refused.insert(at, HostResult::refused(HostRefusal::Invalid, why));
    }

    let has_zones = replica
        .lock()
        .machine
        .network()
        .is_some_and(|network| !network.to_wire().zones.is_empty());
    for (at, host) in request.hosts.iter().enumerate() {
        let why = match check_hostname(&host.hostname) {
            _ if host.answer.is_some() => "answer: only a lookup can set it".to_owned(),
            Err(why) if has_zones => format!("hostname: {why}"),
            _ => continue,
        };
        refused.insert(at, HostResult::refused(HostRefusal::Invalid, why));
    }

    let names = request.hosts.iter().map(|host| &host.name);
    let names = names.chain(&request.remove);
    for (at, (name, digest)) in names.zip(&request.expected_digests).enumerate() {
        let machine = &replica.lock().machine;
        // A request that is resent after a timeout may find its own change.
        let is_done = || {
            request
                .hosts
                .get(at)
                .is_some_and(|new| is_stored(machine, new))
        };
        if let Some(refusal) = modified(machine, name, digest)
            && !is_done()
        {
            refused.insert(at, refusal);
        }
    }
    refused
}

pub(super) fn of_remove(replica: &SharedReplica, request: &v1::RemoveHostsRequest) -> Refusals {
    let mut refused = Refusals::new();
    for (at, name) in request.names.iter().enumerate() {
        let machine = &replica.lock().machine;
        let old = machine.host_named(name).map(Arc::as_ref);

        if let Some(digest) = request.expected_digests.get(at)
            && let Some(refusal) = modified(machine, name, digest)
        {
            refused.insert(at, refusal);
        } else if request.refuse_lease_loss
            && let Some(why) = lease_loss_reason(
                lease_loss::displaced(machine, old.into_iter(), std::iter::empty())
                    .map(|(_, loss)| loss),
            )
        {
            refused.insert(at, HostResult::refused(HostRefusal::LeaseLoss, why));
        }
    }
    refused
}

/// The host of this name, unless it is in the network file or the answer to a lookup.
pub(super) fn stored<'m>(machine: &'m Machine, name: &str) -> Option<&'m Arc<Host>> {
    let is_in_file = machine.network()?.host_named(name).is_some();
    machine
        .host_named(name)
        .filter(|host| !is_in_file && host.answer().is_none())
}

fn is_stored(machine: &Machine, new: &v1::Host) -> bool {
    let Some((old, network)) = stored(machine, &new.name).zip(machine.network()) else {
        return false;
    };
    network.check_hosts([new]).iter().flatten().eq([&**old])
}

fn modified(machine: &Machine, name: &str, digest: &[u8]) -> Option<HostResult> {
    let current = stored(machine, name).map(|host| v1::Host::from(&**host));
    if host_digest(current.as_ref()) == digest {
        return None;
    }

    let why = format!("host `{name}` has changed since it was read: check it and try again");
    Some(HostResult::refused(HostRefusal::Modified, why))
}

/// Names the first loss and counts the others. `None` if there is none.
fn lease_loss_reason(mut losses: impl Iterator<Item = String>) -> Option<String> {
    // A short prefix may overlap very many leases.
    const COUNTED_MAX: usize = 1000;

    let first = losses.next()?;
    let others = match losses.take(COUNTED_MAX).count() {
        0 => String::new(),
        1 => ", and one more lease would end".to_owned(),
        COUNTED_MAX => format!(", and at least {COUNTED_MAX} more leases would end"),
        count => format!(", and {count} more leases would end"),
    };
    Some(format!(
        "{first}{others}; use --allow-lease-loss if this is intended"
    ))
}

/// The reason for rejecting each host that would take a lease from a client, by position in the request.
fn lease_losses(machine: &Machine, request: &v1::PutHostsRequest) -> BTreeMap<usize, String> {
    if request.atomic {
        return joint_lease_losses(machine, request);
    }

    let replaces = request.replace || request.expected.is_some();
    let old = |name: &str| {
        if replaces {
            machine.host_named(name).map(Arc::as_ref)
        } else {
            None
        }
    };

    // Validating a host costs more than ruling it out.
    let (positions, hosts): (Vec<_>, Vec<_>) = (0..)
        .zip(&request.hosts)
        .filter(|(_, new)| lease_loss::may_displace(machine, old(&new.name), new))
        .unzip();
    let checked = machine
        .network()
        .map(|network| network.check_hosts(hosts))
        .unwrap_or_default();

    let refusal = |new: &Host| {
        let old = old(&new.name).into_iter();
        let displaced = lease_loss::displaced(machine, old, std::iter::once(new));
        lease_loss_reason(displaced.map(|(_, loss)| loss))
    };
    positions
        .into_iter()
        .zip(checked)
        .filter_map(|(at, host)| Some((at, refusal(&host.ok()?)?)))
        .collect()
}

/// Like [`lease_losses`], but a client may keep its lease through another host of the request.
fn joint_lease_losses(machine: &Machine, request: &v1::PutHostsRequest) -> BTreeMap<usize, String> {
    let Some(network) = machine.network() else {
        return BTreeMap::new();
    };

    let names = request
        .hosts
        .iter()
        .map(|host| &host.name)
        .chain(&request.remove);
    let positions: BTreeMap<&str, usize> = names.map(String::as_str).zip(0..).collect();
    let old = positions.keys().filter_map(|name| machine.host_named(name));
    let new = network.check_hosts(&request.hosts);

    let mut losses: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    for (host, loss) in lease_loss::displaced(machine, old.map(Arc::as_ref), new.iter().flatten()) {
        if let Some(at) = positions.get(host.name.as_str()) {
            losses.entry(*at).or_default().push(loss);
        }
    }

    let reason = |(at, all): (usize, Vec<String>)| Some((at, lease_loss_reason(all.into_iter())?));
    losses.into_iter().filter_map(reason).collect()
}

/// The reason for rejecting each host whose line has several active clients, by position in the request.
fn crowded_lines(machine: &Machine, request: &v1::PutHostsRequest) -> BTreeMap<usize, String> {
    let mut positions = Vec::new();
    let mut hosts = Vec::new();
    for (at, raw) in request
        .hosts
        .iter()
        .enumerate()
        .filter(|(_, raw)| !raw.identify_by.is_empty())
    {
        if let Some(Ok(host)) = machine
            .network()
            .and_then(|network| network.check_hosts([raw]).pop())
        {
            positions.push(at);
            hosts.push(host);
        }
    }

    let reasons = lines::check_hosts(machine, &Vec::from_iter(&hosts));
    reasons
        .into_iter()
        .map(|(at, reason)| (positions[at], reason))
        .collect()
}
