//! Converts what Kea chooses a subnet by: its prefix, a relay, an interface.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;

use leasehold_proto::options::octets_text;
use leasehold_proto::words::Prefix;

use super::links::{Selector, Subnet};
use super::pools::delegated_in;
use crate::import::draft::Table;
use crate::import::report::Judged;
use crate::import::values;

/// What chooses which link.
pub(super) struct Chosen<'k> {
    prefixes: BTreeMap<Prefix, usize>,
    selectors: BTreeMap<Selector<'k>, usize>,
    /// The addresses of relays that lie in another link than the one that they choose.
    pub(super) foreign: BTreeSet<Prefix>,
}

impl<'k> Chosen<'k> {
    pub(super) fn of(links: &[Vec<Subnet<'_>>]) -> Self {
        let mut chosen =
            Self { prefixes: BTreeMap::new(), selectors: BTreeMap::new(), foreign: BTreeSet::new() };
        links.iter().enumerate().for_each(|(at, subnets)| chosen.add(at, subnets));
        for (at, subnets) in links.iter().enumerate() {
            for (relay, _) in subnets.iter().flat_map(Subnet::relays) {
                chosen.foreign.extend(chosen.link_of(relay).is_some_and(|link| link != at).then_some(relay));
            }
        }
        chosen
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
            subnets.iter().flat_map(|subnet| subnet.on_link(&delegated, &self.foreign)).collect();
        let mut select = Vec::new();
        for (selector @ (key, value), node) in subnets.iter().flat_map(Subnet::selectors) {
            let (earlier, relay) = (self.selectors.get(&selector).copied(), value.parse::<Ipv6Addr>());
            self.selectors.entry(selector).or_insert(at);
            let mut by = |key: &str, value: String| {
                select.push(toml::Table::from_iter([(key.to_owned(), value.into())]))
            };
            match (key, relay) {
                _ if earlier.is_some_and(|earlier| earlier != at) => {
                    node.change(format!("{value} selects an earlier link, as it does in Kea"));
                }
                ("interface", _) => node
                    .change(format!("set link = \"{name}\" for this interface in each frontend's node file")),
                _ if earlier.is_some() => {}
                ("interface-id", _) => by("interface_id", octets_text(value.as_bytes())),
                (_, Err(_)) => node.leave_out(format!("`{value}` is not an IPv6 address")),
                (_, Ok(relay)) => match self.link_of(Prefix::address(relay.to_bits())) {
                    Some(link) if link == at => {}
                    _ if !relay.is_unicast_link_local() => {
                        node.change(format!(
                            "added {relay}/128 to the link's prefixes so that this link-address selects the \
                             link"
                        ));
                        prefixes.push(format!("{relay}/128"));
                    }
                    _ => {
                        node.change(format!(
                            "{relay} is matched against the relay's source address instead of its \
                             link-address"
                        ));
                        by("relay", relay.to_string());
                    }
                },
            }
        }
        table.set_with(
            "prefixes",
            prefixes,
            subnets.iter().flat_map(|s| s.scopes[0].comments_of("subnet")).collect(),
        );
        table.set("select", select);
    }
}
