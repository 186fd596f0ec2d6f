//! Replaces the reservations in Kea's configuration with the cluster's hosts.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_common::bytes::hex;
use leasehold_model::line::PSEUDO_DUID_TYPE;
use leasehold_proto::types::Prefix;
use leasehold_proto::{convert, v1};
use serde_json::{Map, Value, json};

use crate::import::draft::NameAllocator;
use crate::import::kea::subnet_ids::Subnets;
use crate::import::values::{colon_hex, parse_binary};

/// Kea's subnet ID for global reservations.
const GLOBAL: u32 = 0;
const VENDOR_OPTS: u32 = 17;
const CABLELABS: u32 = 4491;
const IDENTIFIER_LIST: &str = "host-reservation-identifiers";

/// A reservation's identifying key and its value.
type Identifier = (&'static str, Vec<u8>);
/// The hosts or parameters that each warning applies to.
pub(super) type Warnings = BTreeMap<&'static str, BTreeSet<String>>;

pub(super) struct Reservations<'e> {
    subnets: &'e Subnets,
    /// The subnet IDs of each link.
    links: &'e BTreeMap<&'e str, BTreeSet<u32>>,
    /// Kea's spelling of each imported class name.
    classes: BTreeMap<String, &'e str>,
    /// The reservations in Kea's file, by subnet ID.
    old: BTreeMap<(u32, Identifier), &'e Value>,
    /// Older versions of Kea reject `never-send`.
    has_never_send: bool,
    shares_addresses: bool,
    by_subnet: BTreeMap<u32, BTreeMap<Identifier, Value>>,
    warnings: Warnings,
}

fn list<'v>(scope: &'v Value, key: &str) -> &'v [Value] {
    scope[key].as_array().map_or(&[], Vec::as_slice)
}

/// Whether an object at any depth has this key.
fn has_key(value: &Value, key: &str) -> bool {
    match value {
        Value::Object(fields) => {
            fields.contains_key(key) || fields.values().any(|field| has_key(field, key))
        }
        Value::Array(items) => items.iter().any(|item| has_key(item, key)),
        _ => false,
    }
}

/// Adds an item to a list unless it is there already.
fn include(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) if items.contains(&item) => {}
        Value::Array(items) => items.push(item),
        none => *none = json!([item]),
    }
}

impl<'e> Reservations<'e> {
    pub(super) fn new(subnets: &'e Subnets, links: &'e BTreeMap<&'e str, BTreeSet<u32>>) -> Self {
        let server = &subnets.server;
        let mut old = BTreeMap::<_, &Value>::new();
        let scopes = list(server, "shared-networks")
            .iter()
            .chain([server])
            .flat_map(|scope| list(scope, "subnet6"));
        for (id, scope) in subnets
            .ids
            .iter()
            .copied()
            .zip(scopes)
            .chain([(GLOBAL, server)])
        {
            for reservation in list(scope, "reservations") {
                let identifier =
                    |key: &'static str| Some((key, parse_binary(reservation[key].as_str()?)?));
                let identifier = ["duid", "hw-address", "flex-id"]
                    .into_iter()
                    .find_map(identifier);
                old.extend(identifier.map(|identifier| ((id, identifier), reservation)));
            }
        }

        // Allocate the names as the import did, to map them back to Kea's spelling.
        let defined = list(server, "client-classes")
            .iter()
            .map(|class| &class["name"]);
        let used = old
            .values()
            .copied()
            .flat_map(|reservation| list(reservation, "client-classes"));
        let mut names = NameAllocator::default();
        let mut seen = BTreeSet::new();
        let classes = defined
            .chain(used)
            .filter_map(Value::as_str)
            .filter(|name| seen.insert(*name));

        Self {
            subnets,
            links,
            classes: classes.map(|name| (names.allocate(name), name)).collect(),
            old,
            has_never_send: has_key(server, "never-send"),
            shares_addresses: false,
            by_subnet: BTreeMap::new(),
            warnings: Warnings::new(),
        }
    }

    fn warn(&mut self, host: &v1::Host, warning: &'static str) {
        self.warnings
            .entry(warning)
            .or_default()
            .insert(host.name.clone());
    }

    /// Returns whether the host could be exported. `client` is the DUID that has its fixed lease.
    pub(super) fn add(&mut self, host: &v1::Host, client: Option<&Vec<u8>>) -> bool {
        let Some(mut placed) = self.place(host) else {
            self.warn(
                host,
                "not exported, because Kea has no subnet for the link or address",
            );
            return false;
        };

        let identifiers = self.identifiers(host, client);
        // In a shared network, Kea prefers the subnet that has the reservation, so copies could move the client.
        let was_in = |id: &u32| {
            identifiers
                .iter()
                .any(|one| self.old.contains_key(&(*id, one.clone())))
        };
        if placed.keys().any(was_in) {
            placed.retain(|id, fixed| !fixed.is_empty() || was_in(id));
        }

        self.shares_addresses |= identifiers.len() > 1;
        if host.iaid.is_some() {
            self.warn(
                host,
                "Kea ignores the IAID, so any IA of the client can get the reserved lease",
            );
        }
        if host.preferred_lifetime_secs > 0 || host.valid_lifetime_secs > 0 {
            self.warn(
                host,
                "Kea has no lifetimes for hosts, so those of the subnet or class apply",
            );
        }

        let settings = self.settings(host);
        for (identifier, (id, fixed)) in identifiers
            .iter()
            .flat_map(|one| std::iter::repeat(one).zip(&placed))
        {
            // A global reservation stays global, because its classes may select the subnet.
            let old = [*id, GLOBAL]
                .into_iter()
                .find_map(|id| Some((id, *self.old.get(&(id, identifier.clone()))?)));
            let scope = self
                .by_subnet
                .entry(old.map_or(*id, |(id, _)| id))
                .or_default();
            let reservation = scope
                .entry(identifier.clone())
                .or_insert_with(|| settings.clone());
            reservation[identifier.0] = colon_hex(&identifier.1).into();

            for key in ["comment", "user-context"] {
                if let Some((_, old)) = old
                    && let Some(value) = old.get(key)
                {
                    reservation[key] = value.clone();
                }
            }
            for prefix in fixed {
                let key = if prefix.is_address() {
                    "ip-addresses"
                } else {
                    "prefixes"
                };
                include(&mut reservation[key], prefix.to_string().into());
            }
        }
        !identifiers.is_empty()
    }

    /// The subnets that need a reservation for the host, each with its addresses and prefixes.
    fn place(&self, host: &v1::Host) -> Option<BTreeMap<u32, Vec<Prefix>>> {
        let link = self.links.get(&*host.link);
        let mut placed: BTreeMap<u32, Vec<Prefix>> = BTreeMap::new();
        for prefix in host
            .fixed
            .iter()
            .chain(&host.resolved)
            .flat_map(convert::prefix)
        {
            let id = if prefix.is_address() {
                self.subnets.id_for_address(prefix)
            } else if host.link.is_empty() {
                Some(GLOBAL)
            } else {
                self.subnets
                    .id_for_delegated(prefix)
                    .or_else(|| link?.first().copied())
            };
            placed.entry(id?).or_default().push(prefix);
        }

        if placed.is_empty() {
            placed.extend(
                link.cloned()
                    .unwrap_or([GLOBAL].into())
                    .into_iter()
                    .map(|id| (id, Vec::new())),
            );
        }
        Some(placed).filter(|placed| !placed.is_empty())
    }

    fn identifiers(&mut self, host: &v1::Host, client: Option<&Vec<u8>>) -> Vec<Identifier> {
        if let Some(value) = host.duid.strip_prefix(&PSEUDO_DUID_TYPE) {
            return vec![("flex-id", value.to_vec())];
        }

        let hardware = [&host.link_layer]
            .into_iter()
            .chain(&host.other_link_layers);
        let hardware = hardware.filter_map(|typed| Some(("hw-address", typed.get(2..)?.to_vec())));
        let own: Vec<Identifier> = hardware
            .chain([("duid", host.duid.clone())])
            .filter(|(_, bytes)| !bytes.is_empty())
            .collect();

        let mut port = vec![
            (18, &host.interface_id),
            (37, &host.remote_id),
            (38, &host.subscriber_id),
        ];
        port.retain(|(_, bytes)| !bytes.is_empty());
        let (identifiers, warning) = match (&port[..], client) {
            ([], _) => return own,
            _ if !own.is_empty() => (
                own,
                "Kea has one identifier per host, so the relay's is omitted",
            ),
            ([(code, bytes)], _) if self.is_flex_id(*code) => {
                return vec![("flex-id", bytes.to_vec())];
            }
            (_, Some(duid)) => (
                vec![("duid", duid.clone())],
                "reserved for the current client's DUID, because Kea has no flex_id hook for this identifier",
            ),
            _ => (
                own,
                "not exported, because Kea has no flex_id hook for this identifier",
            ),
        };

        self.warn(host, warning);
        identifiers
    }

    /// Whether Kea's `flex-id` is the relay option with this code.
    fn is_flex_id(&self, code: u16) -> bool {
        let hooks = list(&self.subnets.server, "hooks-libraries").iter();
        hooks
            .filter_map(|hook| hook["parameters"]["identifier-expression"].as_str())
            .any(|expression| {
                let expression = expression.replace(' ', "");
                let whole = expression
                    .strip_prefix("substring(")
                    .and_then(|rest| rest.strip_suffix(",0,all)"));
                let level = whole
                    .unwrap_or(&expression)
                    .strip_prefix("relay6[")
                    .and_then(|rest| rest.strip_suffix(&format!("].option[{code}].hex")));
                level.is_some_and(|level| level.parse::<i8>().is_ok())
            })
    }

    /// The host's name, classes and options.
    fn settings(&mut self, host: &v1::Host) -> Value {
        let mut settings = json!({});
        if !host.hostname.is_empty() {
            // Kea appends its suffix to any name without a trailing dot.
            let dot = if host.hostname.contains('.') { "." } else { "" };
            settings["hostname"] = format!("{}{dot}", host.hostname.trim_end_matches('.')).into();
        }

        for class in &host.classes {
            include(
                &mut settings["client-classes"],
                self.classes.get(class).copied().unwrap_or(class).into(),
            );
        }

        let Some(v1::DhcpOptions {
            options,
            unset,
            computed,
            ..
        }) = &host.options
        else {
            return settings;
        };
        if !computed.is_empty() {
            self.warn(
                host,
                "computed options are omitted; use Kea's flex_option hook",
            );
        }

        for entry in options.iter().flat_map(option_data) {
            include(&mut settings["option-data"], entry);
        }
        for path in unset {
            let (space, code) = match (path.enterprise, path.sub_option) {
                (None, _)
                    if self.has_never_send && options.iter().all(|set| set.code != path.code) =>
                {
                    ("dhcp6".to_owned(), path.code)
                }
                (Some(vendor), Some(code)) if self.has_never_send => {
                    (format!("vendor-{vendor}"), code)
                }
                _ => {
                    self.warn(
                        host,
                        "`unset` is omitted; use `never-send` in Kea 2.4 or later",
                    );
                    continue;
                }
            };
            include(
                &mut settings["option-data"],
                json!({ "space": space, "code": code, "never-send": true }),
            );
        }
        settings
    }

    /// Returns the text of the configuration.
    pub(super) fn finish(mut self) -> (String, Warnings) {
        let mut server = self.subnets.server.as_object().cloned().unwrap_or_default();
        if let Some(enabled) = server
            .get_mut(IDENTIFIER_LIST)
            .filter(|list| list[0] != "auto")
        {
            for (key, _) in self.by_subnet.values().flat_map(BTreeMap::keys) {
                include(enabled, (*key).into());
            }
        }

        for key in ["hosts-database", "hosts-databases"]
            .into_iter()
            .filter(|key| server.remove(*key).is_some())
        {
            let warning = "omitted, because the database has outdated hosts and the file has the current ones";
            self.warnings
                .entry(warning)
                .or_default()
                .insert(key.to_owned());
        }

        let global = self.by_subnet.remove(&GLOBAL);
        let has_global = global.is_some();
        let mut ids = self.subnets.ids.iter();
        let mut by_subnet = self.by_subnet;
        let mut fill_subnets = |scope: &mut Map<String, Value>| {
            for (subnet, id) in objects(scope, "subnet6").zip(&mut ids) {
                subnet.insert("id".to_owned(), (*id).into());
                replace_reservations(subnet, by_subnet.remove(id));
            }
        };

        for network in objects(&mut server, "shared-networks") {
            fill_subnets(network);
            replace_reservations(network, None);
        }
        fill_subnets(&mut server);
        replace_reservations(&mut server, global);

        if has_global {
            server.insert("reservations-global".to_owned(), true.into());
        }
        if self.shares_addresses {
            server.insert("ip-reservations-unique".to_owned(), false.into());
        }

        let mut text = String::new();
        for character in format!("{:#}\n", json!({ "Dhcp6": server })).chars() {
            if character.is_ascii() {
                text.push(character)
            } else {
                text += &format!("\\u{:04x}", u32::from(character))
            }
        }
        (text, self.warnings)
    }
}

fn objects<'v>(
    scope: &'v mut Map<String, Value>,
    key: &str,
) -> impl Iterator<Item = &'v mut Map<String, Value>> {
    scope
        .get_mut(key)
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
}

/// Also removes the settings that would make Kea ignore some of the reservations.
fn replace_reservations(
    scope: &mut Map<String, Value>,
    reservations: Option<BTreeMap<Identifier, Value>>,
) {
    for key in [
        "reservations",
        "reservation-mode",
        "reservations-global",
        "reservations-in-subnet",
        "reservations-out-of-pool",
    ] {
        scope.remove(key);
    }
    scope.extend(reservations.map(|all| ("reservations".to_owned(), all.into_values().collect())));
}

/// Vendor sub-options get separate entries, so that Kea merges them with inherited ones.
fn option_data(option: &v1::DhcpOption) -> Vec<Value> {
    let entry = |space: &str, code: u32, data: &[u8], is_forced: bool| {
        json!({
            "space": space,
            "code": code,
            "csv-format": false,
            "data": hex(data),
            "always-send": is_forced
        })
    };
    let (vendor, mut rest) = match option.data.split_first_chunk::<4>() {
        Some(parts) if option.code == VENDOR_OPTS => parts,
        _ => return vec![entry("dhcp6", option.code, &option.data, option.forced)],
    };

    let space = format!("vendor-{}", u32::from_be_bytes(*vendor));
    // Only cable modems request individual sub-options. Kea 2.2 ignores their request if option 17 itself is set.
    let sends_all = option.forced || *vendor != CABLELABS.to_be_bytes();
    let mut entries =
        Vec::from_iter(sends_all.then(|| entry("dhcp6", VENDOR_OPTS, vendor, option.forced)));

    while let [a, b, c, d, ref tail @ ..] = *rest
        && let Some((data, after)) = tail.split_at_checked(u16::from_be_bytes([c, d]).into())
    {
        entries.push(entry(
            &space,
            u16::from_be_bytes([a, b]).into(),
            data,
            sends_all,
        ));
        rest = after;
    }
    entries
}
