//! Converts Kea's subnet selectors: prefix, relay and interface.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;

use leasehold_proto::options::format_bytes;
use leasehold_proto::types::Prefix;

use super::subnet::{Selector, Subnet, delegated_in};
use crate::import::draft::Table;
use crate::import::report::HasVerdict;
use crate::import::values;

/// Maps prefixes and selectors to link indexes.
pub(super) struct LinkSelection<'k> {
    prefixes: BTreeMap<Prefix, usize>,
    selectors: BTreeMap<Selector<'k>, usize>,
    /// Relay addresses that lie in one link's prefix but select another link.
    pub(super) foreign_relays: BTreeSet<Prefix>,
}

impl<'k> LinkSelection<'k> {
    pub(super) fn new(links: &[Vec<Subnet<'_>>]) -> Self {
        let mut selection =
            Self { prefixes: BTreeMap::new(), selectors: BTreeMap::new(), foreign_relays: BTreeSet::new() };
        links.iter().enumerate().for_each(|(at, subnets)| selection.add(at, subnets));
        for (at, subnets) in links.iter().enumerate() {
            for (relay, _) in subnets.iter().flat_map(Subnet::relays) {
                selection
                    .foreign_relays
                    .extend(selection.link_of(relay).is_some_and(|link| link != at).then_some(relay));
            }
        }
        selection
    }

    pub(super) fn add(&mut self, link: usize, subnets: &[Subnet<'_>]) {
        let usable = subnets.iter().filter(|subnet| !values::is_link_local(subnet.prefix));
        self.prefixes.extend(usable.map(|subnet| (subnet.prefix, link)));
    }

    pub(super) fn link_of(&self, address: Prefix) -> Option<usize> {
        (1..=128).find_map(|bits| self.prefixes.get(&Prefix::containing(address.bits(), bits).ok()?).copied())
    }

    pub(super) fn write(&mut self, at: usize, name: &str, subnets: &[Subnet<'k>], table: &mut Table) {
        let delegated: BTreeSet<Prefix> =
            subnets.iter().flat_map(|subnet| delegated_in(subnet.scopes[0])).collect();
        let mut prefixes: Vec<String> =
            subnets.iter().flat_map(|subnet| subnet.on_link(&delegated, &self.foreign_relays)).collect();
        let mut select = Vec::new();
        for (selector @ (key, value), node) in subnets.iter().flat_map(Subnet::selectors) {
            let (earlier, relay) = (self.selectors.get(&selector).copied(), value.parse::<Ipv6Addr>());
            self.selectors.entry(selector).or_insert(at);
            let mut select_by = |key: &str, value: String| {
                select.push(toml::Table::from_iter([(key.to_owned(), value.into())]))
            };
            match (key, relay) {
                _ if earlier.is_some_and(|earlier| earlier != at) => {
                    node.mark_changed(format!("{value} selects an earlier link, as it does in Kea"));
                }
                ("interface", _) => node.mark_changed(format!(
                    "set link = \"{name}\" for this interface in each frontend's node file"
                )),
                _ if earlier.is_some() => {}
                ("interface-id", _) => select_by("interface_id", format_bytes(value.as_bytes())),
                (_, Err(_)) => node.mark_skipped(format!("`{value}` is not an IPv6 address")),
                (_, Ok(relay)) => match self.link_of(Prefix::address(relay.to_bits())) {
                    Some(link) if link == at => {}
                    _ if !relay.is_unicast_link_local() => {
                        node.mark_changed(format!(
                            "added {relay}/128 to the link's prefixes so that this link-address selects the \
                             link"
                        ));
                        prefixes.push(format!("{relay}/128"));
                    }
                    _ => {
                        node.mark_changed(format!(
                            "{relay} is matched against the relay's source address instead of its \
                             link-address"
                        ));
                        select_by("relay", relay.to_string());
                    }
                },
            }
        }
        table.set_with_comments(
            "prefixes",
            prefixes,
            subnets.iter().flat_map(|s| s.scopes[0].comments_of("subnet")).collect(),
        );
        table.set("select", select);
    }
}
