//! Makes hosts of Kea's reservations.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use leasehold_proto::words::Prefix;

use super::Conversion;
use super::classes::is_guarded;
use super::lifetimes::Lifetimes;
use super::links::Subnet;
use super::node::{Node, Scopes, inherited};
use crate::import::draft::Table;
use crate::import::report::Judged;
use crate::import::values;

/// Whether Kea looks for the reservations of a subnet, and for global ones.
pub(super) fn looks_for(scopes: &Scopes<'_>) -> (bool, bool) {
    let mode = inherited(scopes, "reservation-mode", Node::text).map_or("all", |(mode, _)| mode);
    let flag = |key, default| inherited(scopes, key, Node::flag).map_or(default, |(is_on, _)| is_on);
    (
        flag("reservations-in-subnet", matches!(mode, "all" | "out-of-pool")),
        flag("reservations-global", mode == "global"),
    )
}

/// The places of the global reservations that have a fixed address, by their first one.
pub(super) fn global_by_address(server: &Node) -> BTreeSet<(Prefix, usize)> {
    leave_out_hidden(server, server.list("reservations"));
    let all = server.list("reservations").iter().enumerate();
    all.filter_map(|(at, node)| Some((first_address(node)?, at))).collect()
}

fn first_address(reservation: &Node) -> Option<Prefix> {
    let address = reservation.texts(&["ip-addresses"]).first()?.trim().parse::<Ipv6Addr>().ok()?;
    Some(Prefix::address(address.to_bits()))
}

/// Leaves out the reservations by DUID that Kea never uses, since it finds one for the hardware address in that DUID.
fn leave_out_hidden(server: &Node, reservations: &[Node]) {
    let place = |key| server.list("host-reservation-identifiers").iter().position(|node| node.is(key));
    let is_default = server.get("host-reservation-identifiers").is_none();
    if !is_default
        && place("hw-address").is_none_or(|hardware| place("duid").is_some_and(|duid| duid < hardware))
    {
        return;
    }
    let octets = |node: &Node, key| values::binary(node.text(key)?);
    let hardware: BTreeSet<Vec<u8>> =
        reservations.iter().filter_map(|node| octets(node, "hw-address")).collect();
    for node in reservations {
        if let Some([0, 1, _, _, _, _, _, _, address @ ..] | [0, 3, _, _, address @ ..]) =
            octets(node, "duid").as_deref()
            && hardware.contains(address)
        {
            node.leave_out(
                "unused in Kea, which matches this client to the reservation for the hardware address in \
                 its DUID",
            );
        }
    }
}

/// The link of a host, and the subnet from which it inherits.
#[derive(Clone, Copy)]
pub(super) struct Home<'h, 'k> {
    pub(super) link: &'h str,
    pub(super) subnet: &'h Subnet<'k>,
    /// So many of the subnet's scopes have options and guards that the link does not have.
    pub(super) inherited_len: usize,
    /// Whether the subnets of the link differ in their lifetimes.
    pub(super) has_own_times: bool,
    pub(super) is_only_subnet: bool,
}

impl<'k> Conversion<'k> {
    /// Converts the reservations of a subnet, and the global ones that can only be served there.
    pub(super) fn hosts(&mut self, home: Home<'_, 'k>) {
        let (own, global) = (home.subnet.scopes[0].list("reservations"), self.server.list("reservations"));
        let (looks_for_own, looks_for_global) = looks_for(&home.subnet.scopes);
        self.global_hosts.push(looks_for_global);
        leave_out_hidden(self.server, own);
        for node in own {
            self.add_host(node, Some(home), looks_for_own);
        }
        let on_link = home.subnet.prefix;
        let inside =
            self.global_by_address.range((on_link, 0)..=(Prefix::address(on_link.last_bits()), usize::MAX));
        let places: Vec<usize> = if home.is_only_subnet {
            (0..global.len()).collect()
        } else {
            inside.map(|(_, at)| *at).collect()
        };
        for at in places.into_iter().filter(|_| looks_for_global) {
            self.add_host(&global[at], Some(home), true);
            if !home.is_only_subnet {
                global[at].change("the reservation applies only on the link that contains its address");
            }
        }
    }

    /// Converts the global reservations that no subnet has taken.
    pub(super) fn other_global_hosts(&mut self) {
        for node in self.server.list("reservations").iter().filter(|node| node.verdict().is_none()) {
            self.add_host(node, None, self.global_hosts.contains(&true));
            if self.global_hosts.contains(&false) {
                node.change("the reservation also applies in subnets that have global reservations disabled");
            }
        }
    }

    fn add_host(&mut self, node: &'k Node, home: Option<Home<'_, 'k>>, is_used: bool) {
        if node.verdict().is_some() {
            return;
        }
        if !is_used {
            node.leave_out("the Kea configuration disables reservations in this scope");
        } else if let Some(table) = self.host(node, home) {
            node.take();
            self.hosts.push(node);
            self.tables.push(table);
        }
    }

    fn host(&mut self, node: &'k Node, home: Option<Home<'_, 'k>>) -> Option<Table> {
        let scopes = home.map_or_else(|| vec![self.server], |home| home.subnet.scopes.clone());
        let known_by = [("duid", "duid"), ("hw-address", "link_layer")];
        let Some((key, text)) = known_by.iter().find_map(|(theirs, ours)| Some((*ours, node.text(theirs)?)))
        else {
            return node.refuse(
                "missing `duid` or `hw-address`; Leasehold can also match a reservation on `interface_id`, \
                 `remote_id` or `subscriber_id`",
            );
        };
        let octets = values::binary(text).or_else(|| node.refuse(format!("`{text}` is not hexadecimal")))?;
        let identity = octets.iter().map(|octet| format!("{octet:02x}")).collect::<Vec<_>>().join(":");
        let hostname = node.text("hostname");
        let mut table = Table::new("[[host]]");
        table.set(
            "name",
            self.host_names.give(&hostname.map_or_else(|| identity.replace(':', ""), str::to_owned)),
        );
        home.into_iter().for_each(|home| table.set("link", home.link));
        table.set(key, identity);
        table.set("addresses", node.texts(&["ip-addresses"]));
        table.set("prefixes", node.texts(&["prefixes"]));
        hostname.into_iter().for_each(|name| table.set("hostname", super::names::of_host(name, &scopes)));
        let counts = ["ip-addresses", "prefixes"].map(|key| node.list(key).len());
        if counts.iter().any(|count| *count > 1) {
            node.change("one IA receives all reserved addresses or prefixes, whereas Kea assigns one per IA");
        }
        // A lease of a pool brings the subnet's options and lifetimes by itself.
        let home = home.filter(|_| counts != [0, 0]);
        if home.is_some_and(|home| home.has_own_times) {
            Lifetimes::of(&scopes).write_for_host(&mut table);
            node.change(
                "fixed leases use the subnet's lifetimes, even if a class sets different ones, and take T1 \
                 and T2 from a pool on the link",
            );
        }
        let inherited_len = home.map_or(0, |home| home.inherited_len);
        let has_options = |node: &Node| !node.list("option-data").is_empty();
        let mut pools = ["pools", "pd-pools"].into_iter().flat_map(|key| scopes[0].list(key));
        if scopes[..inherited_len].iter().any(|scope| has_options(scope)) && pools.any(has_options) {
            node.change("the subnet's options were copied to the reservation, so they override pool options");
        }
        if is_guarded(&scopes[..inherited_len]) {
            node.change("the reservation applies even if the client is not in the subnet's classes");
        }
        let classes = node.texts(&["client-classes"]).into_iter().map(|name| self.classes.name(name));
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
