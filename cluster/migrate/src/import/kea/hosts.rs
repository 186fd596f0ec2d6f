//! Converts Kea's host reservations.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;

use leasehold_proto::types::Prefix;

use super::classes::is_guarded;
use super::conversion::Conversion;
use super::effects::{self, Parts};
use super::identifiers::{Identifier, Identifiers};
use super::lifetimes::Lifetimes;
use super::names;
use super::node::{Node, Scopes, inherited};
use super::subnet::{Delegations, Subnet};
use crate::import::draft::Table;
use crate::import::report::HasVerdict;

const TIED_BY_ADDRESS: &str = "the reservation applies only on the link that contains its address";

/// Which reservations Kea uses in a subnet.
struct ReservationModes {
    in_subnet: bool,
    global: bool,
}

fn reservation_modes(scopes: &Scopes<'_>) -> ReservationModes {
    let mode = inherited(scopes, "reservation-mode", Node::text);
    let in_pools = "reserved addresses inside pools are assigned too, whereas Kea ignores them";
    if let Some(("out-of-pool", scope)) = mode {
        scope.mark_key_changed("reservation-mode", in_pools);
    }
    if let Some((true, scope)) = inherited(scopes, "reservations-out-of-pool", Node::flag) {
        scope.mark_key_changed("reservations-out-of-pool", in_pools);
    }

    let mode = mode.map_or("all", |(mode, _)| mode);
    let flag =
        |key, default| inherited(scopes, key, Node::flag).map_or(default, |(is_on, _)| is_on);
    ReservationModes {
        in_subnet: flag(
            "reservations-in-subnet",
            matches!(mode, "all" | "out-of-pool"),
        ),
        global: flag("reservations-global", mode == "global"),
    }
}

/// The first address and list index of each global reservation that has an address.
pub(super) fn global_by_address(server: &Node) -> BTreeSet<(Prefix, usize)> {
    let all = server.list("reservations").iter().enumerate();
    all.filter_map(|(at, node)| Some((first_address(node)?, at)))
        .collect()
}

fn has_fixed_leases(reservation: &Node) -> bool {
    !reservation
        .strings(&["ip-addresses", "prefixes"])
        .is_empty()
}

fn first_address(reservation: &Node) -> Option<Prefix> {
    let address = reservation
        .strings(&["ip-addresses"])
        .first()?
        .trim()
        .parse::<Ipv6Addr>()
        .ok()?;
    Some(Prefix::address(address.to_bits()))
}

/// The global reservations whose classes apply in every subnet, even where reservations are disabled.
pub(super) fn early_hosts<'k>(
    server: &'k Node,
    identifiers: &Identifiers<'_>,
) -> BTreeMap<Identifier, &'k Node> {
    let is_early = server.flag("early-global-reservations-lookup") == Some(true);
    let hosts = server.list("reservations");
    if !is_early {
        return BTreeMap::new();
    }
    hosts
        .iter()
        .filter_map(|host| Some((identifiers.of(host)?, host)))
        .collect()
}

/// The link of a host or pool, and the subnet it inherits from.
#[derive(Clone, Copy)]
pub(super) struct SubnetContext<'h, 'k> {
    pub(super) link: &'h str,
    pub(super) subnet: &'h Subnet<'k>,
    /// Number of the subnet's innermost scopes whose options and guards are not set on the link.
    pub(super) inherited_len: usize,
    /// Whether the subnets of the link differ in their lifetimes.
    pub(super) lifetimes_differ: bool,
    pub(super) is_only_subnet: bool,
    /// A class for the hosts that have fixed leases.
    pub(super) host_class: Option<&'h str>,
}

impl<'k> Conversion<'k> {
    /// Converts the reservations of a subnet, and the global ones that can only be served there.
    pub(super) fn hosts(&mut self, context: SubnetContext<'_, 'k>) {
        let own = context.subnet.scopes[0].list("reservations");
        let global = self.server.list("reservations");
        let modes = reservation_modes(&context.subnet.scopes);
        self.global_hosts.push(modes.global);

        self.identifiers.skip_shadowed(own);
        for node in own {
            self.add_host(node, Some(context), modes.in_subnet);
        }
        if !modes.global {
            return;
        }

        let on_link = context.subnet.prefix;
        let inside = self
            .global_by_address
            .range((on_link, 0)..=(Prefix::address(on_link.last_bits()), usize::MAX));
        let indexes: Vec<usize> = if context.is_only_subnet {
            (0..global.len()).collect()
        } else {
            inside.map(|(_, at)| *at).collect()
        };

        let mut settings = None;
        for at in indexes {
            self.add_host(&global[at], Some(context), true);
            if !context.is_only_subnet {
                global[at].mark_changed(TIED_BY_ADDRESS);
            }
            if context.inherited_len > 0 {
                let scopes = context.subnet.scopes[..context.inherited_len].iter();
                let parts = settings.get_or_insert_with(|| {
                    scopes.flat_map(|scope| effects::settings(scope)).collect()
                });
                let what =
                    "it uses the settings of that subnet, even if Kea selects another on the link";
                mark_effect(&global[at], what, parts);
            }
        }
    }

    /// Converts the global reservations that were not attached to a subnet.
    pub(super) fn other_global_hosts(&mut self, link_count: usize, delegations: &Delegations) {
        for node in self
            .server
            .list("reservations")
            .iter()
            .filter(|node| node.verdict().is_none())
        {
            let is_used = self.global_hosts.contains(&true);
            self.add_host(node, None, is_used);
            if is_used && link_count > 1 {
                report_if_tied(node, delegations);
            }
            if is_used && self.global_hosts.contains(&false) {
                let what = "the reservation also applies in subnets that have global reservations disabled";
                mark_effect(node, what, &self.classes.effects.of_host(node));
            }
        }
    }

    fn add_host(&mut self, node: &'k Node, context: Option<SubnetContext<'_, 'k>>, is_used: bool) {
        if node.verdict().is_some() {
            return;
        }

        let is_early = context.is_none() && !self.early_hosts.is_empty();
        if !is_used && !is_early {
            return node.mark_unneeded("the Kea configuration disables reservations in this scope");
        }
        let Some(identifier) = self.identifiers.of(node) else {
            return;
        };

        let mut table = self.origins.table("[[host]]", node);
        table.set(
            "name",
            self.host_names.allocate(
                node.text("hostname")
                    .unwrap_or(&identifier.1.replace(':', "")),
            ),
        );
        if let Some(context) = context {
            table.set("link", context.link);
        }
        table.set(identifier.0, identifier.1.as_str());
        // Other hosts inherit the setting from their link.
        if context.is_none() && self.identifiers.is_line(identifier.0) {
            table.set("identify_by", identifier.0);
        }

        let is_in_shared_network = !self.is_global(node)
            && context.is_some_and(|context| context.subnet.local_scopes().len() > 1);
        let mut classes = BTreeSet::from_iter(self.classes.of_host(node, is_in_shared_network));
        if let Some(global) = self.early_hosts.get(&identifier) {
            classes.extend(self.classes.of_host(global, false));
        }
        if has_fixed_leases(node) {
            classes.extend(
                context
                    .and_then(|context| context.host_class)
                    .map(str::to_owned),
            );
        }

        if is_used {
            classes.extend(self.write_host(node, context, &mut table));
        } else {
            for key in ["ip-addresses", "prefixes", "hostname", "option-data"] {
                node.mark_key_unneeded(
                    key,
                    "without `reservations-global`, Kea uses only the reservation's classes",
                );
            }
        }
        table.set("classes", Vec::from_iter(classes));

        node.mark_converted();
        self.hosts.push(node);
        self.tables.push(table);
    }

    /// Returns the classes that the host needs for its options.
    fn write_host(
        &mut self,
        node: &'k Node,
        context: Option<SubnetContext<'_, 'k>>,
        table: &mut Table,
    ) -> Vec<String> {
        let scopes = context.map_or_else(
            || vec![self.server],
            |context| context.subnet.scopes.clone(),
        );

        table.set("addresses", node.strings(&["ip-addresses"]));
        table.set("prefixes", node.strings(&["prefixes"]));
        if let Some(name) = names::hostname(node, &scopes) {
            table.set("hostname", name);
        }
        if ["ip-addresses", "prefixes"]
            .iter()
            .any(|key| node.list(key).len() > 1)
        {
            node.mark_changed(
                "one IA receives all reserved addresses or prefixes, whereas Kea assigns one per IA",
            );
        }

        // A pool lease already carries the subnet's options and lifetimes.
        let context = if context.is_some() && has_fixed_leases(node) {
            context
        } else {
            None
        };
        if context.is_some_and(|context| context.lifetimes_differ) {
            Lifetimes::from_scopes(&scopes).write_for_host(table);
            node.mark_changed(
                "fixed leases use the subnet's lifetimes, even if a class sets different ones, and take T1 \
                 and T2 from a pool on the link",
            );
        }

        let inherited_len = context.map_or(0, |context| context.inherited_len);
        let has_options = |node: &Node| !node.list("option-data").is_empty();
        let mut pools = ["pools", "pd-pools"]
            .into_iter()
            .flat_map(|key| scopes[0].list(key));
        if scopes[..inherited_len]
            .iter()
            .any(|scope| has_options(scope))
            && pools.any(has_options)
        {
            node.mark_changed(
                "the subnet's options were copied to the reservation, so they override pool options",
            );
        }
        if is_guarded(&scopes[..inherited_len]) {
            let what = "the reservation applies even if the client is not in the subnet's classes";
            mark_effect(node, what, &self.classes.effects.of_host(node));
        }

        let option_scopes = [&[node], &scopes[..]].concat();
        let mut options = self.definitions.options(&option_scopes, 1 + inherited_len);
        let tagged = self
            .definitions
            .tagged_options(&option_scopes, 1 + inherited_len);
        let classes = self.classes.for_tagged_options(tagged, &mut options);
        self.classes.record_host(&options);
        self.definitions.write(options, &[node], table);

        table.comments = [
            scopes[0]
                .get("reservations")
                .map(|list| list.comments.take())
                .unwrap_or_default(),
            node.take_comments(),
        ]
        .concat();
        classes
    }

    pub(super) fn is_global(&self, reservation: &Node) -> bool {
        let global = self.server.list("reservations");
        global
            .as_ptr_range()
            .contains(&std::ptr::from_ref(reservation))
    }
}

/// A host without `link` belongs to the link of its address, or of the pool around its prefix.
fn report_if_tied(global: &Node, delegations: &Delegations) {
    if first_address(global).is_some() {
        global.mark_changed(TIED_BY_ADDRESS);
    } else if let Some(pool) = delegations.pool_of(global) {
        global.mark_changed(format!(
            "the reservation applies only on the link of the pool {pool}, which overlaps its prefix, whereas Kea \
             applies it in every subnet; take the prefix out of the pool if the client is on another link"
        ));
    }
}

fn mark_effect(host: &Node, difference: &str, parts: &Parts) {
    if let Some(effect) = effects::describe(parts) {
        host.mark_changed(format!("{difference}: {effect}"));
    }
}
