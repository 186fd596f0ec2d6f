//! Converts Kea's subnet selectors.
//!
//! Kea tries the Interface-Id, then `relay`, then the prefix, each in the order of subnet IDs. Leasehold tries link
//! prefixes, then `select` rules in file order.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_model::options::format_bytes;
use leasehold_proto::types::Prefix;

use super::subnet::{Selector, Subnet, enclosing};
use crate::import::draft::Table;
use crate::import::report::HasVerdict;
use crate::import::values;

/// Maps prefixes and selectors to link indexes.
#[derive(Default)]
pub(super) struct LinkSelection<'k> {
    prefixes: BTreeMap<Prefix, usize>,
    selectors: BTreeMap<Selector<'k>, usize>,
    /// Link-addresses of relays that serve several links by Interface-Id. They must not be in any link's prefixes.
    shared_relays: BTreeSet<Prefix>,
}

impl<'k> LinkSelection<'k> {
    pub(super) fn new(links: &[Vec<Subnet<'k>>]) -> Self {
        let mut selection = Self::default();
        let mut all = Vec::new();
        for (at, subnets) in links.iter().enumerate() {
            selection.add(at, subnets);
            all.extend(subnets.iter().map(|subnet| (at, subnet)));
        }

        // As in Kea, a selector belongs to the subnet with the lowest ID.
        all.sort_by_key(|(_, subnet)| subnet.id);
        for (at, subnet) in all {
            for (selector, _) in &subnet.selectors {
                if *selection.selectors.entry(*selector).or_insert(at) != at
                    && let Selector::Relay(relay) = selector
                    && subnet.has_interface_id()
                {
                    selection.shared_relays.insert(*relay);
                }
            }
        }
        selection
    }

    pub(super) fn add(&mut self, link: usize, subnets: &[Subnet<'_>]) {
        let usable = subnets
            .iter()
            .filter(|subnet| !values::is_link_local(subnet.prefix));
        self.prefixes
            .extend(usable.map(|subnet| (subnet.prefix, link)));
    }

    pub(super) fn link_of(&self, address: Prefix) -> Option<usize> {
        enclosing(address).find_map(|prefix| self.prefixes.get(&prefix).copied())
    }

    /// Relay addresses that must not select the link whose subnet contains them.
    pub(super) fn foreign_relays(&self) -> BTreeSet<Prefix> {
        let foreign = self
            .selectors
            .iter()
            .filter_map(|(selector, at)| match *selector {
                Selector::Relay(relay) if self.link_of(relay) != Some(*at) => Some(relay),
                _ => None,
            });
        foreign.chain(self.shared_relays.iter().copied()).collect()
    }

    /// Whether a link has a rule on a relay's source address, which must follow all rules on Interface-Ids.
    pub(super) fn is_fallback(&self, at: usize, subnets: &[Subnet<'_>]) -> bool {
        let mut relays = subnets.iter().flat_map(Subnet::relays);
        relays.any(|(relay, _)| {
            self.matches_source(relay) && self.selectors[&Selector::Relay(relay)] == at
        })
    }

    fn matches_source(&self, relay: Prefix) -> bool {
        values::is_link_local(relay) || self.shared_relays.contains(&relay)
    }

    pub(super) fn write(
        &self,
        at: usize,
        subnets: &[Subnet<'k>],
        mut prefixes: Vec<Prefix>,
        table: &mut Table,
    ) {
        let mut rules = BTreeSet::new();
        for (selector, node) in subnets.iter().flat_map(|subnet| &subnet.selectors) {
            let description = match *selector {
                _ if self.selectors[selector] != at => {
                    "this value alone selects another subnet, which has a lower ID".to_owned()
                }
                Selector::Interface(_) => {
                    format!(
                        "set link = \"{}\" for this interface in each frontend's node file",
                        table.name()
                    )
                }
                Selector::InterfaceId(id) => {
                    rules.insert(("interface_id", format_bytes(id)));
                    "selects the link only if the relay's link-address is not in another link's prefixes, whereas \
                     Kea tries the Interface-Id first".to_owned()
                }
                Selector::Relay(relay) if self.matches_source(relay) => {
                    rules.insert(("relay", relay.ip().to_string()));
                    format!(
                        "if no Interface-Id selects a link, {} is matched against the relay's source address \
                         instead of its link-address",
                        relay.ip()
                    )
                }
                Selector::Relay(relay) if prefixes.iter().any(|prefix| prefix.contains(relay)) => {
                    continue;
                }
                Selector::Relay(relay) => {
                    prefixes.push(relay);
                    format!(
                        "added {}/128 to the link's prefixes so that this link-address selects the link",
                        relay.ip()
                    )
                }
            };
            node.mark_changed(description);
        }

        table.set_with_comments(
            "prefixes",
            Vec::from_iter(
                prefixes
                    .iter()
                    .map(|prefix| format!("{}/{}", prefix.ip(), prefix.len_bits())),
            ),
            subnets
                .iter()
                .flat_map(|s| s.scopes[0].comments_of("subnet"))
                .collect(),
        );

        let rules = rules
            .into_iter()
            .map(|(key, value)| toml::Table::from_iter([(key.to_owned(), value.into())]));
        table.set("select", Vec::from_iter(rules));
    }
}
