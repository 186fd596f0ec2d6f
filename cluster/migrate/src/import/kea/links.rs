//! Converts Kea's subnets and shared networks to links.

use std::collections::{BTreeMap, BTreeSet};

use super::classes::{is_guarded, mark_guard};
use super::conversion::Conversion;
use super::hosts::SubnetContext;
use super::layout::{self, Space};
use super::lifetimes::Lifetimes;
use super::names;
use super::node::{Node, inherited};
use super::options::Setting;
use super::radius;
use super::registration;
use super::selection::LinkSelection;
use super::shared_pools;
use super::subnet::{Selector, Subnet};
use super::subnet_ids;
use super::tagged::Level;
use crate::import::draft::Table;
use crate::import::report::HasVerdict;

/// Groups subnets into links. A shared network becomes one link. So do subnets with the same selector if the one with
/// the lower ID has a class guard, because Kea then chooses between them by class.
pub(super) fn group(server: &Node) -> Vec<Vec<Subnet<'_>>> {
    let plain = server
        .list("subnet6")
        .iter()
        .map(|subnet| vec![vec![subnet, server]]);
    let shared = server.list("shared-networks").iter().map(|network| {
        let subnets: Vec<_> = network
            .list("subnet6")
            .iter()
            .map(|subnet| vec![subnet, network, server])
            .collect();
        if subnets.is_empty() {
            network.mark_unneeded("contains no subnets");
        }
        subnets
    });

    let ids: BTreeMap<_, _> = subnet_ids::with_ids(server)
        .into_iter()
        .map(|(id, node)| (std::ptr::from_ref(node), id))
        .collect();
    let mut networks = Vec::new();
    for subnets in plain.chain(shared) {
        let mut subnets: Vec<_> = subnets
            .into_iter()
            .filter_map(|scopes| Subnet::read(ids[&std::ptr::from_ref(scopes[0])], scopes))
            .collect();
        subnets.sort_by_key(|subnet| subnet.id);
        networks.push(subnets);
    }
    networks.sort_by_key(|subnets| subnets.first().map(|subnet| subnet.id));

    let mut links: Vec<Vec<Subnet<'_>>> = Vec::new();
    // For each selector, the link whose class guard lets Kea go on to a later subnet with that selector.
    let mut guarded = BTreeMap::new();
    for subnets in networks {
        let mut selectors: Vec<_> = subnets
            .iter()
            .flat_map(|subnet| subnet.selectors.clone())
            .collect();
        // Different Interface-Ids are different links, even behind one relay.
        if subnets.iter().all(Subnet::has_interface_id) {
            selectors.retain(|(selector, _)| matches!(selector, Selector::InterfaceId(_)));
        }

        let earlier = selectors
            .iter()
            .find_map(|(selector, node)| Some((*guarded.get(selector)?, node)));
        let at = earlier.map_or(links.len(), |(at, node)| {
            node.mark_changed(
                "an earlier class-restricted subnet has the same value, so the two subnets are merged into \
                 one link",
            );
            at
        });

        for (selector, _) in selectors {
            guarded.remove(&selector);
            if subnets
                .iter()
                .all(|subnet| is_guarded(subnet.local_scopes()))
            {
                guarded.insert(selector, at);
            }
        }
        links.resize_with(links.len().max(at + 1), Vec::new);
        links[at].extend(subnets);
    }

    merge_by_relays(&mut links);
    shared_pools::merge(&mut links);
    links.retain(|subnets| !subnets.is_empty());
    links
}

/// Merges a link into the one that contains its `relay` address, if Kea chooses between the two by class. A subnet
/// that contains the relay addresses of several links is a transit network and is not merged.
fn merge_by_relays(links: &mut [Vec<Subnet<'_>>]) {
    let mut selection = LinkSelection::new(links);
    // For each link, the other links whose relay addresses it contains.
    let mut relayed: BTreeMap<usize, BTreeSet<usize>> = BTreeMap::new();
    for (at, subnets) in links.iter().enumerate() {
        let containing = subnets
            .iter()
            .flat_map(Subnet::relays)
            .filter_map(|(relay, _)| selection.link_of(relay));
        for other in containing.filter(|other| *other != at) {
            relayed.entry(other).or_default().insert(at);
        }
    }

    for at in 0..links.len() {
        if !links[at]
            .iter()
            .all(|subnet| is_guarded(subnet.local_scopes()) && !subnet.has_interface_id())
        {
            continue;
        }

        let is_one_link =
            |other: usize| other != at && relayed.get(&other).is_some_and(|all| all.len() == 1);
        let containing = links[at]
            .iter()
            .flat_map(Subnet::relays)
            .filter_map(|(relay, node)| Some((selection.link_of(relay)?, node)))
            .find(|(other, _)| is_one_link(*other));
        if let Some((other, node)) = containing {
            node.mark_changed(
                "the relay address is in another subnet and a class selects between the two, so they are \
                 merged into one link",
            );
            let merged = std::mem::take(&mut links[at]);
            selection.add(other, &merged);
            // Kea tries `relay` before prefixes.
            links[other].splice(..0, merged);
        }
    }
}

impl<'k> Conversion<'k> {
    /// Converts all links, with their pools and hosts.
    pub(super) fn links(&mut self, links: &[Vec<Subnet<'k>>]) {
        let selection = LinkSelection::new(links);
        let mut spaces = Vec::from_iter(
            layout::divide(self.server, links, &selection)
                .into_iter()
                .enumerate(),
        );
        spaces.sort_by_cached_key(|(at, _)| selection.is_fallback(*at, &links[*at]));
        for (at, spaces) in spaces {
            self.link(at, &links[at], &spaces, links.len() == 1, &selection);
        }
    }

    /// The first subnet's values of the options that every subnet sets in its innermost `scope_count` scopes. Pools
    /// override them, so they reach only clients without a lease.
    fn options_in_all(&self, subnets: &[Subnet<'k>], scope_count: usize) -> Vec<Setting<'k>> {
        let all = subnets.iter().map(|subnet| {
            self.definitions
                .options(&subnet.scopes, scope_count.min(subnet.local_scopes().len()))
        });
        let common = all.reduce(|mut common, others| {
            common.retain_mut(|option| {
                let other = others.iter().find(|other| other.key == option.key);
                option.is_forced &= other.is_some_and(|other| other.is_forced);
                other.is_some()
            });
            common
        });
        common.unwrap_or_default()
    }

    fn link(
        &mut self,
        at: usize,
        subnets: &[Subnet<'k>],
        spaces: &[Space<'k>],
        is_only_link: bool,
        selection: &LinkSelection<'k>,
    ) {
        let first = &subnets[0];
        let network = subnets
            .iter()
            .filter_map(|subnet| subnet.local_scopes().get(1)?.text("name"))
            .reduce(|first, _| first);
        let name = self
            .link_names
            .allocate(&network.map_or_else(|| first.name(), str::to_owned));

        // Settings common to all subnets go in the link, and the rest in the pools.
        let is_one_network = subnets
            .iter()
            .all(|subnet| std::ptr::eq(subnet.scopes[1], first.scopes[1]));
        let pool_scope_count = if subnets.len() == 1 {
            0
        } else if is_one_network {
            1
        } else {
            2
        };
        let common = first
            .local_scopes()
            .get(pool_scope_count..)
            .unwrap_or_default();

        let mut table = self
            .origins
            .table("[[link]]", first.scopes[first.scopes.len() - 2]);
        table.comments = subnets
            .iter()
            .flat_map(|subnet| subnet.local_scopes().iter().rev())
            .flat_map(|scope| scope.comments.take())
            .collect();
        table.set("name", name.as_str());
        selection.write(
            at,
            subnets,
            spaces
                .iter()
                .flat_map(|space| space.on_link.clone())
                .collect(),
            &mut table,
        );
        self.write_features(&name, subnets, &mut table);
        self.write_guard(common, &mut table);
        self.write_link_options(&name, subnets, common, pool_scope_count, &mut table);

        let table_index = self.tables.len();
        self.tables.push(table);
        self.tables.extend(names::link_table(subnets));
        if subnets.len() > 1 {
            report_combined(
                &name,
                subnets,
                is_one_network && first.local_scopes().len() > 1,
            );
        }

        // Fixed leases use these lifetimes if the link has no pool of their kind.
        let times = Lifetimes::from_scopes(&first.scopes);
        if times != self.lifetimes {
            let mut table = Table::new("[link.lifetimes]");
            times.write(["preferred", "valid"], first.scopes[0], &mut table);
            self.tables.push(table);
        }

        let lifetimes_differ = subnets
            .iter()
            .any(|subnet| Lifetimes::from_scopes(&subnet.scopes) != times);
        let is_only_subnet = is_only_link && subnets.len() == 1;
        for (subnet, space) in subnets.iter().zip(spaces) {
            let inherited_len = pool_scope_count.min(subnet.local_scopes().len());
            let host_class = self
                .classes
                .for_fixed_leases(&subnet.name(), &subnet.scopes[..inherited_len]);
            let context = SubnetContext {
                host_class: host_class.as_deref(),
                link: &name,
                subnet,
                inherited_len,
                lifetimes_differ,
                is_only_subnet,
            };
            self.pools(context, &space.pools);
            self.hosts(context);
        }

        let rest = subnets
            .iter()
            .flat_map(|subnet| subnet.local_scopes().last())
            .flat_map(|scope| scope.take_comments());
        self.tables[table_index].comments.extend(rest);
    }

    /// Writes the settings that Kea has for a subnet or for the whole server, but Leasehold for a link.
    fn write_features(&self, link: &str, subnets: &[Subnet<'k>], table: &mut Table) {
        if subnets[0].shares_prefix_pool {
            table.set("prefix_per_relay", true);
        }
        write_rapid_commit(link, subnets, table);

        if let Some(setting) = self.identifiers.identify_by {
            table.set("identify_by", setting);
        }
        if radius::has_lookup(self.server) {
            table.set("lookup", radius::NAME);
        }
        if registration::is_enabled(&self.definitions, self.server, subnets) {
            table.set("register_addresses", true);
        }
    }

    /// Restricts a link to the classes that its `common` scopes require.
    fn write_guard(&mut self, common: &[&'k Node], table: &mut Table) {
        let classes = self.classes.guard(common);
        if !classes.is_empty() {
            for scope in common {
                mark_guard(
                    scope,
                    "other clients get no response, whereas Kea tries other subnets or sends global options",
                );
            }
        }
        table.set("classes", classes);
    }

    /// Writes the options of the `common` scopes, and those that every subnet sets in the scopes of its pools.
    fn write_link_options(
        &mut self,
        link: &str,
        subnets: &[Subnet<'k>],
        common: &[&'k Node],
        pool_scope_count: usize,
        table: &mut Table,
    ) {
        let scopes = [common, &[self.server]].concat();
        let mut options = self.definitions.options(&scopes, common.len());
        let defaults = self.options_in_all(subnets, pool_scope_count);
        options.retain(|option| defaults.iter().all(|default| default.key != option.key));
        options.extend(defaults);

        // Classes that override these options must be able to test for the link.
        let test = format!("link('{link}')");
        let tagged = self.definitions.tagged_options(&scopes, common.len());
        self.classes.record_tagged(Level::Link, Some(&test), tagged);
        self.classes.record_scope(&test, common, &options);
        self.definitions.write(options, common, table);
    }
}

/// Enables Rapid Commit on a link if all of its subnets enable it.
fn write_rapid_commit(link: &str, subnets: &[Subnet<'_>], table: &mut Table) {
    let flags: Vec<_> = subnets
        .iter()
        .map(|subnet| inherited(&subnet.scopes, "rapid-commit", Node::flag))
        .collect();
    if flags
        .iter()
        .all(|flag| flag.is_some_and(|(is_on, _)| is_on))
    {
        table.set("rapid_commit", true);
        return;
    }

    for (_, scope) in flags.iter().flatten().filter(|(is_on, _)| *is_on) {
        scope.mark_key_changed(
            "rapid-commit",
            format!("disabled on link {link} because not all of its subnets enable it"),
        );
    }
}

/// Reports how a link differs from the subnets that it combines.
fn report_combined(link: &str, subnets: &[Subnet<'_>], is_shared_network: bool) {
    if is_shared_network {
        subnets[0].scopes[1].mark_changed(
            "pools are tried in subnet ID order, whereas Kea starts with the subnet that it selected or last \
             used; a client can get options, timers and a reservation from different subnets, whereas Kea uses \
             a single subnet, not always that of the lease",
        );
    }
    for subnet in subnets {
        if subnet.shares_prefix_pool {
            subnet.scopes[0].mark_changed(format!(
                "merged into link {link} with the other subnets that have its prefix pool; the link-address still \
                 selects the addresses, but all prefix pools and their options serve every relay"
            ));
        } else if !is_shared_network {
            subnet.scopes[0].mark_changed(format!(
                "clients can use the pools and reservations of every subnet on link {link} that admits them, \
                 whereas Kea selects one subnet"
            ));
        }
        mark_guard(
            subnet.scopes[0],
            "other clients are served from the rest of the link, even if Kea selects no subnet for them",
        );
    }
}
