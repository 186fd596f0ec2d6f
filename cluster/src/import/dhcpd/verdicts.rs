//! Collects the verdicts on dhcpd's statements, and has the reasons for those that a network file has no place for.

use super::syntax::Statement;
use crate::import::report::{Entry, Verdict};

/// The most characters of a statement that the report shows.
const SHOWN_MAX: usize = 70;

/// Keywords, and why they are left out. A `*` stands for any end.
const LEFT_OUT: &[(&str, &str)] = &[
    (
        "subnet pool range fixed-address filename next-server server-name server-identifier bootp dynamic-bootp*",
        "Leasehold serves no DHCPv4",
    ),
    (
        "max-lease-time min-lease-time authoritative not booting duplicates declines unknown-clients ping-* min-secs",
        "it has no effect on DHCPv6 in dhcpd either",
    ),
    (
        "one-lease-per-client always-* use-host-decl-names get-lease-hostnames abandon-lease-time adaptive-*",
        "it has no effect on DHCPv6 in dhcpd either",
    ),
    (
        "ddns-* update-* do-forward-updates do-reverse-updates client-updates zone key fqdn-reply",
        "for DNS updates, write `update` in [names], and a [[zone]] for each zone",
    ),
    ("leasequery", "write [leasequery] in each frontend's file"),
    ("failover", "the two frontends of the relationship replace each other"),
    ("omapi-*", "`leasehold admin` talks to the store"),
    ("log log-facility", "the log is set in each node's file, and `admin trace` follows a client"),
    ("log-threshold-*", "each node has [metrics], and a full pool is an event"),
    (
        "lease-file-name dhcpv6-lease-file-name lease-id-format db-time-format dont-use-fsync",
        "the store keeps the leases: `leasehold import leases` brings them",
    ),
    (
        "pid-file-name dhcpv6-pid-file-name local-port remote-port local-address* bind-local-address6 interface",
        "each frontend's file says where it listens",
    ),
    ("on execute set unset eval", "no statements are run: store nodes keep a [history]"),
    ("lease", "no class has a number of leases: write [limits] for a client or for a port"),
    (
        "limit-addrs-per-ia limit-prefs-per-ia",
        "an IA gets one new lease; `leases_per_client` bounds a client",
    ),
    ("prefix-length-mode", "a client gets the length that it asks for, else the nearest that there is"),
    ("use-eui-64 persist-eui-64-leases", "addresses are chosen by a keyed hash of the client, or in order"),
    ("release-on-roam", "a lease on the link that a client has left runs out"),
    ("dhcpv6-set-tee-times", "clients are always told T1 and T2"),
    ("class", "only classes at the top of the file are converted: move it there"),
    ("switch", "write a class for each case"),
    (
        "if elsif else",
        "conditions are converted in the file itself, in classes, and in the block of a whole link",
    ),
    ("ldap-*", "nothing is read from LDAP"),
    ("subclass", "its class is not declared, or has no `match` that is understood"),
];

/// Appends the verdict on each statement of a block.
pub(super) fn collect(block: &Statement, entries: &mut Vec<Entry>) {
    for statement in block.inside() {
        let verdict =
            statement.verdict.take().unwrap_or_else(|| Verdict::LeftOut(reason(statement).to_owned()));
        let is_left_out = matches!(verdict, Verdict::LeftOut(_));
        // A password must not get into the report.
        let shown = if statement.is("ldap-password") { 1 } else { SHOWN_MAX };
        let text = statement.tokens.iter().take(shown).map(ToString::to_string).collect::<Vec<_>>().join(" ");
        let cut = if text.chars().count() > SHOWN_MAX { "…" } else { "" };
        let parameter = text.chars().take(SHOWN_MAX).collect::<String>() + cut;
        entries.push(Entry { place: format!("{}:{}", statement.file, statement.line), parameter, verdict });
        if !is_left_out {
            collect(statement, entries);
        }
    }
}

fn reason(statement: &Statement) -> &'static str {
    let words = statement.words();
    let is_switch = ["allow", "deny", "ignore"].iter().any(|word| statement.is(word));
    let key = words.get(usize::from(is_switch)).map_or("", String::as_str);
    let is = |name: &str| name.strip_suffix('*').map_or(name == key, |begin| key.starts_with(begin));
    let known = LEFT_OUT.iter().find(|(names, _)| names.split(' ').any(is));
    known.map_or("Leasehold knows no such statement in this place", |(_, why)| why)
}
