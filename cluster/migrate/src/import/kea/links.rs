//! Converts Kea's subnets and shared networks to links.

use std::collections::{BTreeMap, BTreeSet};

use super::classes::is_guarded;
use super::conversion::Conversion;
use super::hosts::SubnetContext;
use super::lifetimes::Lifetimes;
use super::names;
use super::node::{Node, inherited};
use super::selection::LinkSelection;
use super::subnet::Subnet;
use crate::import::draft::Table;
use crate::import::report::HasVerdict;

/// Groups subnets into links. A shared network becomes one link. So do subnets with the same selector if the earlier
/// one has a class guard, because Kea then chooses between them by class.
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
            node.mark_changed(
                "an earlier class-restricted subnet has the same value, so the two subnets are merged into \
                 one link",
            );
            at
        });
        for (selector, _) in selectors {
            guarded.remove(&selector);
            guarded.extend(
                subnets.iter().all(|subnet| is_guarded(subnet.local_scopes())).then_some((selector, at)),
            );
        }
        links.resize_with(links.len().max(at + 1), Vec::new);
        links[at].extend(subnets);
    }
    merge_by_relays(&mut links);
    links.retain(|subnets| !subnets.is_empty());
    links
}

/// Merges a link into the one that contains its `relay` address, if Kea chooses between the two by class. A subnet
/// that contains the relay addresses of several links is a transit network and is not merged.
fn merge_by_relays(links: &mut [Vec<Subnet<'_>>]) {
    let mut selection = LinkSelection::new(links);
    let mut relayed: BTreeMap<usize, BTreeSet<usize>> = BTreeMap::new();
    for (at, subnets) in links.iter().enumerate() {
        let containing =
            subnets.iter().flat_map(Subnet::relays).filter_map(|(relay, _)| selection.link_of(relay));
        for other in containing.filter(|other| *other != at) {
            relayed.entry(other).or_default().insert(at);
        }
    }
    for at in 0..links.len() {
        let has_guard = |link: usize| links[link].iter().any(|subnet| is_guarded(subnet.local_scopes()));
        let is_one_link = |other: usize| {
            other != at
                && relayed.get(&other).is_some_and(|all| all.len() == 1)
                && (has_guard(at) || has_guard(other))
        };
        let mut others = links[at]
            .iter()
            .flat_map(Subnet::relays)
            .filter_map(|(relay, node)| Some((selection.link_of(relay)?, node)));
        if let Some((other, node)) = others.find(|(other, _)| is_one_link(*other)) {
            node.mark_changed(
                "the relay address is in another subnet and a class selects between the two, so they are \
                 merged into one link",
            );
            let merged = std::mem::take(&mut links[at]);
            selection.add(other, &merged);
            links[other].extend(merged);
        }
    }
}

impl<'k> Conversion<'k> {
    /// Converts all links, with their pools and hosts.
    pub(super) fn links(&mut self, links: &[Vec<Subnet<'k>>]) {
        let mut selection = LinkSelection::new(links);
        for (at, subnets) in links.iter().enumerate() {
            self.link(at, subnets, links.len() == 1, &mut selection);
        }
    }

    fn link(
        &mut self,
        at: usize,
        subnets: &[Subnet<'k>],
        is_only_link: bool,
        selection: &mut LinkSelection<'k>,
    ) {
        let first = &subnets[0];
        let network = subnets
            .iter()
            .filter_map(|subnet| subnet.local_scopes().get(1)?.text("name"))
            .reduce(|first, _| first);
        let name = self.link_names.allocate(&network.map_or_else(|| first.name(), str::to_owned));
        // Settings common to all subnets go in the link, and the rest in the pools.
        let is_one_network = subnets.iter().all(|subnet| std::ptr::eq(subnet.scopes[1], first.scopes[1]));
        let pool_scope_count = if subnets.len() == 1 {
            0
        } else if is_one_network {
            1
        } else {
            2
        };
        let common = first.local_scopes().get(pool_scope_count..).unwrap_or_default();
        let mut table = self.origins.table("[[link]]", first.scopes[first.scopes.len() - 2]);
        table.comments = subnets
            .iter()
            .flat_map(|subnet| subnet.local_scopes().iter().rev())
            .flat_map(|scope| scope.comments.take())
            .collect();
        table.set("name", name.as_str());
        selection.write(at, &name, subnets, &mut table);
        let flags =
            |key| subnets.iter().map(|subnet| inherited(&subnet.scopes, key, Node::flag)).collect::<Vec<_>>();
        let rapid = flags("rapid-commit");
        if rapid.iter().all(|flag| flag.is_some_and(|(is_on, _)| is_on)) {
            table.set("rapid_commit", true);
        } else {
            let on = rapid.iter().flatten().filter(|(is_on, _)| *is_on);
            on.for_each(|(_, scope)| {
                scope.mark_key_changed(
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
        self.classes.record_scope(&format!("link('{name}')"), common, &options);
        self.definitions.write(options, common, &mut table);
        let table_index = self.tables.len();
        self.tables.push(table);
        self.tables.extend(names::link_table(subnets));
        if subnets.len() > 1 && subnets.iter().any(|subnet| is_guarded(&subnet.local_scopes()[..1])) {
            first.scopes[0].mark_changed(
                "a client rejected by one subnet on this link is served from the others, which Kea does \
                 only if `relay` or `interface` selects them",
            );
        }
        // Fixed leases use these lifetimes if the link has no pool of their kind.
        let times = Lifetimes::from_scopes(&first.scopes);
        if times != self.lifetimes {
            let mut table = Table::new("[link.lifetimes]");
            times.write(["preferred", "valid"], first.scopes[0], &mut table);
            self.tables.push(table);
        }
        let lifetimes_differ = subnets.iter().any(|subnet| Lifetimes::from_scopes(&subnet.scopes) != times);
        let is_only_subnet = is_only_link && subnets.len() == 1;
        let pools = self.pools.len();
        for subnet in subnets {
            let inherited_len = pool_scope_count.min(subnet.local_scopes().len());
            let context =
                SubnetContext { link: &name, subnet, inherited_len, lifetimes_differ, is_only_subnet };
            self.pools(context);
            self.hosts(context);
        }
        if self.pools.len() == pools {
            self.placeholder_pool(&name, first, at);
        }
        let rest = subnets
            .iter()
            .flat_map(|subnet| subnet.local_scopes().last())
            .flat_map(|scope| scope.take_comments());
        self.tables[table_index].comments.extend(rest);
    }
}
