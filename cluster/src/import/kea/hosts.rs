//! Makes hosts of Kea's reservations.

use super::Conversion;
use super::classes::is_guarded;
use super::lifetimes::Lifetimes;
use super::node::{Node, Scopes, inherited};
use crate::import::draft::Table;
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

impl<'k> Conversion<'k> {
    /// Converts the reservations of a subnet, or without a link those of the server. The first `inherited_len` scopes
    /// have options and guards that the link does not have.
    pub(super) fn hosts(&mut self, link: Option<&str>, scopes: &Scopes<'k>, inherited_len: usize) {
        let is_used = if link.is_some() { looks_for(scopes).0 } else { self.global_hosts.contains(&true) };
        if link.is_some() {
            self.global_hosts.push(looks_for(scopes).1);
        }
        for node in scopes[0].list("reservations").iter().filter(|node| node.verdict().is_none()) {
            if !is_used {
                node.leave_out("Kea is told not to look for reservations in this place");
            } else if let Some(table) = self.host(link, node, scopes, inherited_len) {
                if link.is_none() && self.global_hosts.contains(&false) {
                    node.change("the host is known also in the subnets that have no global reservations");
                }
                self.hosts.push(node);
                self.tables.push(table);
            }
        }
    }

    fn host(
        &mut self,
        link: Option<&str>,
        node: &'k Node,
        scopes: &Scopes<'k>,
        inherited_len: usize,
    ) -> Option<Table> {
        let known_by = [("duid", "duid"), ("hw-address", "link_layer")];
        let Some((key, text)) = known_by.iter().find_map(|(theirs, ours)| Some((*ours, node.text(theirs)?)))
        else {
            return node.refuse("it has no `duid` or `hw-address`. A host can be known by `interface_id`, `remote_id` or `subscriber_id`");
        };
        let octets = values::binary(text).or_else(|| node.refuse(format!("`{text}` is not hexadecimal")))?;
        let identity = octets.iter().map(|octet| format!("{octet:02x}")).collect::<Vec<_>>().join(":");
        let hostname = node.text("hostname");
        let mut table = Table::new("[[host]]");
        table.set(
            "name",
            self.host_names.give(&hostname.map_or_else(|| identity.replace(':', ""), str::to_owned)),
        );
        link.into_iter().for_each(|link| table.set("link", link));
        table.set(key, identity);
        table.set("addresses", node.texts(&["ip-addresses"]));
        table.set("prefixes", node.texts(&["prefixes"]));
        hostname.into_iter().for_each(|name| table.set("hostname", super::names::of_host(name, scopes)));
        let lacks_pool = !node.list("prefixes").is_empty() && scopes[0].list("pd-pools").is_empty();
        if inherited_len > 0 || link.is_some() && lacks_pool {
            Lifetimes::of(scopes).write_for_host(&mut table);
            if self.server.list("client-classes").iter().any(|class| class.get("valid-lifetime").is_some()) {
                node.change("its fixed leases have the lifetimes of its subnet, whatever its classes say");
            }
        }
        if is_guarded(&scopes[..inherited_len]) {
            node.change(
                "the host gets what is reserved for it even if it is not in the classes of its subnet",
            );
        }
        let classes = node.texts(&["client-classes"]).into_iter().map(|name| self.classes.name(name));
        table.set("classes", classes.collect::<Vec<_>>());
        let options = self.definitions.options(&[&[node], scopes].concat(), 1 + inherited_len);
        self.definitions.write(options, &[node], &mut table);
        table.comments = [scopes[0].get("reservations")?.comments.take(), node.take_comments()].concat();
        Some(table)
    }
}
