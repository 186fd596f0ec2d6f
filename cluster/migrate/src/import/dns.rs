//! The zones and TSIG keys for DNS updates, from either server.

use std::collections::BTreeMap;

use leasehold_model::network::names::{TTL_SECS, is_within};

use super::draft::{Table, lifetime};
use super::report::HasVerdict;

pub(super) const DISABLED: &str = "DNS updates are disabled";
pub(super) const UNUSED_KEY: &str = "no converted zone uses this key";
const ALGORITHMS: [&str; 3] = ["hmac-sha256", "hmac-sha384", "hmac-sha512"];

/// The form in which names of zones and keys are compared.
pub(super) fn normalise(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

/// Converts the zone that `parameter` declares.
pub(super) fn zone(
    parameter: &impl HasVerdict,
    name: &str,
    servers: Vec<String>,
    key: Option<&str>,
) -> Option<Table> {
    let name = normalise(name);
    if is_within(&name, "in-addr.arpa") {
        parameter.mark_unneeded("reverse zone for IPv4");
        return None;
    } else if name.contains('*') {
        return parameter.refuse("wildcards are not supported; add a [[zone]] for each zone");
    }

    parameter.mark_converted();
    let is_loopback = |server: &String| {
        server == "::1"
            || ["127.", "[::1]", "localhost"]
                .iter()
                .any(|start| server.starts_with(start))
    };
    if servers.iter().any(is_loopback) {
        parameter.mark_changed(
            "updates come from the store leader; replace the loopback address unless DNS runs there",
        );
    }

    let mut table = Table::new("[[zone]]");
    table.set("name", name);
    table.set("servers", servers);
    if let Some(key) = key {
        table.set("key", normalise(key));
    }
    Some(table)
}

/// Keeps each `[link.names]`, which holds all of its link's settings, from inheriting others from `[names]`.
pub(super) fn prevent_inheritance(tables: &mut [Table]) {
    let defaults: [(&str, toml::Value); 8] = [
        ("domain", "".into()),
        ("rule", "".into()),
        ("replace", false.into()),
        ("unasked", false.into()),
        ("update", "never".into()),
        ("conflict_resolution", "check-with-dhcid".into()),
        ("ttl_min", lifetime(TTL_SECS.0).into()),
        ("ttl_max", lifetime(TTL_SECS.1).into()),
    ];
    let global = tables.iter().find(|table| table.kind() == "names");
    let mut inherited = Vec::from(defaults);
    inherited.retain(|(key, _)| global.is_some_and(|global| global.has(key)));

    for table in tables
        .iter_mut()
        .filter(|table| table.kind() == "link.names")
    {
        for (key, default) in &inherited {
            if !table.has(key) {
                table.set(key, default.clone());
            }
        }
    }
}

/// The entries of the key file, by name. Not `Debug`, because they contain secrets.
#[derive(Default)]
pub(super) struct Keys(BTreeMap<String, String>);

impl Keys {
    /// Adds the key that `parameter` declares, unless a store node would reject it.
    pub(super) fn add(
        &mut self,
        parameter: &impl HasVerdict,
        name: &str,
        algorithm: &str,
        secret: &str,
    ) {
        let name = normalise(name);
        let algorithm = normalise(algorithm);
        let algorithm = algorithm.trim_end_matches(".sig-alg.reg.int");
        let secret: String = secret.split_whitespace().collect();

        let problem = if !ALGORITHMS.contains(&algorithm) {
            "the algorithm must be hmac-sha256, hmac-sha384 or hmac-sha512"
        } else if secret.is_empty() || data_encoding::BASE64.decode(secret.as_bytes()).is_err() {
            "the secret is missing or not Base64"
        } else if !name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        {
            "the name is not a domain name"
        } else {
            let entry = format!(
                "key \"{name}\" {{\n    algorithm {algorithm};\n    secret \"{secret}\";\n}};\n"
            );
            self.0.insert(name, entry);
            return parameter.mark_converted();
        };
        parameter.mark_skipped(format!(
            "{problem}; create a new key with `tsig-keygen`, for the DNS server and the store nodes' key file"
        ));
    }

    /// The key file in BIND's format, if there are any keys.
    pub(super) fn file(self) -> Option<String> {
        (!self.0.is_empty()).then(|| self.0.into_values().collect())
    }
}
