//! Collects the verdicts on dhcpd's statements and explains those with no equivalent in a network file.

use super::syntax::Statement;
use crate::import::report::{Entry, Verdict};

/// Maximum number of characters of a statement shown in the report.
const SHOWN_MAX: usize = 70;

/// Keywords and the reason they are skipped. A trailing `*` matches any suffix.
const SKIP_REASONS: &[(&str, &str)] = &[
    (
        "subnet pool range fixed-address filename next-server server-name server-identifier bootp dynamic-bootp*",
        "DHCPv4 is not supported",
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
        "ddns-* update-* do-forward-updates do-reverse-updates client-updates zone key fqdn-reply",
        "to enable DNS updates, set `update` in [names] and add a [[zone]] for each zone",
    ),
    ("leasequery", "configure [leasequery] in each frontend's node file"),
    ("failover", "failover between the relationship's two frontends is built in"),
    ("omapi-*", "use `leasehold admin` instead"),
    ("log log-facility", "configure [log] in each node file; use `admin trace` to trace a client"),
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
    (
        "on execute set unset eval",
        "executable statements are not supported; to record lease changes, configure [history] on the store \
         nodes",
    ),
    ("lease", "per-class lease limits are not supported; use [limits] to set a limit per client or per port"),
    (
        "limit-addrs-per-ia limit-prefs-per-ia",
        "each IA is assigned one new lease; use `leases_per_client` to set a limit per client",
    ),
    ("prefix-length-mode", "a client gets the prefix length it requests, or the closest available length"),
    (
        "use-eui-64 persist-eui-64-leases",
        "addresses are allocated sequentially or by a keyed hash of the client's identity",
    ),
    ("release-on-roam", "when a client moves to another link, its old lease is left to expire"),
    ("dhcpv6-set-tee-times", "T1 and T2 are always sent"),
    ("class", "only top-level classes are converted; move this class to the top level"),
    ("switch", "not supported; define a class for each case"),
    (
        "if elsif else",
        "conditionals are converted only at the top level, in classes, and in blocks that cover a whole link",
    ),
    ("ldap-*", "LDAP is not supported"),
    ("subclass", "the parent class is not declared or has no supported `match`"),
];

/// Appends the verdict on each statement of a block.
pub(super) fn collect(block: &Statement, entries: &mut Vec<Entry>) {
    for statement in block.children() {
        let verdict =
            statement.verdict.take().unwrap_or_else(|| Verdict::Skipped(reason(statement).to_owned()));
        let is_skipped = matches!(verdict, Verdict::Skipped(_));
        // Keep the password out of the report.
        let shown = if statement.is("ldap-password") { 1 } else { SHOWN_MAX };
        let text = statement.tokens.iter().take(shown).map(ToString::to_string).collect::<Vec<_>>().join(" ");
        let ellipsis = if text.chars().count() > SHOWN_MAX { "…" } else { "" };
        let parameter = text.chars().take(SHOWN_MAX).collect::<String>() + ellipsis;
        entries.push(Entry {
            location: format!("{}:{}", statement.file, statement.line),
            parameter,
            verdict,
        });
        if !is_skipped {
            collect(statement, entries);
        }
    }
}

fn reason(statement: &Statement) -> &'static str {
    let words = statement.words();
    let is_switch = ["allow", "deny", "ignore"].iter().any(|word| statement.is(word));
    let key = words.get(usize::from(is_switch)).map_or("", String::as_str);
    let matches_key =
        |name: &str| name.strip_suffix('*').map_or(name == key, |prefix| key.starts_with(prefix));
    let known = SKIP_REASONS.iter().find(|(names, _)| names.split(' ').any(matches_key));
    known.map_or("unknown statement, or not supported in this scope", |(_, why)| why)
}
