//! Reads and writes `names` and `[[zone]]`.

use std::net::{IpAddr, SocketAddr};

use leasehold_model::network::keys::Notation;
use leasehold_model::network::names::reverse_name;
use leasehold_proto::time::Lifetime;
use leasehold_proto::v1::{self, ConflictResolution, NameUpdates};
use serde::Serialize;

use super::keys::{narrow, value};
use super::location::Locations;
use super::reader::NetworkReader;
use super::values::parse_prefix;
use crate::address::peer_address;
use crate::duration::lifetime_text;
use crate::parser::Table;

const DNS_PORT: u16 = 53;
const UPDATES: [(&str, NameUpdates); 4] = [
    ("never", NameUpdates::Unspecified),
    ("as-asked", NameUpdates::AsAsked),
    ("both", NameUpdates::Both),
    ("always", NameUpdates::Always),
];
/// The keywords are those of Kea's `ddns-conflict-resolution-mode`.
const CONFLICT_RESOLUTIONS: [(&str, ConflictResolution); 4] = [
    ("check-with-dhcid", ConflictResolution::Unspecified),
    (
        "check-exists-with-dhcid",
        ConflictResolution::CheckExistsWithDhcid,
    ),
    ("no-check-with-dhcid", ConflictResolution::NoCheckWithDhcid),
    (
        "no-check-without-dhcid",
        ConflictResolution::NoCheckWithoutDhcid,
    ),
];

fn read_keyword(
    table: &mut Table<'_>,
    key: &'static str,
    choices: [(&str, impl Into<i32> + Copy); 4],
) -> i32 {
    let parsed = table.parsed(key, |text| {
        let [a, b, c, d] = choices.map(|(keyword, _)| keyword);
        let found = choices.into_iter().find(|(keyword, _)| *keyword == text);
        found.ok_or_else(|| format!("invalid value `{text}`: expected {a}, {b}, {c} or {d}"))
    });
    parsed.map_or(0, |choice| choice.value.1.into())
}

/// Reads a `names` table. Even an empty one has an effect: clients are sent their names.
pub(super) fn read_names(table: Option<Table<'_>>, locations: &mut Locations) -> Option<v1::Names> {
    let mut table = table?;
    locations.add("names.", &table);

    let mut string = |key| table.string(key).map(|text| text.value).unwrap_or_default();
    let domain = string("domain");
    let prefix = string("prefix");
    let rule = string("rule");
    let replace = table.bool("replace").is_some_and(|flag| flag.value);
    let unasked = table.bool("unasked").is_some_and(|flag| flag.value);
    let update = read_keyword(&mut table, "update", UPDATES);
    let conflict_resolution = read_keyword(&mut table, "conflict_resolution", CONFLICT_RESOLUTIONS);
    let forbidden = table
        .list("forbidden", |text| Ok(text.to_owned()))
        .into_iter()
        .map(|label| label.value)
        .collect();
    let ttl_min_secs = value(&mut table, "ttl_min", Notation::Seconds(1)).map_or(0, narrow);
    let ttl_max_secs = value(&mut table, "ttl_max", Notation::Seconds(1)).map_or(0, narrow);
    table.finish();

    Some(v1::Names {
        domain,
        prefix,
        replace,
        update,
        rule,
        unasked,
        forbidden,
        ttl_min_secs,
        ttl_max_secs,
        conflict_resolution,
    })
}

/// The serialized form of a `names` table.
#[derive(Serialize)]
pub(super) struct NamesText {
    #[serde(skip_serializing_if = "String::is_empty")]
    domain: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    prefix: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    rule: String,
    replace: bool,
    unasked: bool,
    update: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    conflict_resolution: Option<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    forbidden: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_min: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_max: Option<String>,
}

impl NamesText {
    pub(super) fn new(names: v1::Names) -> Self {
        let (update, _) = UPDATES
            .into_iter()
            .find(|(_, update)| *update == names.update())
            .unwrap_or(UPDATES[0]);

        // The default, which comes first, is not written.
        let conflict_resolution = CONFLICT_RESOLUTIONS[1..]
            .iter()
            .find_map(|(keyword, mode)| (*mode == names.conflict_resolution()).then_some(*keyword));

        let v1::Names {
            domain,
            prefix,
            replace,
            rule,
            unasked,
            forbidden,
            ttl_min_secs,
            ttl_max_secs,
            ..
        } = names;
        let [ttl_min, ttl_max] = [ttl_min_secs, ttl_max_secs]
            .map(|secs| (secs > 0).then(|| lifetime_text(Lifetime::from_wire(secs))));

        Self {
            domain,
            prefix,
            rule,
            replace,
            unasked,
            update,
            conflict_resolution,
            forbidden,
            ttl_min,
            ttl_max,
        }
    }
}

impl NetworkReader {
    pub(super) fn read_zone(&mut self, mut table: Table<'_>) {
        self.zones.push(Locations::new(&table));

        let name = table.required(
            "name",
            "specify the zone name, or a prefix for a reverse zone",
            zone_name,
        );
        self.incomplete |= name.is_none();
        let servers = table
            .list("servers", server)
            .into_iter()
            .map(|server| server.value)
            .collect();
        let key = table.string("key").map(|key| key.value).unwrap_or_default();
        table.finish();

        self.wire.zones.push(v1::Zone {
            name: name.map(|name| name.value).unwrap_or_default(),
            servers,
            key,
        });
    }
}

fn zone_name(text: &str) -> Result<String, String> {
    if !text.contains(':') {
        return Ok(text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase());
    }

    let prefix = parse_prefix(text)?;
    if !prefix.len_bits().is_multiple_of(4) {
        return Err(format!(
            "invalid reverse zone {prefix}: the prefix length must be a multiple of 4"
        ));
    }
    Ok(reverse_name(prefix.bits(), prefix.len_bits() / 4))
}

fn server(text: &str) -> Result<String, String> {
    match text.parse::<IpAddr>() {
        Ok(address) => Ok(SocketAddr::new(address, DNS_PORT).to_string()),
        Err(_) if text.contains(':') => peer_address(text),
        Err(_) => peer_address(&format!("{text}:{DNS_PORT}")),
    }
}
