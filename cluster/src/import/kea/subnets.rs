//! The numbers of Kea's subnets, by which its leases and its tables of hosts refer to them.

use std::collections::BTreeMap;
use std::path::Path;

use leasehold_proto::words::Prefix;

use super::database::{Database, Dialect};
use super::node::Node;
use super::pools::delegated_in;
use super::{json, server_of};
use crate::import::values;

/// Each subnet with its number. Up to 2.4, Kea counts those that have none from 1, shared networks first.
pub(super) fn numbered(server: &Node) -> Vec<(u32, &Node)> {
    let shared = server.list("shared-networks").iter().flat_map(|network| network.list("subnet6"));
    let mut counted = 1..;
    let number =
        |subnet: &Node| subnet.number("id").filter(|id| *id > 0).or_else(|| counted.next()).unwrap_or(0);
    let all: Vec<&Node> = shared.chain(server.list("subnet6")).collect();
    all.iter().copied().map(number).zip(all.iter().copied()).collect()
}

/// What an export needs to know of Kea's configuration.
pub(crate) struct Subnets {
    on_link: BTreeMap<Prefix, u32>,
    delegated: BTreeMap<Prefix, u32>,
    /// `None` if Kea has its leases in a file.
    pub(crate) database: Option<Dialect>,
}

impl Subnets {
    pub(crate) fn read(file: &Path) -> Result<Self, String> {
        let root = json::read(file)?;
        let server = server_of(&root)?;
        let database = server.get("lease-database").and_then(Database::of).map(|database| database.dialect);
        let mut subnets = Self { on_link: BTreeMap::new(), delegated: BTreeMap::new(), database };
        for (id, subnet) in numbered(server) {
            subnets.on_link.extend(subnet.text("subnet").and_then(values::prefix).map(|prefix| (prefix, id)));
            subnets.delegated.extend(delegated_in(subnet).map(|prefix| (prefix, id)));
        }
        Ok(subnets)
    }

    /// The subnet in which an address lies.
    pub(crate) fn of_address(&self, address: Prefix) -> Option<u32> {
        around(&self.on_link, address)
    }

    /// The subnet that delegates a prefix, from a pool or by a reservation in the file.
    pub(crate) fn of_delegated(&self, prefix: Prefix) -> Option<u32> {
        around(&self.delegated, prefix)
    }
}

fn around(subnets: &BTreeMap<Prefix, u32>, inner: Prefix) -> Option<u32> {
    let nearest = subnets.range(..=inner).next_back().filter(|(outer, _)| outer.contains(inner));
    let any = || {
        (0..inner.len_bits())
            .rev()
            .find_map(|bits| subnets.get(&Prefix::containing(inner.bits(), bits.into()).ok()?))
    };
    nearest.map(|(_, id)| id).or_else(any).copied()
}
