//! Converts Kea's settings for DNS updates, and the zones and keys of its D2 server (kea-dhcp-ddns).

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use leasehold_config::parser::Source;

use super::node::{Json, Node, Scopes, inherited, server_of};
use super::{json, verdicts};
use crate::import::dns::{self, Keys};
use crate::import::draft::{Table, lifetime};
use crate::import::finish::Settings;
use crate::import::report::{HasVerdict, Report};

const D2: &str = "DhcpDdns";
const DEFAULT_CONFLICT_MODE: &str = "check-with-dhcid";
/// Parameters of the connection between Kea and D2, on either side.
const CONNECTION: &str = "server-ip server-port sender-ip sender-port max-queue-size ncr-protocol ncr-format ip-address port dns-server-timeout";

/// The keys of a `names` table that control updates.
#[derive(PartialEq)]
pub(super) struct Updates(Vec<(&'static str, toml::Value)>);

impl Updates {
    pub(super) fn from_scopes(scopes: &Scopes<'_>) -> Self {
        let connection = scopes.last().and_then(|server| server.get("dhcp-ddns"));
        // Older versions have some of these parameters in `dhcp-ddns`, without the prefix.
        let flag = |key: &str| {
            let old = connection.and_then(|node| node.flag(key.trim_start_matches("ddns-")));
            inherited(scopes, key, Node::flag)
                .map(|(is_on, _)| is_on)
                .or(old)
        };
        let text = |key: &str| {
            let old = connection.and_then(|node| node.text(key.trim_start_matches("ddns-")));
            inherited(scopes, key, Node::text)
                .map(|(text, _)| text)
                .or(old)
        };

        // Everything is read before the early return, because reading a parameter marks it as converted.
        let sends = flag("ddns-send-updates");
        let overrides_client = flag("ddns-override-client-update");
        let overrides_refusal = flag("ddns-override-no-update");
        let resolves = flag("ddns-use-conflict-resolution");
        let on_renew = flag("ddns-update-on-renew");
        let mode = text("ddns-conflict-resolution-mode")
            .or((resolves == Some(false)).then_some("no-check-with-dhcid"));
        let [ttl, ttl_min, ttl_max] = ["ddns-ttl", "ddns-ttl-min", "ddns-ttl-max"].map(|key| {
            inherited(scopes, key, Node::number)
                .map(|(secs, _)| secs)
                .filter(|secs| *secs > 0)
        });
        let percent = inherited(scopes, "ddns-ttl-percent", Node::float);
        if !connection.is_some_and(is_enabled) || sends == Some(false) {
            return Self(Vec::new());
        }

        let changed = |key, description| {
            scopes
                .iter()
                .find_map(|scope| scope.get(key))
                .inspect(|node| node.mark_changed(description));
        };
        if percent.is_some_and(|(percent, _)| percent > 0.0) {
            changed(
                "ddns-ttl-percent",
                "the TTL is a third of the valid lifetime, within `ttl_min` and `ttl_max`",
            );
        }
        if on_renew == Some(true) {
            changed(
                "ddns-update-on-renew",
                "only failed updates are repeated; `leasehold names repeat` repeats all",
            );
        }

        let update = match (
            overrides_refusal == Some(true),
            overrides_client == Some(true),
        ) {
            (false, false) => "as-asked",
            (false, true) => "both",
            (true, true) => "always",
            (true, false) => {
                changed(
                    "ddns-override-no-update",
                    "clients that want to update their AAAA record are overridden too",
                );
                "always"
            }
        };

        if text("ddns-qualifying-suffix").is_none_or(str::is_empty)
            && let Some(node) = connection.and_then(|node| node.get("enable-updates"))
        {
            node.mark_changed(
                "where there is no `ddns-qualifying-suffix`, the names that clients send get no DNS records; set \
                 `domain`",
            );
        }

        let mut keys = vec![("update", update.into())];
        if matches!(
            text("ddns-replace-client-name"),
            Some("always" | "when-not-present")
        ) {
            keys.push(("unasked", true.into()));
        }
        keys.extend(
            mode.filter(|mode| *mode != DEFAULT_CONFLICT_MODE)
                .map(|mode| ("conflict_resolution", mode.into())),
        );
        for (key, bound) in [("ttl_min", ttl_min), ("ttl_max", ttl_max)] {
            keys.extend(ttl.or(bound).map(|secs| (key, lifetime(secs).into())));
        }
        Self(keys)
    }

    pub(super) fn write(&self, table: &mut Table) {
        for (key, value) in self.0.iter() {
            table.set(key, value.clone());
        }
    }
}

fn is_enabled(connection: &Node) -> bool {
    connection.flag("enable-updates") == Some(true)
}

fn mark_connection(node: &Node) {
    node.mark_converted();
    for parameter in CONNECTION.split(' ').filter_map(|key| node.get(key)) {
        parameter.mark_unneeded("the store sends DNS updates itself");
    }
}

/// Returns D2's zones and keys. `root` is the file of the DHCPv6 server.
pub(super) fn convert(
    settings: &Settings,
    root: &Node,
    report: &mut Report,
) -> Result<(Vec<Table>, Keys), String> {
    let connection = server_of(root)?
        .get("dhcp-ddns")
        .inspect(|node| mark_connection(node));
    let enabled = connection.filter(|node| is_enabled(node));

    match (&settings.ddns, enabled, root.get(D2)) {
        (Some(file), _, embedded) => {
            if let Some(node) = embedded {
                node.mark_unneeded("overridden by --ddns");
            }
            convert_file(file, report)
        }
        (None, Some(_), Some(embedded)) => Ok(zones_and_keys(embedded)),
        (None, Some(connection), None) => {
            convert_file(&settings.file.with_file_name("kea-dhcp-ddns.conf"), report).or_else(
                |reason| {
                    connection.mark_key_skipped(
                        "enable-updates",
                        format!("pass D2's configuration with --ddns FILE ({reason})"),
                    );
                    Ok(Default::default())
                },
            )
        }
        (None, None, embedded) => {
            if let Some(node) = embedded {
                node.mark_unneeded(dns::DISABLED);
            }
            Ok(Default::default())
        }
    }
}

fn convert_file(file: &Path, report: &mut Report) -> Result<(Vec<Table>, Keys), String> {
    let root = json::read(file)?;
    let top = if let Json::List(responses) = &root.value {
        responses.first().unwrap_or(&root)
    } else {
        &root
    };
    let server = top.get("arguments").unwrap_or(top).get(D2).ok_or_else(|| {
        format!(
            "{}: missing \"{D2}\"; specify the configuration file for kea-dhcp-ddns",
            file.display()
        )
    })?;

    let converted = zones_and_keys(server);
    verdicts::collect(server, "", "", &mut report.entries);
    Ok(converted)
}

fn zones_and_keys(server: &Node) -> (Vec<Table>, Keys) {
    mark_connection(server);

    let mut zones = Vec::new();
    let mut used = BTreeSet::new();
    let directions = ["forward-ddns", "reverse-ddns"]
        .into_iter()
        .filter_map(|key| server.get(key));
    for domain in directions.flat_map(|direction| direction.list("ddns-domains")) {
        let servers = domain.list("dns-servers");
        let default_key = domain.text("key-name");
        let key = servers
            .first()
            .and_then(|server| server.text("key-name"))
            .or(default_key);
        let addresses = servers.iter().filter_map(|server| {
            if server.text("key-name").or(default_key) == key {
                address(server)
                    .or_else(|| server.refuse("missing or invalid `ip-address` or `port`"))
            } else {
                server.refuse("all servers of a zone must use the same key")
            }
        });

        if let Some(zone) = dns::zone(
            domain,
            domain.text("name").unwrap_or_default(),
            addresses.collect(),
            key,
        ) {
            zones.push(zone);
            used.extend(key.map(dns::normalise));
        }
    }

    let mut keys = Keys::default();
    for key in server.list("tsig-keys") {
        let [name, algorithm, secret] =
            ["name", "algorithm", "secret"].map(|name| key.text(name).unwrap_or_default());
        if !used.contains(&dns::normalise(name)) {
            key.mark_unneeded(dns::UNUSED_KEY);
            continue;
        }

        // A server that accepts truncated signatures also accepts whole ones (RFC 8945 §5.2.2.1).
        key.number("digest-bits");
        match key
            .text("secret-file")
            .map(|file| Source::read(Path::new(file)))
        {
            None => keys.add(key, name, algorithm, secret),
            Some(Ok(file)) => keys.add(key, name, algorithm, &file.text),
            Some(Err(error)) => key.mark_skipped(error.to_string()),
        }
    }
    (zones, keys)
}

fn address(server: &Node) -> Option<String> {
    // D2 requires this to be empty.
    server.text("hostname");
    let ip: IpAddr = server.text("ip-address")?.parse().ok()?;
    Some(SocketAddr::new(ip, server.number("port").unwrap_or(53).try_into().ok()?).to_string())
}
