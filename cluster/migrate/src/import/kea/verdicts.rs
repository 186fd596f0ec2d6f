//! Collects the verdicts on Kea's parameters and explains those with no equivalent in a network file.

use super::node::{Json, Node};
use crate::import::report::{Entry, HasVerdict, Verdict};

/// Parameters that have no effect on clients, and the reason they are omitted. A trailing `*` matches any suffix.
const UNNEEDED: &[(&str, &str)] = &[
    (
        "interfaces-config",
        "list the interfaces in each frontend's node file, with `relays = true` on those that receive \
         relayed messages",
    ),
    (
        "lease-database data-directory",
        "leases are kept in the store; import them with `leasehold import leases`",
    ),
    (
        "expired-leases-processing reclaim-timer-wait-time flush-reclaimed-timer-wait-time hold-reclaimed-time \
         max-reclaim-leases max-reclaim-time unwarned-reclaim-cycles",
        "the store expires leases automatically",
    ),
    (
        "control-socket control-sockets Control-agent",
        "use the `leasehold` command instead",
    ),
    ("loggers Logging", "configure [log] in each node file"),
    (
        "statistic-default-*",
        "configure [metrics] in each node file to export Prometheus metrics",
    ),
    (
        "multi-threading dhcp-queue-control parked-packet-limit reservations-lookup-first",
        "Kea-specific tuning parameter",
    ),
    ("sanity-checks", "the store always validates leases"),
    ("Dhcp4", "DHCPv4 is not supported"),
    (
        "store-extended-info",
        "relay information is always stored with the lease",
    ),
    (
        "ip-reservations-unique",
        "an address can be reserved for only one host",
    ),
    (
        "compatibility",
        "options that the server does not need never cause a message to be dropped",
    ),
    ("pool-id metadata server-tag", "used only internally by Kea"),
    (
        "user-context",
        "only `comment` is kept; copy any settings for Kea's limits hook to [limits] manually",
    ),
    (
        "allocator pd-allocator cache-threshold cache-max-age decline-probation-period reservation-mode \
         reservations-global reservations-in-subnet reservations-out-of-pool",
        "no subnet uses it",
    ),
];

/// Parameters whose omission affects clients.
const SKIPPED: &[(&str, &str)] = &[
    (
        "hosts-database hosts-databases",
        "pass --hosts FILE to convert the host reservations in a database",
    ),
    (
        "config-control",
        "the configuration backend is not read; import the output of Kea's config-write command instead",
    ),
    ("dhcp4o6-port", "DHCPv4 is not supported"),
    (
        "adaptive-lease-time-threshold",
        "lifetimes do not shrink as a pool fills",
    ),
    (
        "min-preferred-lifetime max-preferred-lifetime min-valid-lifetime max-valid-lifetime",
        "lifetimes requested by clients are ignored",
    ),
    (
        "mac-sources",
        "the sources of the hardware address cannot be configured",
    ),
    (
        "excluded-prefixes",
        "prefix exclusion is supported only on pools, with `exclude_length`",
    ),
];

/// Substrings of hook library file names, whether clients are affected, and what to use instead.
const HOOKS: &[(&str, bool, &str)] = &[
    (
        "libdhcp_ha",
        false,
        "failover between the relationship's two frontends is built in",
    ),
    ("_cmds", false, "use the equivalent `leasehold` commands"),
    (
        "lease_query",
        false,
        "configure [leasequery] in each frontend's node file",
    ),
    ("legal_log", false, "configure [history] on the store nodes"),
    (
        "run_script",
        true,
        "add a [[hook]] with `program`, `kea = true` and all `events` to each store node's file. The script runs on the \
         store leader, without root and without the interface's name, so it cannot install routes: use `leasehold routes`",
    ),
    (
        "sql",
        false,
        "leases and host reservations are kept in the store",
    ),
    (
        "host_cache",
        false,
        "the store keeps the answers to lookups",
    ),
    ("limits", true, "configure [limits] for links and classes"),
    (
        "flex_id",
        true,
        "without `replace-client-id`, `identifier-expression` must be relay6[N].option[CODE].hex, with code 18, 37 or 38",
    ),
    ("", true, "hook libraries are not supported"),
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

    let is_only_comment = matches!(&node.value, Json::Map(members) if members.iter().all(|(key, _)| key == "comment"));
    let verdict = node.verdict().or_else(|| match &node.value {
        Json::List(items) if items.is_empty() => Some(Verdict::Converted),
        _ if is_only_comment || is_default(node, key) => Some(Verdict::Converted),
        _ => omission(node, key),
    });

    let children: Vec<(&str, String, &Node)> = match &node.value {
        _ if is_only_comment || verdict.as_ref().is_some_and(Verdict::is_omitted) => Vec::new(),
        Json::Map(members) => {
            let dot = if path.is_empty() { "" } else { "." };
            members
                .iter()
                .map(|(key, node)| (key.as_str(), format!("{path}{dot}{key}"), node))
                .collect()
        }
        Json::List(items) if verdict.is_none() => items
            .iter()
            .enumerate()
            .map(|(at, node)| (key, format!("{path}[{}]", at + 1), node))
            .collect(),
        _ => Vec::new(),
    };

    match verdict {
        Some(Verdict::Converted) | None if !children.is_empty() => {}
        Some(verdict) => add(verdict),
        None => add(Verdict::Skipped(
            "unknown parameter, or not supported in this scope".to_owned(),
        )),
    }
    for (key, path, node) in children {
        collect(node, key, &path, entries);
    }
}

/// Whether an unsupported parameter has the default value, which `config-get` writes.
fn is_default(node: &Node, key: &str) -> bool {
    match (key, &node.value) {
        ("dhcp4o6-port", Json::Scalar(port)) => *port == 0,
        ("mac-sources", Json::List(sources)) => sources.iter().all(|source| source.is("any")),
        ("excluded-prefixes", Json::List(prefixes)) => prefixes.iter().all(|prefix| prefix.is("")),
        _ => false,
    }
}

fn omission(node: &Node, key: &str) -> Option<Verdict> {
    if key == "hooks-libraries" && matches!(node.value, Json::Map(_)) {
        let library = node.text("library").unwrap_or_default();
        let &(_, affects_clients, instead) =
            HOOKS.iter().find(|(part, ..)| library.contains(part))?;
        return Some(if affects_clients {
            Verdict::Skipped(instead.into())
        } else {
            Verdict::Unneeded(instead.into())
        });
    }

    let matches_key = |name: &str| {
        name.strip_suffix('*')
            .map_or(name == key, |prefix| key.starts_with(prefix))
    };
    let find = |reasons: &[(&str, &str)]| {
        reasons
            .iter()
            .find(|(names, _)| names.split(' ').any(matches_key))
            .map(|(_, why)| (*why).to_owned())
    };
    find(UNNEEDED)
        .map(Verdict::Unneeded)
        .or_else(|| find(SKIPPED).map(Verdict::Skipped))
}
