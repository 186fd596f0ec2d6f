//! Makes links of Kea's subnets and shared networks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;

use leasehold_proto::options::octets_text;
use leasehold_proto::words::Prefix;

use super::Conversion;
use super::classes::is_guarded;
use super::names;
use super::node::{Node, inherited};
use super::pools::delegated_in;
use crate::import::draft::Table;
use crate::import::values;

pub(super) struct Subnet<'k> {
    /// The subnet, its shared network if it has one, and the server.
    pub(super) scopes: Vec<&'k Node>,
    pub(super) prefix: Prefix,
}

/// What Kea chooses a subnet by, beside its prefix: a key and its value.
type Selector<'k> = (&'static str, &'k str);

impl<'k> Subnet<'k> {
    fn read(scopes: Vec<&'k Node>) -> Option<Self> {
        let prefix = scopes[0].text("subnet").and_then(values::prefix);
        Some(Self {
            prefix: prefix.or_else(|| scopes[0].refuse("it has no IPv6 prefix in `subnet`"))?,
            scopes,
        })
    }

    /// Its scopes without the server.
    pub(super) fn own(&self) -> &[&'k Node] {
        &self.scopes[..self.scopes.len() - 1]
    }

    /// Each selector, and the parameter that has it.
    fn selectors(&self) -> Vec<(Selector<'k>, &'k Node)> {
        let mut selectors = Vec::new();
        for scope in self.own() {
            for key in ["interface", "interface-id"] {
                selectors
                    .extend(scope.text(key).zip(scope.get(key)).map(|(value, node)| ((key, value), node)));
            }
            if let Some(relay) = scope.get("relay") {
                selectors.extend(
                    relay.texts(&["ip-address", "ip-addresses"]).into_iter().map(|ip| (("relay", ip), relay)),
                );
            }
        }
        selectors
    }

    /// Its prefix without what is delegated, which Kea allows inside it. Here that would be on the link and behind a router.
    fn on_link(&self, delegated: &BTreeSet<Prefix>) -> Vec<String> {
        let parts = values::without(self.prefix, delegated);
        if parts != [self.prefix] {
            self.scopes[0].change_key("subnet", values::DELEGATED);
        }
        parts.iter().map(Prefix::to_string).collect()
    }

    pub(super) fn name(&self) -> String {
        let id = self.scopes[0].number("id").filter(|id| *id > 0);
        id.map_or_else(|| self.prefix.to_string().replace("::", ""), |id| format!("subnet-{id}"))
    }
}

/// The subnets of each link. Those of a shared network are one link. So are subnets with the same selector among which
/// Kea chooses by class: the earlier one has a guard.
pub(super) fn group(server: &Node) -> Vec<Vec<Subnet<'_>>> {
    let plain = server.list("subnet6").iter().map(|subnet| vec![vec![subnet, server]]);
    let shared = server.list("shared-networks").iter().map(|network| {
        let subnets = network.list("subnet6").iter().map(|subnet| vec![subnet, network, server]);
        Some(subnets.collect::<Vec<_>>())
            .filter(|all| !all.is_empty())
            .or_else(|| network.refuse("it has no subnets"))
            .unwrap_or_default()
    });
    let mut links: Vec<Vec<Subnet<'_>>> = Vec::new();
    let mut guarded = BTreeMap::new();
    for subnets in plain.chain(shared) {
        let subnets: Vec<_> = subnets.into_iter().filter_map(Subnet::read).collect();
        let selectors: Vec<_> = subnets.iter().flat_map(Subnet::selectors).collect();
        let earlier = selectors.iter().find_map(|(selector, node)| Some((*guarded.get(selector)?, node)));
        let at = earlier.map_or(links.len(), |(at, node)| {
            node.change("an earlier subnet for some classes has it too, so both are taken to be on one link");
            at
        });
        for (selector, _) in selectors {
            guarded.remove(&selector);
            guarded.extend(subnets.iter().all(|subnet| is_guarded(subnet.own())).then_some((selector, at)));
        }
        links.resize_with(links.len().max(at + 1), Vec::new);
        links[at].extend(subnets);
    }
    links.retain(|subnets| !subnets.is_empty());
    links
}

impl<'k> Conversion<'k> {
    /// Converts all links, with their pools and hosts.
    pub(super) fn links(&mut self, links: &[Vec<Subnet<'k>>]) {
        let prefixes =
            links.iter().enumerate().flat_map(|(at, subnets)| subnets.iter().map(move |s| (s.prefix, at)));
        let mut chosen = Chosen { prefixes: prefixes.collect(), selectors: BTreeMap::new() };
        for (at, subnets) in links.iter().enumerate() {
            self.link(at, subnets, &mut chosen);
        }
    }

    fn link(&mut self, at: usize, subnets: &[Subnet<'k>], chosen: &mut Chosen<'k>) {
        let first = &subnets[0];
        let network =
            subnets.iter().filter_map(|subnet| subnet.own().get(1)?.text("name")).reduce(|first, _| first);
        let name = self.link_names.give(&network.map_or_else(|| first.name(), str::to_owned));
        // What holds for all subnets stands in the link, and the rest in the pools.
        let is_one_network = subnets.iter().all(|subnet| std::ptr::eq(subnet.scopes[1], first.scopes[1]));
        let of_pools = if subnets.len() == 1 {
            0
        } else if is_one_network {
            1
        } else {
            2
        };
        let common = first.own().get(of_pools..).unwrap_or_default();
        let mut table = Table::new("[[link]]");
        table.comments = subnets
            .iter()
            .flat_map(|subnet| subnet.own().iter().rev())
            .flat_map(|scope| scope.comments.take())
            .collect();
        table.set("name", name.as_str());
        chosen.write(at, &name, subnets, &mut table);
        let says =
            |key| subnets.iter().map(|subnet| inherited(&subnet.scopes, key, Node::flag)).collect::<Vec<_>>();
        let rapid = says("rapid-commit");
        if rapid.iter().all(|said| said.is_some_and(|(is_on, _)| is_on)) {
            table.set("rapid_commit", true);
        } else {
            let on = rapid.iter().flatten().filter(|(is_on, _)| *is_on);
            on.for_each(|(_, scope)| {
                scope.change_key(
                    "rapid-commit",
                    format!("it is off on link {name}, since not all its subnets have it"),
                )
            });
        }
        if self.server.flag("allow-address-registration") == Some(true) {
            table.set("register_addresses", true);
        }
        table.set("classes", self.classes.guard(common));
        let options = self.definitions.options(&[common, &[self.server]].concat(), common.len());
        self.classes.note_place(&format!("link('{name}')"), common, &options);
        self.definitions.write(options, common, &mut table);
        let place = self.tables.len();
        self.tables.push(table);
        self.tables.extend(names::of_link(subnets));
        if subnets.len() > 1 && subnets.iter().any(|subnet| is_guarded(&subnet.own()[..1])) {
            first.scopes[0].change("a client that one subnet of its link does not admit is served from the others, which Kea does only if `relay` or `interface` chooses them");
        }
        let pools = self.pools.len();
        for subnet in subnets {
            let inherited_len = of_pools.min(subnet.own().len());
            self.pools(&name, subnet, inherited_len);
            self.hosts(Some(&name), &subnet.scopes, inherited_len);
        }
        if self.pools.len() == pools {
            self.idle_pool(&name, first);
        }
        let rest =
            subnets.iter().flat_map(|subnet| subnet.own().last()).flat_map(|scope| scope.take_comments());
        self.tables[place].comments.extend(rest);
    }
}

/// What chooses which link.
struct Chosen<'k> {
    prefixes: BTreeMap<Prefix, usize>,
    selectors: BTreeMap<Selector<'k>, usize>,
}

impl<'k> Chosen<'k> {
    fn link_of(&self, address: Prefix) -> Option<usize> {
        (1..=128).find_map(|bits| self.prefixes.get(&Prefix::containing(address.bits(), bits).ok()?).copied())
    }

    fn write(&mut self, at: usize, name: &str, subnets: &[Subnet<'k>], table: &mut Table) {
        let delegated: BTreeSet<Prefix> =
            subnets.iter().flat_map(|subnet| delegated_in(subnet.scopes[0])).collect();
        let mut prefixes: Vec<String> =
            subnets.iter().flat_map(|subnet| subnet.on_link(&delegated)).collect();
        let mut select = Vec::new();
        for (selector @ (key, value), node) in subnets.iter().flat_map(Subnet::selectors) {
            let (earlier, relay) = (self.selectors.get(&selector).copied(), value.parse::<Ipv6Addr>());
            self.selectors.entry(selector).or_insert(at);
            let mut by = |key: &str, value: String| {
                select.push(toml::Table::from_iter([(key.to_owned(), value.into())]))
            };
            match (key, relay) {
                _ if earlier.is_some_and(|earlier| earlier != at) => {
                    node.change(format!("{value} chooses an earlier link, as in Kea"));
                }
                ("interface", _) => {
                    node.change(format!("write link = \"{name}\" for this interface in each frontend's file"))
                }
                _ if earlier.is_some() => {}
                ("interface-id", _) => by("interface_id", octets_text(value.as_bytes())),
                (_, Err(_)) => node.leave_out(format!("`{value}` is no IPv6 address")),
                (_, Ok(relay)) => match self.link_of(Prefix::address(relay.to_bits())) {
                    Some(link) if link == at => {}
                    None if !relay.is_unicast_link_local() => {
                        node.change(format!(
                            "{relay}/128 is a prefix of the link, so that this link-address chooses it"
                        ));
                        prefixes.push(format!("{relay}/128"));
                    }
                    _ => {
                        node.change(format!("{relay} is compared with the address from which a relay sends, not with its link-address"));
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
