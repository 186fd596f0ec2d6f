//! Reads and writes `names` and `[[zone]]`.

use std::net::{IpAddr, SocketAddr};

use leasehold_model::network::keys::Notation;
use leasehold_model::network::names::{reverse_name, ttl_bounds_secs};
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
const UPDATES: [(&str, NameUpdates); 5] = [
    ("never", NameUpdates::Unspecified),
    ("as-asked", NameUpdates::AsAsked),
    ("unless-qualified", NameUpdates::UnlessQualified),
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

fn read_keyword<const N: usize>(
    table: &mut Table<'_>,
    key: &'static str,
    choices: [(&str, impl Into<i32> + Copy); N],
) -> Option<i32> {
    let parsed = table.parsed(key, |text| {
        let keywords = choices.map(|(keyword, _)| keyword);
        let found = choices.into_iter().find(|(keyword, _)| *keyword == text);
        found.ok_or_else(|| {
            let (others, last) = keywords.split_at(N - 1);
            format!(
                "invalid value `{text}`: expected {} or {}",
                others.join(", "),
                last.concat()
            )
        })
    });
    parsed.map(|choice| choice.value.1.into())
}

/// Reads a `names` table, whose absent keys are inherited. Even an empty one has an effect: clients are sent their
/// names.
pub(super) fn read_names(
    table: Option<Table<'_>>,
    inherited: Option<&v1::Names>,
    locations: &mut Locations,
) -> Option<v1::Names> {
    let mut table = table?;
    locations.add("names.", &table);
    let inherited = inherited.cloned().unwrap_or_default();

    let mut string = |key| table.string(key).map(|text| text.value);
    let domain = string("domain").unwrap_or(inherited.domain);
    let prefix = string("prefix").unwrap_or(inherited.prefix);
    let rule = string("rule").unwrap_or(inherited.rule);
    let replace = table.bool("replace").map(|flag| flag.value);
    let unasked = table.bool("unasked").map(|flag| flag.value);
    let update = read_keyword(&mut table, "update", UPDATES).unwrap_or(inherited.update);
    let conflict_resolution = read_keyword(&mut table, "conflict_resolution", CONFLICT_RESOLUTIONS);

    let has_forbidden = table.has("forbidden");
    let labels = table.list("forbidden", |text| Ok(text.to_owned()));
    let forbidden = if has_forbidden {
        labels.into_iter().map(|label| label.value).collect()
    } else {
        inherited.forbidden
    };

    let ttl_min_secs = value(&mut table, "ttl_min", Notation::Seconds(1)).map(narrow);
    let ttl_max_secs = value(&mut table, "ttl_max", Notation::Seconds(1)).map(narrow);
    table.finish();

    // `unasked` requires updates, which a link may turn off.
    let has_updates = update != i32::from(NameUpdates::Unspecified);
    Some(v1::Names {
        domain,
        prefix,
        replace: replace.unwrap_or(inherited.replace),
        update,
        rule,
        unasked: unasked.unwrap_or(inherited.unasked && has_updates),
        forbidden,
        ttl_min_secs: ttl_min_secs.unwrap_or(inherited.ttl_min_secs),
        ttl_max_secs: ttl_max_secs.unwrap_or(inherited.ttl_max_secs),
        conflict_resolution: conflict_resolution.unwrap_or(inherited.conflict_resolution),
    })
}

/// The serialized form of a `names` table. A default is written only where the table would inherit another value.
#[derive(Serialize)]
pub(super) struct NamesText {
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule: Option<String>,
    replace: bool,
    unasked: bool,
    update: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    conflict_resolution: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    forbidden: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_min: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_max: Option<String>,
}

impl NamesText {
    pub(super) fn new(names: &v1::Names, inherited: Option<&v1::Names>) -> Self {
        let inherited = inherited.cloned().unwrap_or_default();
        let (min_secs, max_secs) = ttl_bounds_secs(names);
        let ttl = |secs| lifetime_text(Lifetime::from_wire(secs));

        Self {
            domain: unless_default(&names.domain, &inherited.domain),
            prefix: unless_default(&names.prefix, &inherited.prefix),
            rule: unless_default(&names.rule, &inherited.rule),
            replace: names.replace,
            unasked: names.unasked,
            update: keyword(UPDATES, names.update()),
            conflict_resolution: unless_default(
                &names.conflict_resolution(),
                &inherited.conflict_resolution(),
            )
            .map(|mode| keyword(CONFLICT_RESOLUTIONS, mode)),
            forbidden: unless_default(&names.forbidden, &inherited.forbidden),
            ttl_min: (names.ttl_min_secs > 0 || inherited.ttl_min_secs > 0).then(|| ttl(min_secs)),
            ttl_max: (names.ttl_max_secs > 0 || inherited.ttl_max_secs > 0).then(|| ttl(max_secs)),
        }
    }
}

fn unless_default<T: Clone + Default + PartialEq>(own: &T, inherited: &T) -> Option<T> {
    (*own != T::default() || *inherited != T::default()).then(|| own.clone())
}

fn keyword<T: Copy + PartialEq, const N: usize>(
    choices: [(&'static str, T); N],
    value: T,
) -> &'static str {
    let found = choices.into_iter().find(|(_, choice)| *choice == value);
    found.unwrap_or(choices[0]).0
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
