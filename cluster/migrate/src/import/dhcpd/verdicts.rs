//! Collects the verdicts on dhcpd's statements and explains those with no equivalent in a network file.

use std::net::Ipv6Addr;

use super::options::is_dhcpv4;
use super::syntax::Statement;
use crate::import::dns;
use crate::import::draft::without_secret;
use crate::import::report::{Entry, Verdict};

/// Maximum number of characters of a statement shown in the report.
const SHOWN_MAX: usize = 100;
const DHCPV4: &str = "applies only to DHCPv4";
const DNS_KEYWORDS: &str =
    "ddns-* update-* do-forward-updates do-reverse-updates client-updates zone key fqdn-reply";

/// Keywords that do not affect clients, and why they are omitted. A trailing `*` matches any suffix.
const UNNEEDED: &[(&str, &str)] = &[
    (
        "subnet pool range fixed-address filename next-server server-name server-identifier bootp dynamic-bootp*",
        DHCPV4,
    ),
    (
        "max-lease-time min-lease-time authoritative not booting duplicates declines unknown-clients ping-* min-secs",
        "has no effect on DHCPv6 in dhcpd either",
    ),
    (
        "one-lease-per-client always-* use-host-decl-names get-lease-hostnames abandon-lease-time adaptive-*",
        "has no effect on DHCPv6 in dhcpd either",
    ),
    (
        "failover",
        "failover between the relationship's two frontends is built in",
    ),
    ("omapi-*", "use the `leasehold` command instead"),
    (
        "log log-facility",
        "configure [log] in each node file; use `leasehold trace` to trace a client",
    ),
    (
        "log-threshold-*",
        "configure [metrics] in each node file; pool exhaustion is also reported as an event",
    ),
    (
        "lease-file-name dhcpv6-lease-file-name lease-id-format db-time-format dont-use-fsync",
        "leases are kept in the store; import them with `leasehold import leases`",
    ),
    (
        "pid-file-name dhcpv6-pid-file-name local-port remote-port local-address* bind-local-address6 interface",
        "configure addresses, ports and interfaces in each frontend's node file",
    ),
    ("dhcpv6-set-tee-times", "T1 and T2 are always sent"),
    ("ddns-rev-domainname", DHCPV4),
    (
        "update-optimization",
        "failed updates are retried; `leasehold names repeat` repeats all",
    ),
];

/// Likewise for keywords that may affect clients.
const SKIPPED: &[(&str, &str)] = &[
    (
        DNS_KEYWORDS,
        "not supported here; DNS settings apply to a whole link that has a domain",
    ),
    (
        "on execute set unset eval",
        "executable statements are not supported; to run a program when a lease changes, add a [[hook]] to each store \
         node's file (docs/guides/hooks.md), and to install routes, use `leasehold routes`",
    ),
    (
        "lease",
        "per-class lease limits are not supported; use [limits] to set a limit per client or per port",
    ),
    (
        "limit-addrs-per-ia limit-prefs-per-ia",
        "each IA is assigned one new lease; use `leases_per_client` to set a limit per client",
    ),
    (
        "prefix-length-mode",
        "a client gets the prefix length it requests, or the closest available length",
    ),
    (
        "use-eui-64 persist-eui-64-leases",
        "addresses are allocated sequentially or by a keyed hash of the client's identity",
    ),
    (
        "release-on-roam",
        "when a client moves to another link, its old lease is left to expire",
    ),
    (
        "class",
        "only top-level classes are converted; move this class to the top level",
    ),
    ("switch", "not supported; define a class for each case"),
    (
        "if elsif else",
        "conditionals are converted only at the top level, in classes, in hosts, and in blocks that cover a whole link",
    ),
    ("ldap-*", "LDAP is not supported"),
    (
        "subclass",
        "the parent class is not declared or has no supported `match`",
    ),
];

/// Appends the verdict on each statement of a block.
pub(super) fn collect(block: &Statement, updates_dns: bool, entries: &mut Vec<Entry>) {
    for statement in block.children() {
        let mut verdict = statement
            .verdict
            .take()
            .unwrap_or_else(|| omission(statement, updates_dns));

        // These statements accept any words, so after a missing `;` they would swallow the next statement.
        let is_lenient = matches!(verdict, Verdict::Unneeded(_))
            || ["option", "primary", "secondary"]
                .iter()
                .any(|keyword| statement.is(keyword));
        if is_lenient && let Some(keyword) = next_keyword(statement) {
            verdict = Verdict::Skipped(format!("missing `;` before `{keyword}`"));
        }

        let is_opaque = verdict.is_omitted() || statement.is("key");
        let text = statement
            .tokens
            .iter()
            .take(SHOWN_MAX)
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(" ")
            + ";";
        let text = without_secret(&text).trim_end_matches(';');
        let ellipsis = if text.chars().count() > SHOWN_MAX {
            "…"
        } else {
            ""
        };
        let parameter = text.chars().take(SHOWN_MAX).collect::<String>() + ellipsis;
        entries.push(Entry {
            location: statement.location(),
            parameter,
            verdict,
        });

        if !is_opaque {
            collect(statement, updates_dns, entries);
        }
    }
}

fn omission(statement: &Statement, updates_dns: bool) -> Verdict {
    let words = statement.words();
    let is_switch = ["allow", "deny", "ignore"]
        .iter()
        .any(|word| statement.is(word));
    let key = words.get(usize::from(is_switch)).map_or("", String::as_str);

    let has_key = |names: &str| {
        names.split(' ').any(|name| {
            name.strip_suffix('*')
                .map_or(name == key, |prefix| key.starts_with(prefix))
        })
    };
    let find = |list: &[(&str, &'static str)]| {
        list.iter()
            .find(|(names, _)| has_key(names))
            .map(|(_, why)| *why)
    };

    match find(UNNEEDED) {
        Some(reason) => unneeded(statement, reason),
        None if key == "option" && words.get(1).is_some_and(|name| is_dhcpv4(name)) => {
            unneeded(statement, DHCPV4)
        }
        None if !updates_dns && has_key(DNS_KEYWORDS) => unneeded(statement, dns::DISABLED),
        None => Verdict::Skipped(
            find(SKIPPED)
                .unwrap_or("unknown statement, or not supported in this scope")
                .to_owned(),
        ),
    }
}

/// A statement with DHCPv6 content is not harmless: it may be `range` for `range6`, or lack its semicolon.
pub(super) fn unneeded(statement: &Statement, reason: &str) -> Verdict {
    if has_dhcpv6(statement) {
        Verdict::Skipped(format!(
            "{reason}, but has DHCPv6 settings; check for a typing error or a missing `;`"
        ))
    } else {
        Verdict::Unneeded(reason.to_owned())
    }
}

/// A word that normally starts a statement, in the middle of this one.
fn next_keyword(statement: &Statement) -> Option<String> {
    let keywords = "default-lease-time preferred-lifetime option include allow deny ignore hardware key server-duid \
                    ddns-update-style ddns-updates ddns-domainname ddns-hostname update-conflict-detection";
    if statement.block.is_some() {
        return None;
    }

    let before_expression = statement
        .words()
        .into_iter()
        .take_while(|word| word != "=" && word != "(");
    let mut arguments = before_expression.skip(1);
    arguments.find(|word| keywords.split(' ').any(|keyword| keyword == word))
}

fn has_dhcpv6(statement: &Statement) -> bool {
    let is_dhcpv6 = |word: &String| {
        word.contains("::")
            || word.parse::<Ipv6Addr>().is_ok()
            || word == "subnet6"
            || word.starts_with("dhcp6.")
    };
    !["zone", "log", "local-address6"]
        .iter()
        .any(|keyword| statement.is(keyword))
        && (statement.words().iter().any(is_dhcpv6) || statement.children().iter().any(has_dhcpv6))
}
