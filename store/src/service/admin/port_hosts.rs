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
    for (at, lines) in lines_of(machine, &Vec::from_iter(&ports)) {
        if let [only] = &lines.on_port[..]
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

/// The reason to refuse each new host that could match lines behind several relays, by position.
pub(super) fn ambiguous(machine: &Machine, hosts: &[&Host]) -> BTreeMap<usize, String> {
    let mut reasons = BTreeMap::new();
    for (at, lines) in lines_of(machine, hosts) {
        let reason = match (&lines.on_port[..], lines.relays) {
            ([one, other], _) => format!(
                "interface_id: the subscribers with {} and {} are both on a port with this name; set `relay` or \
                 `remote_id` to what `leasehold find` shows for the right one",
                one.prefix, other.prefix
            ),
            (_, Some([one, other])) => format!(
                "interface_id: each relay of the link, such as {one} and {other}, can have a port with this name; set \
                 `relay` or `remote_id`"
            ),
            _ => continue,
        };
        reasons.insert(at, reason);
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

/// What the active leases show about the lines that a host could match.
#[derive(Default)]
struct Lines {
    /// A lease of each of up to two lines with the host's Interface-Id.
    on_port: Vec<Arc<Lease>>,
    /// Two of the link's relays, if it has several.
    relays: Option<[Ipv6Addr; 2]>,
}

/// The lines of each new host that could match one behind every relay, by position.
fn lines_of(machine: &Machine, hosts: &[&Host]) -> BTreeMap<usize, Lines> {
    let mut found = BTreeMap::<usize, Lines>::new();
    let Some(network) = machine.network() else {
        return found;
    };

    let mut by_port = BTreeMap::<(LinkId, Vec<u8>), usize>::new();
    for (at, host) in hosts.iter().enumerate() {
        if machine.host_with(&host.key).is_none() {
            by_port
                .extend(ports_of(network, host).map(|(link, port)| ((link.id, port.to_vec()), at)));
        }
    }
    if by_port.is_empty() {
        return found;
    }

    let mut relays = BTreeMap::<LinkId, Vec<Ipv6Addr>>::new();
    for lease in active_leases(machine) {
        let link = lease.binding.link;
        let known = relays.entry(link).or_default();
        if known.len() < 2 {
            known.extend(relay_of(&lease).filter(|relay| known.first() != Some(relay)));
        }

        let client = identity_of(&lease);
        let setting = network.link(link).and_then(|it| it.identify_by.as_deref());
        let line = setting.and_then(|setting| setting.line_of_lease(client.relay, client.duid));
        let Some(&at) = line.and_then(|line| by_port.get(&(link, line.value.to_vec()))) else {
            continue;
        };

        let subscribers = &mut found.entry(at).or_default().on_port;
        let is_new = match &subscribers[..] {
            [] => true,
            [first] => !client.is_same_subscriber(identity_of(first), setting),
            _ => false,
        };
        if is_new {
            subscribers.push(lease);
        }
    }

    for ((link, _), at) in by_port {
        if let Some(&[one, other]) = relays.get(&link).map(Vec::as_slice) {
            found.entry(at).or_default().relays = Some([one, other]);
        }
    }
    found
}

/// For a host that names only an Interface-Id, each of its links that has a line of that name behind each relay.
fn ports_of<'a>(
    network: &'a Network,
    host: &'a Host,
) -> impl Iterator<Item = (&'a Link, &'a [u8])> {
    let [_, interface_id, others @ ..] = host.key.fields();
    let links = match network.link_named(host.key.link()) {
        _ if others.iter().any(|field| !field.is_empty()) => &[],
        Some(link) => std::slice::from_ref(link),
        None => &network.links[..],
    };

    let is_per_relay = |link: &&Link| {
        link.identify_by
            .as_ref()
            .is_some_and(|setting| setting.is_per_relay())
    };
    links
        .iter()
        .filter(is_per_relay)
        .map(move |link| (link, interface_id))
}

fn identity_of(lease: &Lease) -> Identity<'_> {
    Identity::of(&lease.binding, lease.extra.as_ref())
}

fn relay_of(lease: &Lease) -> Option<Ipv6Addr> {
    relay_path::access_relay(identity_of(lease).relay?)
}
