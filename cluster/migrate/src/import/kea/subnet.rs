//! One of Kea's subnets, with the scopes that it inherits from.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use leasehold_proto::types::Prefix;

use super::node::Node;
use crate::import::report::HasVerdict;
use crate::import::values;

pub(super) struct Subnet<'k> {
    /// The subnet, its shared network if it has one, and the server.
    pub(super) scopes: Vec<&'k Node>,
    pub(super) prefix: Prefix,
}

impl<'k> Subnet<'k> {
    pub(super) fn read(scopes: Vec<&'k Node>) -> Option<Self> {
        scopes[0].number("id");
        let prefix = scopes[0].text("subnet").and_then(values::prefix);
        Some(Self {
            prefix: prefix.or_else(|| scopes[0].refuse("missing or invalid IPv6 prefix in `subnet`"))?,
            scopes,
        })
    }

    /// The scopes, excluding the global one.
    pub(super) fn local_scopes(&self) -> &[&'k Node] {
        &self.scopes[..self.scopes.len() - 1]
    }

    /// Each selector with the node that sets it.
    pub(super) fn selectors(&self) -> Vec<(Selector<'k>, &'k Node)> {
        let mut selectors = Vec::new();
        for scope in self.local_scopes() {
            for key in ["interface", "interface-id"] {
                selectors
                    .extend(scope.text(key).zip(scope.get(key)).map(|(value, node)| ((key, value), node)));
            }
            if let Some(relay) = scope.get("relay") {
                selectors.extend(
                    relay
                        .strings(&["ip-address", "ip-addresses"])
                        .into_iter()
                        .map(|ip| (("relay", ip), relay)),
                );
            }
        }
        selectors
    }

    /// Each relay address with its `relay` node.
    pub(super) fn relays(&self) -> impl Iterator<Item = (Prefix, &'k Node)> + use<'k> {
        let relays = self.selectors().into_iter().filter(|((key, _), _)| *key == "relay");
        relays.filter_map(|((_, value), node)| {
            Some((Prefix::address(value.parse::<Ipv6Addr>().ok()?.to_bits()), node))
        })
    }

    /// Returns the subnet's prefix minus the delegated prefixes and the link-addresses that select other links. Kea
    /// allows delegating from within a subnet, but in Leasehold such a prefix would be both on-link and behind a
    /// router.
    pub(super) fn on_link(
        &self,
        delegated: &BTreeSet<Prefix>,
        foreign_relays: &BTreeSet<Prefix>,
    ) -> Vec<String> {
        if values::is_link_local(self.prefix) {
            self.scopes[0].mark_key_changed("subnet", values::LINK_LOCAL);
            return Vec::new();
        }
        let parts = values::subtract(self.prefix, delegated);
        if parts != [self.prefix] {
            self.scopes[0].mark_key_changed("subnet", values::DELEGATED);
        }
        parts
            .into_iter()
            .flat_map(|part| values::subtract(part, foreign_relays))
            .map(|part| format!("{}/{}", part.ip(), part.len_bits()))
            .collect()
    }

    pub(super) fn name(&self) -> String {
        let id = self.scopes[0].number("id").filter(|id| *id > 0);
        id.map_or_else(|| self.prefix.to_string().replace("::", ""), |id| format!("subnet-{id}"))
    }
}

/// A key and value, other than the prefix, by which Kea selects a subnet.
pub(super) type Selector<'k> = (&'static str, &'k str);

/// The prefixes that a subnet's pools and reservations delegate.
pub(super) fn delegated_in(subnet: &Node) -> impl Iterator<Item = Prefix> {
    let reserved = subnet
        .list("reservations")
        .iter()
        .flat_map(|host| host.strings(&["prefixes"]))
        .filter_map(values::prefix);
    subnet
        .list("pd-pools")
        .iter()
        .filter_map(|pool| read_prefix(pool, "prefix", "prefix-len"))
        .chain(reserved)
}

pub(super) fn read_prefix(pool: &Node, address: &str, length: &str) -> Option<Prefix> {
    let (address, length) = (pool.text(address), pool.number(length));
    Prefix::containing(address?.trim().parse::<Ipv6Addr>().ok()?.to_bits(), length?).ok()
}
