//! Makes a reservation by Interface-Id name one line. Every relay of a link can have a port with that name.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::ops::Bound;
use std::sync::Arc;

use leasehold_model::host::Host;
use leasehold_model::identity::Identity;
use leasehold_model::network::{Link, Network};
use leasehold_model::relay_path;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::LinkId;
use leasehold_proto::v1;
use leasehold_store_core::machine::Machine;

pub(super) fn active_leases(machine: &Machine) -> impl Iterator<Item = Arc<Lease>> {
    let fixed = machine
        .reservations_above(None)
        .filter_map(|reservation| machine.fixed_lease(reservation));
    machine
        .leases_from(Bound::Unbounded)
        .chain(fixed)
        .filter(|lease| lease.state == LeaseState::Active)
}

/// Gives each host that names only a port the relay of the one line that is using such a port.
pub(super) fn add_relays(machine: &Machine, hosts: &mut [v1::Host]) {
    // A repeated request must change nothing, even if the line has gone quiet.
    for raw in hosts.iter_mut().filter(|raw| names_only_port(raw)) {
        let old = machine
            .host_named(&raw.name)
            .map(|old| v1::Host::from(&**old));
        if let Some(old) = old
            && old.interface_id == raw.interface_id
            && [&old.link, ""].contains(&raw.link.as_str())
        {
            raw.relay = old.relay;
        }
    }

    let (positions, ports) = port_hosts(machine, hosts);
    for (at, subscribers) in subscribers_of(machine, &Vec::from_iter(&ports)) {
        if let [only] = &subscribers[..]
            && let Some(relay) = relay_of(only)
        {
            hosts[positions[at]].relay = relay.octets().to_vec();
        }
    }
}

/// Like [`ambiguous`], for the hosts of a request.
pub(super) fn ambiguous_in(machine: &Machine, hosts: &[v1::Host]) -> BTreeMap<usize, String> {
    let (positions, ports) = port_hosts(machine, hosts);
    let reasons = ambiguous(machine, &Vec::from_iter(&ports)).into_iter();
    reasons.map(|(at, why)| (positions[at], why)).collect()
}

/// The reason to refuse each new host that several active lines would match, by position.
pub(super) fn ambiguous(machine: &Machine, hosts: &[&Host]) -> BTreeMap<usize, String> {
    let mut reasons = BTreeMap::new();
    for (at, subscribers) in subscribers_of(machine, hosts) {
        if let [one, other] = &subscribers[..] {
            let reason = format!(
                "interface_id: the subscribers with {} and {} are both on a port with this name; set `relay` or \
                 `remote_id` to what `leasehold find` shows for the right one",
                one.prefix, other.prefix
            );
            reasons.insert(at, reason);
        }
    }
    reasons
}

fn names_only_port(raw: &v1::Host) -> bool {
    let others = [
        &raw.duid,
        &raw.link_layer,
        &raw.remote_id,
        &raw.subscriber_id,
        &raw.relay,
    ];
    !raw.interface_id.is_empty() && raw.iaid.is_none() && others.iter().all(|id| id.is_empty())
}

/// The valid hosts that name only a port, and their positions.
fn port_hosts(machine: &Machine, hosts: &[v1::Host]) -> (Vec<usize>, Vec<Host>) {
    let Some(network) = machine.network() else {
        return Default::default();
    };

    let (positions, ports): (Vec<usize>, Vec<_>) = (0..)
        .zip(hosts)
        .filter(|(_, raw)| names_only_port(raw))
        .unzip();
    let checked = positions.into_iter().zip(network.check_hosts(ports));
    checked
        .filter_map(|(at, host)| Some((at, host.ok()?)))
        .unzip()
}

/// For each new host that could match a line behind every relay, a lease of each of up to two such lines.
fn subscribers_of(machine: &Machine, hosts: &[&Host]) -> BTreeMap<usize, Vec<Arc<Lease>>> {
    let mut found = BTreeMap::<usize, Vec<Arc<Lease>>>::new();
    let Some(network) = machine.network() else {
        return found;
    };

    let mut by_port = BTreeMap::<(LinkId, Vec<u8>), usize>::new();
    for (at, host) in hosts.iter().enumerate() {
        if machine.host_with(&host.key).is_none()
            && let Some((link, port)) = port_of(network, host)
        {
            by_port.insert((link.id, port.to_vec()), at);
        }
    }
    if by_port.is_empty() {
        return found;
    }

    for lease in active_leases(machine) {
        let link = lease.binding.link;
        let client = identity_of(&lease);
        let setting = network.link(link).and_then(|it| it.identify_by.as_deref());
        let line = setting.and_then(|setting| setting.line_of_lease(client.relay, client.duid));
        let Some(&at) = line.and_then(|line| by_port.get(&(link, line.value.to_vec()))) else {
            continue;
        };

        let subscribers = found.entry(at).or_default();
        let is_new = match &subscribers[..] {
            [] => true,
            [first] => !client.is_same_subscriber(identity_of(first), setting),
            _ => false,
        };
        if is_new {
            subscribers.push(lease);
        }
    }
    found
}

/// The link and Interface-Id of a host that names nothing else, if that link has a line of that name behind each relay.
fn port_of<'a>(network: &'a Network, host: &'a Host) -> Option<(&'a Link, &'a [u8])> {
    let link = network.link_named(host.key.link())?;
    let [_, interface_id, others @ ..] = host.key.fields();
    let is_per_relay = link.identify_by.as_ref()?.is_per_relay();
    (is_per_relay && others.iter().all(|field| field.is_empty())).then_some((link, interface_id))
}

fn identity_of(lease: &Lease) -> Identity<'_> {
    Identity::of(&lease.binding, lease.extra.as_ref())
}

fn relay_of(lease: &Lease) -> Option<Ipv6Addr> {
    relay_path::access_relay(identity_of(lease).relay?)
}
