//! Refuses to turn on `identify_by` while it would put several active clients on one line.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use leasehold_model::host::{Host, KeyField};
use leasehold_model::line::{IdentifyBy, Line};
use leasehold_model::network::Network;
use leasehold_model::options::format_bytes;
use leasehold_proto::lease::{Lease, LeaseExtra};
use leasehold_proto::types::{Duid, LinkId, Prefix};
use leasehold_store_core::machine::Machine;

use super::lease_loss::is_client_of;
use super::port_hosts::{self, active_leases};

/// Maximum lines that are described.
const SHOWN_MAX: usize = 8;
const HINT: &str = "choose an identifier that tells them apart, or end the leases of disconnected routers with \
    `leasehold lease end` (`lease free` for a fixed lease)";

/// The clients on each line, each with one of its leases.
type Clients = BTreeMap<(LinkId, Line), BTreeMap<Duid, Prefix>>;

fn line_of(setting: &IdentifyBy, lease: &Lease) -> Option<Line> {
    setting.line_of_lease(
        lease.extra.as_ref().and_then(LeaseExtra::relay),
        lease.binding.duid.as_bytes(),
    )
}

fn add(clients: &mut Clients, line: Line, lease: &Lease) {
    clients
        .entry((lease.binding.link, line))
        .or_default()
        .insert(lease.binding.duid.clone(), lease.prefix);
}

fn describe(line: &Line, clients: &BTreeMap<Duid, Prefix>) -> String {
    let examples: Vec<_> = clients
        .iter()
        .take(2)
        .map(|(duid, prefix)| format!("{duid} with {prefix}"))
        .collect();
    format!(
        "line `{}` has {} active clients, such as {}",
        format_bytes(&line.value),
        clients.len(),
        examples.join(" and ")
    )
}

/// The reasons to refuse a network, one per line of text.
pub(super) fn check_network(machine: &Machine, new: &Network) -> Vec<String> {
    let Some(old) = machine.network() else {
        return Vec::new();
    };

    // Only the links whose `identify_by` is new or changed are checked.
    let mut changed = BTreeMap::new();
    for link in &new.links {
        if let Some(setting) = &link.identify_by
            && let Some(before) = old
                .link_named(&link.name)
                .filter(|before| before.identify_by != link.identify_by)
        {
            changed.insert(before.id, (&link.name, setting));
        }
    }

    let mut clients = Clients::new();
    if !changed.is_empty() {
        for lease in active_leases(machine) {
            if let Some(line) = changed
                .get(&lease.binding.link)
                .and_then(|(_, setting)| line_of(setting, &lease))
            {
                add(&mut clients, line, &lease);
            }
        }
    }
    clients.retain(|_, clients| clients.len() > 1);

    let mut reasons = Vec::new();
    for ((link, line), clients) in clients.iter().take(SHOWN_MAX) {
        reasons.push(format!(
            "link `{}`: identify_by: {}",
            changed[link].0,
            describe(line, clients)
        ));
    }
    if !clients.is_empty() {
        reasons.push(format!(
            "lines with several active clients: {}; {HINT}",
            clients.len()
        ));
    }

    let hosts: Vec<&Host> = new.hosts.iter().map(Arc::as_ref).collect();
    let mut refused = check_hosts(machine, &hosts);
    refused.extend(port_hosts::ambiguous(machine, &hosts));
    for (at, reason) in refused.into_iter().take(SHOWN_MAX) {
        reasons.push(format!("host `{}`: {reason}", hosts[at].name));
    }
    reasons
}

/// The reason to refuse each host that newly sets `identify_by`, by position.
pub(super) fn check_hosts(machine: &Machine, hosts: &[&Host]) -> BTreeMap<usize, String> {
    // By the name of the identifier, and then by its value.
    let mut changed = BTreeMap::<&str, (IdentifyBy, BTreeMap<&[u8], Vec<usize>>)>::new();
    for (at, host) in hosts.iter().enumerate() {
        let name = host.settings().identify_by.as_str();
        let is_same = machine
            .host_named(&host.name)
            .is_some_and(|old| old.key == host.key && old.settings().identify_by == name);
        if !is_same && let Some(setting) = IdentifyBy::named(name) {
            let (_, by_value) = changed.entry(name).or_insert((setting, BTreeMap::new()));
            let fields = &host.key.fields()
                [KeyField::InterfaceId as usize..=KeyField::SubscriberId as usize];
            for value in BTreeSet::from_iter(fields) {
                by_value.entry(value).or_default().push(at);
            }
        }
    }

    let mut clients = BTreeMap::<usize, Clients>::new();
    if let Some(network) = machine.network()
        && !changed.is_empty()
    {
        for lease in active_leases(machine) {
            let link = network
                .link(lease.binding.link)
                .map_or("", |link| &link.name);
            for (setting, by_value) in changed.values() {
                let Some(line) = line_of(setting, &lease) else {
                    continue;
                };
                for &at in by_value.get(&line.value[..]).into_iter().flatten() {
                    if ["", link].contains(&hosts[at].key.link())
                        && is_client_of(machine, &hosts[at].key, &lease)
                    {
                        add(clients.entry(at).or_default(), line.clone(), &lease);
                    }
                }
            }
        }
    }

    let mut reasons = BTreeMap::new();
    for (at, lines) in clients {
        if let Some(((_, line), clients)) = lines.iter().find(|(_, clients)| clients.len() > 1) {
            reasons.insert(
                at,
                format!("identify_by: {}; {HINT}", describe(line, clients)),
            );
        }
    }
    reasons
}
