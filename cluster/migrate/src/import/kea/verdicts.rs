//! Collects the verdicts on Kea's parameters and explains those with no equivalent in a network file.

use super::node::{Json, Node};
use crate::import::report::{Entry, HasVerdict, Verdict};

/// Parameters and the reason they are skipped. A trailing `*` matches any suffix.
const SKIP_REASONS: &[(&str, &str)] = &[
    (
        "interfaces-config",
        "list the interfaces in each frontend's node file, with `relays = true` on those that receive \
         relayed messages",
    ),
    (
        "lease-database data-directory",
        "leases are kept in the store; import them with `leasehold import leases`",
    ),
    ("hosts-database hosts-databases", "pass --hosts FILE to convert the host reservations in a database"),
    (
        "config-control server-tag",
        "the configuration backend is not read; import the output of Kea's config-write command instead",
    ),
    (
        "expired-leases-processing",
        "the store expires leases automatically; use a pool's `affinity` to hold expired leases for \
         returning clients",
    ),
    ("control-socket control-sockets Control-agent", "use `leasehold admin` instead"),
    ("loggers Logging", "configure [log] in each node file"),
    ("statistic-default-*", "configure [metrics] in each node file to export Prometheus metrics"),
    (
        "multi-threading dhcp-queue-control parked-packet-limit reservations-lookup-first",
        "Kea-specific tuning parameter",
    ),
    ("sanity-checks", "the store always validates leases"),
    ("hostname-char-*", "client names are always restricted to letters, digits and hyphens"),
    ("dhcp4o6-port Dhcp4", "DHCPv4 is not supported"),
    ("adaptive-lease-time-threshold", "lifetimes do not shrink as a pool fills"),
    (
        "min-preferred-lifetime max-preferred-lifetime min-valid-lifetime max-valid-lifetime",
        "lifetimes requested by clients are ignored",
    ),
    ("store-extended-info", "relay information is always stored with the lease"),
    (
        "mac-sources",
        "the hardware address is always read from the relay message, falling back to the link-local address \
         or the DUID",
    ),
    ("host-reservation-identifiers", "reservations are always looked up by both DUID and hardware address"),
    ("reservations-out-of-pool", "reserved addresses are always allowed both inside and outside pools"),
    ("early-global-reservations-lookup", "reservations are always looked up before classes are evaluated"),
    ("ip-reservations-unique", "an address can be reserved for only one host"),
    ("compatibility", "options that the server does not need never cause a message to be dropped"),
    ("template-test", "template classes are not supported; use [limits] for per-port limits"),
    ("excluded-prefixes", "prefix exclusion is supported only on pools, with `exclude_length`"),
    ("pool-id metadata", "used only internally by Kea"),
    ("user-context", "only `comment` is kept; copy any settings for Kea's limits hook to [limits] manually"),
];

/// Substrings of hook library file names, and what to use instead.
const HOOKS: &[(&str, &str)] = &[
    ("libdhcp_ha", "failover between the relationship's two frontends is built in"),
    ("_cmds", "use the equivalent `leasehold admin` commands"),
    ("lease_query", "configure [leasequery] in each frontend's node file"),
    ("legal_log", "configure [history] on the store nodes"),
    ("limits", "configure [limits] for links and classes"),
    ("flex_id", "reservations can match on `interface_id`, `remote_id` or `subscriber_id`"),
    ("sql", "leases and host reservations are kept in the store"),
];

/// Appends the verdict on each parameter in a value. `path` ends in `key`.
pub(super) fn collect(node: &Node, key: &str, path: &str, entries: &mut Vec<Entry>) {
    let mut add = |verdict| {
        entries.push(Entry {
            location: format!("{}:{}", node.file, node.line),
            parameter: path.to_owned(),
            verdict,
        });
    };
    let is_only_comment =
        matches!(&node.value, Json::Map(members) if members.iter().all(|(key, _)| key == "comment"));
    let verdict = node.verdict().or_else(|| match &node.value {
        Json::List(items) if items.is_empty() => Some(Verdict::Converted),
        _ if is_only_comment => Some(Verdict::Converted),
        _ => reason(node, key).map(|why| Verdict::Skipped(why.to_owned())),
    });
    let children: Vec<(&str, String, &Node)> = match &node.value {
        _ if is_only_comment || verdict.as_ref().is_some_and(Verdict::is_omitted) => Vec::new(),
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
        Some(Verdict::Converted) | None if !children.is_empty() => {}
        Some(verdict) => add(verdict),
        None => add(Verdict::Skipped("unknown parameter, or not supported in this scope".to_owned())),
    }
    for (key, path, node) in children {
        collect(node, key, &path, entries);
    }
}

fn reason(node: &Node, key: &str) -> Option<&'static str> {
    if key == "hooks-libraries" && matches!(node.value, Json::Map(_)) {
        let library = node.text("library").unwrap_or_default();
        let known = HOOKS.iter().find(|(part, _)| library.contains(part));
        return Some(known.map_or("hook libraries are not supported", |(_, instead)| instead));
    }
    let matches_key =
        |name: &str| name.strip_suffix('*').map_or(name == key, |prefix| key.starts_with(prefix));
    SKIP_REASONS.iter().find(|(names, _)| names.split(' ').any(matches_key)).map(|(_, why)| *why)
}
