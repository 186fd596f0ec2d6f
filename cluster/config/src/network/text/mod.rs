//! Serializes a network configuration as a network file, with all defaults.
//!
//! The file round-trips, except for the ids and versions that the store assigns.

pub(super) mod items;
mod options;

use std::collections::{BTreeMap, HashMap, HashSet};

use leasehold_model::network::difference::without_lists;
use leasehold_model::network::keys::{LIFETIMES, LIMITS, SERVER, TIMING};
use leasehold_model::network::{Network, fill_implicit_defaults};
use leasehold_model::options::Dictionary;
use leasehold_proto::v1;
use serde::Serialize;

use super::dns::NamesText;
use super::keys::KeyValues;
use items::{AutoText, ClassText, LinkText, PoolText, RelationshipText, host};
use options::OptionsText;

/// The same as [`network_toml`], as a value. The items in `same` have only their names, or are left out.
pub(super) fn network_table(network: &Network, same: &SameItems<'_>) -> toml::Table {
    // Every value has a TOML form.
    toml::Table::try_from(text(network, same)).unwrap_or_default()
}

/// The links and pools that have the same text in two networks.
#[derive(Default)]
pub(super) struct SameItems<'n> {
    links: Same<'n>,
    pools: Same<'n>,
}

#[derive(Default)]
struct Same<'n> {
    /// The number of items at the start and at the end of both lists. They do not affect the order of the rest.
    start: usize,
    end: usize,
    /// The names of the others.
    names: HashSet<&'n str>,
}

impl<'n> SameItems<'n> {
    pub(super) fn of(old: &'n Network, new: &'n Network) -> Self {
        let [old, new] = [old, new].map(Network::to_wire);
        // An item's text also depends on these.
        if (&old.definitions, &old.names) != (&new.definitions, &new.names) {
            return Self::default();
        }

        Self {
            links: Same::of(
                &old.links,
                &new.links,
                |link| &link.name,
                |link| v1::Link {
                    id: 0,
                    ..link.clone()
                },
            ),
            pools: Same::of(
                &old.pools,
                &new.pools,
                |pool| &pool.name,
                |pool| v1::Pool {
                    id: 0,
                    ..pool.clone()
                },
            ),
        }
    }
}

impl<'n> Same<'n> {
    fn of<T: PartialEq>(
        old: &'n [T],
        new: &'n [T],
        name_of: fn(&T) -> &str,
        without_id: fn(&T) -> T,
    ) -> Self {
        let is_same = |(old, new): &(&T, &T)| without_id(old) == without_id(new);
        let start = old.iter().zip(new).take_while(is_same).count();
        let from_end = old[start..].iter().rev().zip(new[start..].iter().rev());
        let mut same = Self {
            start,
            end: from_end.take_while(is_same).count(),
            names: HashSet::new(),
        };

        let old = same.middle(old).iter();
        let by_name: HashMap<&str, &T> = old.map(|item| (name_of(item), item)).collect();
        for item in same.middle(new) {
            let old = by_name.get(name_of(item));
            if old.is_some_and(|old| is_same(&(old, item))) {
                same.names.insert(name_of(item));
            }
        }
        same
    }

    fn middle<'i, T>(&self, items: &'i [T]) -> &'i [T] {
        &items[self.start..items.len() - self.end]
    }
}

#[derive(Serialize)]
#[serde(untagged)]
enum ItemText<T> {
    Whole(Box<T>),
    Named { name: String },
}

impl<T> ItemText<T> {
    fn new(name: &str, same: &HashSet<&str>, whole: impl FnOnce() -> T) -> Self {
        if same.contains(name) {
            Self::Named {
                name: name.to_owned(),
            }
        } else {
            Self::Whole(Box::new(whole()))
        }
    }
}

/// Serializes the configuration. Does not fail in practice, since every value has a TOML form.
pub fn network_toml(network: &Network) -> Result<String, toml::ser::Error> {
    toml::to_string(&text(network, &SameItems::default()))
}

/// The structured form, including the store-assigned version and server DUIDs.
#[must_use]
pub fn network_view(network: &Network) -> impl Serialize + use<> {
    let duids = network
        .relationships
        .iter()
        .map(|r| (r.name.clone(), r.server_duid.to_string()));
    StoredNetworkText {
        version: network.version,
        server_duids: duids.collect(),
        file: text(network, &SameItems::default()),
    }
}

#[derive(Serialize)]
struct StoredNetworkText {
    version: u64,
    server_duids: BTreeMap<String, String>,
    #[serde(flatten)]
    file: NetworkText,
}

#[derive(Serialize)]
struct NetworkText {
    timing: KeyValues,
    server: ServerText,
    #[serde(skip_serializing_if = "KeyValues::is_empty")]
    limits: KeyValues,
    #[serde(skip_serializing_if = "KeyValues::is_empty")]
    lifetimes: KeyValues,
    #[serde(skip_serializing_if = "Option::is_none")]
    names: Option<NamesText>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    zone: Vec<v1::Zone>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    option: Vec<v1::OptionDefinition>,
    #[serde(skip_serializing_if = "OptionsText::is_empty")]
    options: OptionsText,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    class: Vec<ClassText>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    host: Vec<KeyValues>,
    link: Vec<ItemText<LinkText>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pool: Vec<ItemText<PoolText>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    relationship: Vec<RelationshipText>,
    #[serde(skip_serializing_if = "Option::is_none")]
    auto: Option<AutoText>,
}

#[derive(Serialize)]
struct ServerText {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    relays: Vec<String>,
    relay_supplied: Vec<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    merge_vendor_options: Option<bool>,
    #[serde(flatten)]
    values: KeyValues,
}

fn text(network: &Network, same: &SameItems<'_>) -> NetworkText {
    let whole = network.to_wire();
    let mut wire = v1::Network {
        links: same.links.middle(&whole.links).to_vec(),
        pools: same.pools.middle(&whole.pools).to_vec(),
        hosts: whole.hosts.clone(),
        relationships: whole.relationships.clone(),
        ..without_lists(whole)
    };
    // A stored configuration may omit some defaults.
    fill_implicit_defaults(&mut wire);
    // A checked network has no invalid definition.
    let dictionary = Dictionary::new(&wire.definitions).unwrap_or_default();

    // Both forms have their items in the same order.
    let links = same.links.middle(&network.links).iter();
    let links = links.zip(std::mem::take(&mut wire.links));
    let pools = same.pools.middle(&network.pools).iter();
    let pools = pools.zip(std::mem::take(&mut wire.pools));
    NetworkText {
        timing: KeyValues::new(TIMING, &mut wire.timing.unwrap_or_default()),
        server: ServerText {
            relays: network.relays.iter().map(ToString::to_string).collect(),
            relay_supplied: network.relay_supplied.clone(),
            merge_vendor_options: wire.merge_vendor_options,
            values: KeyValues::new(SERVER, &mut wire),
        },
        limits: KeyValues::sorted(LIMITS, &mut wire.limits.unwrap_or_default()),
        lifetimes: KeyValues::sorted(LIFETIMES, &mut wire.lifetimes.unwrap_or_default()),
        names: wire.names.as_ref().map(|names| NamesText::new(names, None)),
        zone: wire.zones,
        option: wire.definitions,
        options: OptionsText::new(&dictionary, wire.options.as_ref()),
        class: wire
            .classes
            .into_iter()
            .map(|class| ClassText::new(&dictionary, class))
            .collect(),
        host: wire
            .hosts
            .into_iter()
            .map(|wire| host(&dictionary, wire))
            .collect(),
        link: links
            .map(|(link, wire)| {
                ItemText::new(&link.name, &same.links.names, || {
                    LinkText::new(&dictionary, network, link, wire)
                })
            })
            .collect(),
        pool: pools
            .map(|(pool, wire)| {
                ItemText::new(&pool.name, &same.pools.names, || {
                    PoolText::new(&dictionary, pool, wire)
                })
            })
            .collect(),
        relationship: wire
            .relationships
            .into_iter()
            .map(RelationshipText::new)
            .collect(),
        auto: wire.auto.map(AutoText::new),
    }
}

/// Converts one scope's options to their TOML table.
pub fn options_table(dictionary: &Dictionary, options: &v1::DhcpOptions) -> toml::Table {
    OptionsText::new(dictionary, Some(options)).0
}
