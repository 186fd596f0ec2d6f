//! One of Kea's subnets, with the scopes that it inherits from.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use leasehold_proto::types::Prefix;

use super::node::{Node, Scopes, inherited};
use crate::import::report::HasVerdict;
use crate::import::values;

pub(super) struct Subnet<'k> {
    /// The subnet, its shared network if it has one, and the server.
    pub(super) scopes: Vec<&'k Node>,
    pub(super) id: u32,
    pub(super) prefix: Prefix,
    /// Each selector with the node that sets it.
    pub(super) selectors: Vec<(Selector<'k>, &'k Node)>,
    /// It is on a link with other relays' subnets, because they repeat a prefix pool.
    pub(super) shares_prefix_pool: bool,
}

impl<'k> Subnet<'k> {
    pub(super) fn read(id: u32, scopes: Vec<&'k Node>) -> Option<Self> {
        let prefix = scopes[0].text("subnet").and_then(values::prefix);
        Some(Self {
            prefix: prefix
                .or_else(|| scopes[0].refuse("missing or invalid IPv6 prefix in `subnet`"))?,
            id,
            selectors: selectors(&scopes[..scopes.len() - 1]),
            scopes,
            shares_prefix_pool: false,
        })
    }

    /// The scopes, excluding the global one.
    pub(super) fn local_scopes(&self) -> &[&'k Node] {
        &self.scopes[..self.scopes.len() - 1]
    }

    pub(super) fn has_interface_id(&self) -> bool {
        self.selectors
            .iter()
            .any(|(selector, _)| matches!(selector, Selector::InterfaceId(_)))
    }

    /// Each relay address with its `relay` node.
    pub(super) fn relays(&self) -> impl Iterator<Item = (Prefix, &'k Node)> {
        self.selectors
            .iter()
            .filter_map(|(selector, node)| match selector {
                Selector::Relay(relay) => Some((*relay, *node)),
                _ => None,
            })
    }

    pub(super) fn name(&self) -> String {
        let id = self.scopes[0].number("id").filter(|id| *id > 0);
        id.map_or_else(
            || self.prefix.to_string().replace("::", ""),
            |id| format!("subnet-{id}"),
        )
    }
}

/// A value, other than the prefix, by which Kea selects a subnet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Selector<'k> {
    Interface(&'k str),
    InterfaceId(&'k [u8]),
    Relay(Prefix),
}

/// A subnet's selectors replace those of the same kind in its shared network.
fn selectors<'k>(scopes: &Scopes<'k>) -> Vec<(Selector<'k>, &'k Node)> {
    let read = |scope: &'k Node, key: &str| {
        let node = scope.get(key)?;
        let relay = |text: &str| match text.parse::<Ipv6Addr>() {
            Ok(ip) => {
                (!ip.is_unspecified()).then(|| Selector::Relay(Prefix::address(ip.to_bits())))
            }
            Err(_) => node.refuse(format!("`{text}` is not an IPv6 address")),
        };
        let found = match key {
            "interface" => vec![Selector::Interface(scope.text(key)?)],
            "interface-id" => vec![Selector::InterfaceId(scope.bytes(key)?)],
            _ => node
                .strings(&["ip-address", "ip-addresses"])
                .into_iter()
                .filter_map(relay)
                .collect(),
        };
        (!found.is_empty()).then(|| found.into_iter().map(move |selector| (selector, node)))
    };

    let keys = ["interface", "interface-id", "relay"].into_iter();
    keys.filter_map(|key| inherited(scopes, key, read))
        .flat_map(|(found, _)| found)
        .collect()
}

/// A prefix and all those that contain it, longest first.
pub(super) fn enclosing(prefix: Prefix) -> impl Iterator<Item = Prefix> {
    (0..=prefix.len_bits())
        .rev()
        .filter_map(move |bits| Prefix::containing(prefix.bits(), bits.into()).ok())
}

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
    // Read both before either can fail, so that both are marked as converted.
    let address = pool.text(address);
    let length = pool.number(length);
    Prefix::containing(address?.trim().parse::<Ipv6Addr>().ok()?.to_bits(), length?).ok()
}

/// The prefix pools of all subnets.
pub(super) struct Delegations(BTreeSet<Prefix>);

impl Delegations {
    pub(super) fn new(links: &[Vec<Subnet<'_>>]) -> Self {
        let pools = links
            .iter()
            .flatten()
            .flat_map(|subnet| subnet.scopes[0].list("pd-pools"));
        Self(
            pools
                .filter_map(|pool| read_prefix(pool, "prefix", "prefix-len"))
                .collect(),
        )
    }

    /// A pool that overlaps one of a reservation's prefixes.
    pub(super) fn pool_of(&self, reservation: &Node) -> Option<Prefix> {
        let prefixes = reservation.peek_strings(&["prefixes"]);
        prefixes
            .into_iter()
            .filter_map(values::prefix)
            .find_map(|prefix| {
                let mut inside = self.0.range(prefix..=Prefix::address(prefix.last_bits()));
                enclosing(prefix)
                    .find(|outer| self.0.contains(outer))
                    .or_else(|| inside.next().copied())
            })
    }
}
