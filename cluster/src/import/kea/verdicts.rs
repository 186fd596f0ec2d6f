//! Collects the verdicts on Kea's parameters, and has the reasons for those that a network file has no place for.

use super::node::{Json, Node};
use crate::import::report::{Entry, Judged, Verdict};

/// Parameters, and why they are left out. A `*` stands for any end.
const LEFT_OUT: &[(&str, &str)] = &[
    (
        "interfaces-config",
        "list the interfaces in each frontend's file, with `relays = true` where relays are heard",
    ),
    ("lease-database data-directory", "the store keeps the leases: `leasehold import leases` brings them"),
    ("hosts-database hosts-databases", "the hosts in a database are read only with --hosts FILE"),
    (
        "config-control server-tag",
        "what a database adds to the configuration is not read: import the output of Kea's config-write",
    ),
    (
        "expired-leases-processing",
        "the store ends leases by itself; `affinity` of a pool keeps them for their clients",
    ),
    ("control-socket control-sockets Control-agent", "`leasehold admin` talks to the store"),
    ("loggers Logging", "the log is set in each node's file"),
    ("statistic-default-*", "each node has [metrics] for Prometheus"),
    (
        "multi-threading dhcp-queue-control parked-packet-limit reservations-lookup-first",
        "it tunes Kea's inner workings",
    ),
    ("sanity-checks", "the store checks every lease"),
    (
        "dhcp-ddns ddns-* DhcpDdns",
        "for DNS updates, write `update` in [names], and a [[zone]] for each domain of D2",
    ),
    ("hostname-char-*", "a client's name loses all but letters, digits and dashes"),
    ("dhcp4o6-port Dhcp4", "Leasehold serves no DHCPv4"),
    ("adaptive-lease-time-threshold", "lifetimes do not shrink as a pool fills"),
    (
        "min-preferred-lifetime max-preferred-lifetime min-valid-lifetime max-valid-lifetime",
        "the lifetimes that clients wish for are not followed",
    ),
    ("store-extended-info", "what relays say is always kept with a lease"),
    (
        "mac-sources",
        "a hardware address is that which a relay tells, else that in the link-local address or the DUID",
    ),
    ("host-reservation-identifiers", "hosts are always found by DUID and by hardware address"),
    ("reservations-out-of-pool", "a fixed address may always lie inside a pool or outside"),
    ("early-global-reservations-lookup", "a client's host is always known before its classes"),
    ("ip-reservations-unique", "an address belongs to one host"),
    ("compatibility", "options that the server does not need never cause a message to be dropped"),
    ("template-test", "no classes are spawned: for limits of a port, see [limits]"),
    ("excluded-prefixes", "only pools exclude a part of their prefixes, by `exclude_length`"),
    ("pool-id metadata", "it only names something inside Kea"),
    ("user-context", "only its `comment` is kept. Limits of Kea's hook go into [limits], by hand"),
];

/// Parts of the file names of hook libraries, and what stands in their place.
const HOOKS: &[(&str, &str)] = &[
    ("libdhcp_ha", "the two frontends of the relationship replace each other"),
    ("_cmds", "`leasehold admin` has such commands"),
    ("lease_query", "write [leasequery] in each frontend's file"),
    ("legal_log", "store nodes keep a [history]"),
    ("limits", "write [limits] for links and classes"),
    ("flex_id", "a host can be known by `interface_id`, `remote_id` or `subscriber_id`"),
    ("sql", "the store keeps leases and hosts"),
];

/// Appends the verdict on each parameter in a value. `path` ends in `key`.
pub(super) fn collect(node: &Node, key: &str, path: &str, entries: &mut Vec<Entry>) {
    let mut add = |verdict| {
        entries.push(Entry {
            place: format!("{}:{}", node.file, node.line),
            parameter: path.to_owned(),
            verdict,
        });
    };
    let is_only_comment =
        matches!(&node.value, Json::Map(members) if members.iter().all(|(key, _)| key == "comment"));
    let verdict = node.verdict().or_else(|| match &node.value {
        Json::List(items) if items.is_empty() => Some(Verdict::Taken),
        _ if is_only_comment => Some(Verdict::Taken),
        _ => reason(node, key).map(|why| Verdict::LeftOut(why.to_owned())),
    });
    let inside: Vec<(&str, String, &Node)> = match &node.value {
        _ if is_only_comment || matches!(verdict, Some(Verdict::LeftOut(_))) => Vec::new(),
        Json::Map(members) => {
            let dot = if path.is_empty() { "" } else { "." };
            members.iter().map(|(key, node)| (key.as_str(), format!("{path}{dot}{key}"), node)).collect()
        }
        Json::List(items) if verdict.is_none() => {
            items.iter().enumerate().map(|(at, node)| (key, format!("{path}[{}]", at + 1), node)).collect()
        }
        _ => Vec::new(),
    };
    match verdict {
        Some(Verdict::Taken) | None if !inside.is_empty() => {}
        Some(verdict) => add(verdict),
        None => add(Verdict::LeftOut("Leasehold knows no such parameter in this place".to_owned())),
    }
    for (key, path, node) in inside {
        collect(node, key, &path, entries);
    }
}

fn reason(node: &Node, key: &str) -> Option<&'static str> {
    if key == "hooks-libraries" && matches!(node.value, Json::Map(_)) {
        let library = node.text("library").unwrap_or_default();
        let known = HOOKS.iter().find(|(part, _)| library.contains(part));
        return Some(known.map_or("Leasehold loads no hook libraries", |(_, instead)| instead));
    }
    let is = |name: &str| name.strip_suffix('*').map_or(name == key, |begin| key.starts_with(begin));
    LEFT_OUT.iter().find(|(names, _)| names.split(' ').any(is)).map(|(_, why)| *why)
}
