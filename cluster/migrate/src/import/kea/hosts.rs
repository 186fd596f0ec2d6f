//! Converts Kea's host reservations.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use leasehold_proto::types::Prefix;

use super::classes::is_guarded;
use super::conversion::Conversion;
use super::lifetimes::Lifetimes;
use super::names;
use super::node::{Node, Scopes, inherited};
use super::subnet::Subnet;
use crate::import::draft::Table;
use crate::import::report::HasVerdict;
use crate::import::values;

/// Returns whether subnet reservations and global reservations are enabled.
pub(super) fn reservation_modes(scopes: &Scopes<'_>) -> (bool, bool) {
    let mode = inherited(scopes, "reservation-mode", Node::text).map_or("all", |(mode, _)| mode);
    let flag = |key, default| inherited(scopes, key, Node::flag).map_or(default, |(is_on, _)| is_on);
    (
        flag("reservations-in-subnet", matches!(mode, "all" | "out-of-pool")),
        flag("reservations-global", mode == "global"),
    )
}

/// The first address and list index of each global reservation that has an address.
pub(super) fn global_by_address(server: &Node) -> BTreeSet<(Prefix, usize)> {
    skip_shadowed(server, server.list("reservations"));
    let all = server.list("reservations").iter().enumerate();
    all.filter_map(|(at, node)| Some((first_address(node)?, at))).collect()
}

fn first_address(reservation: &Node) -> Option<Prefix> {
    let address = reservation.strings(&["ip-addresses"]).first()?.trim().parse::<Ipv6Addr>().ok()?;
    Some(Prefix::address(address.to_bits()))
}

/// Skips DUID reservations that Kea never uses, because it first matches one for the hardware address in the DUID.
fn skip_shadowed(server: &Node, reservations: &[Node]) {
    let position = |key| server.list("host-reservation-identifiers").iter().position(|node| node.is(key));
    let is_default = server.get("host-reservation-identifiers").is_none();
    if !is_default
        && position("hw-address").is_none_or(|hardware| position("duid").is_some_and(|duid| duid < hardware))
    {
        return;
    }
    let bytes = |node: &Node, key| values::parse_binary(node.text(key)?);
    let hardware: BTreeSet<Vec<u8>> =
        reservations.iter().filter_map(|node| bytes(node, "hw-address")).collect();
    for node in reservations {
        if let Some([0, 1, _, _, _, _, _, _, address @ ..] | [0, 3, _, _, address @ ..]) =
            bytes(node, "duid").as_deref()
            && hardware.contains(address)
        {
            node.mark_skipped(
                "unused in Kea, which matches this client to the reservation for the hardware address in \
                 its DUID",
            );
        }
    }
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
}

impl<'k> Conversion<'k> {
    /// Converts the reservations of a subnet, and the global ones that can only be served there.
    pub(super) fn hosts(&mut self, context: SubnetContext<'_, 'k>) {
        let (own, global) = (context.subnet.scopes[0].list("reservations"), self.server.list("reservations"));
        let (subnet_enabled, global_enabled) = reservation_modes(&context.subnet.scopes);
        self.global_hosts.push(global_enabled);
        skip_shadowed(self.server, own);
        for node in own {
            self.add_host(node, Some(context), subnet_enabled);
        }
        let on_link = context.subnet.prefix;
        let inside =
            self.global_by_address.range((on_link, 0)..=(Prefix::address(on_link.last_bits()), usize::MAX));
        let indexes: Vec<usize> = if context.is_only_subnet {
            (0..global.len()).collect()
        } else {
            inside.map(|(_, at)| *at).collect()
        };
        for at in indexes.into_iter().filter(|_| global_enabled) {
            self.add_host(&global[at], Some(context), true);
            if !context.is_only_subnet {
                global[at].mark_changed("the reservation applies only on the link that contains its address");
            }
        }
    }

    /// Converts the global reservations that were not attached to a subnet.
    pub(super) fn other_global_hosts(&mut self) {
        for node in self.server.list("reservations").iter().filter(|node| node.verdict().is_none()) {
            self.add_host(node, None, self.global_hosts.contains(&true));
            if self.global_hosts.contains(&false) {
                node.mark_changed(
                    "the reservation also applies in subnets that have global reservations disabled",
                );
            }
        }
    }

    fn add_host(&mut self, node: &'k Node, context: Option<SubnetContext<'_, 'k>>, is_used: bool) {
        if node.verdict().is_some() {
            return;
        }
        if !is_used {
            node.mark_skipped("the Kea configuration disables reservations in this scope");
        } else if let Some(table) = self.host(node, context) {
            node.mark_converted();
            self.hosts.push(node);
            self.tables.push(table);
        }
    }

    fn host(&mut self, node: &'k Node, context: Option<SubnetContext<'_, 'k>>) -> Option<Table> {
        let scopes = context.map_or_else(|| vec![self.server], |context| context.subnet.scopes.clone());
        let identifiers = [("duid", "duid"), ("hw-address", "link_layer")];
        let Some((key, text)) =
            identifiers.iter().find_map(|(kea_key, native_key)| Some((*native_key, node.text(kea_key)?)))
        else {
            return node.refuse(
                "missing `duid` or `hw-address`; Leasehold can also match a reservation on `interface_id`, \
                 `remote_id` or `subscriber_id`",
            );
        };
        let bytes =
            values::parse_binary(text).or_else(|| node.refuse(format!("`{text}` is not hexadecimal")))?;
        let identity = bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":");
        let hostname = node.text("hostname");
        let mut table = self.origins.table("[[host]]", node);
        table.set(
            "name",
            self.host_names.allocate(&hostname.map_or_else(|| identity.replace(':', ""), str::to_owned)),
        );
        context.into_iter().for_each(|context| table.set("link", context.link));
        table.set(key, identity);
        table.set("addresses", node.strings(&["ip-addresses"]));
        table.set("prefixes", node.strings(&["prefixes"]));
        hostname.into_iter().for_each(|name| table.set("hostname", names::qualify_hostname(name, &scopes)));
        let counts = ["ip-addresses", "prefixes"].map(|key| node.list(key).len());
        if counts.iter().any(|count| *count > 1) {
            node.mark_changed(
                "one IA receives all reserved addresses or prefixes, whereas Kea assigns one per IA",
            );
        }
        // A pool lease already carries the subnet's options and lifetimes.
        let context = context.filter(|_| counts != [0, 0]);
        if context.is_some_and(|context| context.lifetimes_differ) {
            Lifetimes::from_scopes(&scopes).write_for_host(&mut table);
            node.mark_changed(
                "fixed leases use the subnet's lifetimes, even if a class sets different ones, and take T1 \
                 and T2 from a pool on the link",
            );
        }
        let inherited_len = context.map_or(0, |context| context.inherited_len);
        let has_options = |node: &Node| !node.list("option-data").is_empty();
        let mut pools = ["pools", "pd-pools"].into_iter().flat_map(|key| scopes[0].list(key));
        if scopes[..inherited_len].iter().any(|scope| has_options(scope)) && pools.any(has_options) {
            node.mark_changed(
                "the subnet's options were copied to the reservation, so they override pool options",
            );
        }
        if is_guarded(&scopes[..inherited_len]) {
            node.mark_changed("the reservation applies even if the client is not in the subnet's classes");
        }
        let classes = node.strings(&["client-classes"]).into_iter().map(|name| self.classes.name(name));
        table.set("classes", classes.collect::<Vec<_>>());
        let options = self.definitions.options(&[&[node], &scopes[..]].concat(), 1 + inherited_len);
        self.definitions.write(options, &[node], &mut table);
        table.comments = [
            scopes[0].get("reservations").map(|list| list.comments.take()).unwrap_or_default(),
            node.take_comments(),
        ]
        .concat();
        Some(table)
    }
}
