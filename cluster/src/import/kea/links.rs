//! Makes links of Kea's subnets and shared networks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;

use leasehold_proto::words::Prefix;

use super::Conversion;
use super::chosen::Chosen;
use super::classes::is_guarded;
use super::hosts::Home;
use super::lifetimes::Lifetimes;
use super::names;
use super::node::{Node, inherited};
use crate::import::draft::Table;
use crate::import::report::Judged;
use crate::import::values;

pub(super) struct Subnet<'k> {
    /// The subnet, its shared network if it has one, and the server.
    pub(super) scopes: Vec<&'k Node>,
    pub(super) prefix: Prefix,
}

/// What Kea chooses a subnet by, beside its prefix: a key and its value.
pub(super) type Selector<'k> = (&'static str, &'k str);

impl<'k> Subnet<'k> {
    fn read(scopes: Vec<&'k Node>) -> Option<Self> {
        scopes[0].number("id");
        let prefix = scopes[0].text("subnet").and_then(values::prefix);
        Some(Self {
            prefix: prefix.or_else(|| scopes[0].refuse("missing or invalid IPv6 prefix in `subnet`"))?,
            scopes,
        })
    }

    /// Its scopes without the server.
    pub(super) fn own(&self) -> &[&'k Node] {
        &self.scopes[..self.scopes.len() - 1]
    }

    /// Each selector, and the parameter that has it.
    pub(super) fn selectors(&self) -> Vec<(Selector<'k>, &'k Node)> {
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

    /// The address of each `relay`, and that parameter.
    pub(super) fn relays(&self) -> impl Iterator<Item = (Prefix, &'k Node)> + use<'k> {
        let relays = self.selectors().into_iter().filter(|((key, _), _)| *key == "relay");
        relays.filter_map(|((_, value), node)| {
            Some((Prefix::address(value.parse::<Ipv6Addr>().ok()?.to_bits()), node))
        })
    }

    /// Its prefix without what is delegated, which Kea allows inside it. Here that would be on the link and behind a router.
    /// Nor has it the link-addresses that choose other links.
    pub(super) fn on_link(
        &self,
        delegated: &BTreeSet<Prefix>,
        relays_of_others: &BTreeSet<Prefix>,
    ) -> Vec<String> {
        if values::is_link_local(self.prefix) {
            self.scopes[0].change_key("subnet", values::LINK_LOCAL);
            return Vec::new();
        }
        let parts = values::without(self.prefix, delegated);
        if parts != [self.prefix] {
            self.scopes[0].change_key("subnet", values::DELEGATED);
        }
        parts
            .into_iter()
            .flat_map(|part| values::without(part, relays_of_others))
            .map(|part| format!("{}/{}", part.ip(), part.len_bits()))
            .collect()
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
            .or_else(|| network.refuse("contains no subnets"))
            .unwrap_or_default()
    });
    let mut links: Vec<Vec<Subnet<'_>>> = Vec::new();
    let mut guarded = BTreeMap::new();
    for subnets in plain.chain(shared) {
        let subnets: Vec<_> = subnets.into_iter().filter_map(Subnet::read).collect();
        let selectors: Vec<_> = subnets.iter().flat_map(Subnet::selectors).collect();
        let earlier = selectors.iter().find_map(|(selector, node)| Some((*guarded.get(selector)?, node)));
        let at = earlier.map_or(links.len(), |(at, node)| {
            node.change(
                "an earlier class-restricted subnet has the same value, so the two subnets are merged into \
                 one link",
            );
            at
        });
        for (selector, _) in selectors {
            guarded.remove(&selector);
            guarded.extend(subnets.iter().all(|subnet| is_guarded(subnet.own())).then_some((selector, at)));
        }
        links.resize_with(links.len().max(at + 1), Vec::new);
        links[at].extend(subnets);
    }
    join_by_relays(&mut links);
    links.retain(|subnets| !subnets.is_empty());
    links
}

/// Joins a link to the one in which the address of its `relay` lies, if Kea chooses between the two by class. Where the
/// relays of several links have addresses in one subnet, that is the way to them and no link of their clients.
fn join_by_relays(links: &mut [Vec<Subnet<'_>>]) {
    let mut chosen = Chosen::of(links);
    let mut relayed: BTreeMap<usize, BTreeSet<usize>> = BTreeMap::new();
    for (at, subnets) in links.iter().enumerate() {
        let around = subnets.iter().flat_map(Subnet::relays).filter_map(|(relay, _)| chosen.link_of(relay));
        for other in around.filter(|other| *other != at) {
            relayed.entry(other).or_default().insert(at);
        }
    }
    for at in 0..links.len() {
        let has_guard = |link: usize| links[link].iter().any(|subnet| is_guarded(subnet.own()));
        let is_one_link = |other: usize| {
            other != at
                && relayed.get(&other).is_some_and(|all| all.len() == 1)
                && (has_guard(at) || has_guard(other))
        };
        let mut others = links[at]
            .iter()
            .flat_map(Subnet::relays)
            .filter_map(|(relay, node)| Some((chosen.link_of(relay)?, node)));
        if let Some((other, node)) = others.find(|(other, _)| is_one_link(*other)) {
            node.change(
                "the relay address is in another subnet and a class selects between the two, so they are \
                 merged into one link",
            );
            let joining = std::mem::take(&mut links[at]);
            chosen.add(other, &joining);
            links[other].extend(joining);
        }
    }
}

impl<'k> Conversion<'k> {
    /// Converts all links, with their pools and hosts.
    pub(super) fn links(&mut self, links: &[Vec<Subnet<'k>>]) {
        let mut chosen = Chosen::of(links);
        for (at, subnets) in links.iter().enumerate() {
            self.link(at, subnets, links.len() == 1, &mut chosen);
        }
    }

    fn link(&mut self, at: usize, subnets: &[Subnet<'k>], is_only_link: bool, chosen: &mut Chosen<'k>) {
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
                    format!("disabled on link {name} because not all of its subnets enable it"),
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
            first.scopes[0].change(
                "a client rejected by one subnet on this link is served from the others, which Kea does \
                 only if `relay` or `interface` selects them",
            );
        }
        // Fixed leases have these where the link has no pool of their kind.
        let times = Lifetimes::of(&first.scopes);
        if times != self.lifetimes {
            let mut table = Table::new("[link.lifetimes]");
            times.write(["preferred", "valid"], first.scopes[0], &mut table);
            self.tables.push(table);
        }
        let has_own_times = subnets.iter().any(|subnet| Lifetimes::of(&subnet.scopes) != times);
        let is_only_subnet = is_only_link && subnets.len() == 1;
        let pools = self.pools.len();
        for subnet in subnets {
            let inherited_len = of_pools.min(subnet.own().len());
            let home = Home { link: &name, subnet, inherited_len, has_own_times, is_only_subnet };
            self.pools(home);
            self.hosts(home);
        }
        if self.pools.len() == pools {
            self.idle_pool(&name, first, at);
        }
        let rest =
            subnets.iter().flat_map(|subnet| subnet.own().last()).flat_map(|scope| scope.take_comments());
        self.tables[place].comments.extend(rest);
    }
}
