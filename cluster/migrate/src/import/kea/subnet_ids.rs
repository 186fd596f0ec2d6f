//! Kea's subnet IDs, which its leases and host tables refer to.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use leasehold_proto::types::Prefix;
use leasehold_proto::{convert, v1};
use serde_json::Value;

use super::database::{Database, Dialect};
use super::json;
use super::node::{Json, Node, server_of};
use super::subnet::delegated_in;
use crate::import::values;

/// Pairs each subnet with its ID. Up to version 2.4, Kea assigns missing IDs from 1, shared networks first.
pub(super) fn with_ids(server: &Node) -> Vec<(u32, &Node)> {
    let shared = server
        .list("shared-networks")
        .iter()
        .flat_map(|network| network.list("subnet6"));

    let mut auto_ids = 1..;
    let mut all = Vec::new();
    for subnet in shared.chain(server.list("subnet6")) {
        let id = subnet
            .number("id")
            .filter(|id| *id > 0)
            .or_else(|| auto_ids.next());
        all.push((id.unwrap_or(0), subnet));
    }
    all
}

/// The parts of a Kea configuration that an export needs.
pub(crate) struct Subnets {
    on_link: BTreeMap<Prefix, u32>,
    delegated: BTreeMap<Prefix, u32>,
    /// `None` if Kea stores its leases in a file.
    pub(crate) database: Option<Dialect>,
    /// The `Dhcp6` object. Kea's strings are bytes, so each character of a string stands for one byte.
    pub(crate) server: Value,
    /// The subnet IDs, shared networks first.
    pub(crate) ids: Vec<u32>,
}

impl Subnets {
    pub(crate) fn read(file: &Path) -> Result<Self, String> {
        let root = json::read(file)?;
        let server = server_of(&root)?;
        let database = server
            .get("lease-database")
            .and_then(Database::from_node)
            .map(|database| database.dialect);

        let mut subnets = Self {
            on_link: BTreeMap::new(),
            delegated: BTreeMap::new(),
            database,
            server: to_value(server),
            ids: Vec::new(),
        };
        for (id, subnet) in with_ids(server) {
            subnets.ids.push(id);
            subnets.on_link.extend(
                subnet
                    .text("subnet")
                    .and_then(values::prefix)
                    .map(|prefix| (prefix, id)),
            );
            subnets
                .delegated
                .extend(delegated_in(subnet).map(|prefix| (prefix, id)));
        }
        Ok(subnets)
    }

    /// The ID of the subnet that contains `address`.
    pub(crate) fn id_for_address(&self, address: Prefix) -> Option<u32> {
        find_containing(&self.on_link, address)
    }

    /// The IDs of the subnets of a link. A single address in its prefixes is a relay, which may be in any subnet.
    pub(crate) fn ids_for_link(&self, link: &v1::Link) -> BTreeSet<u32> {
        let prefixes = link
            .prefixes
            .iter()
            .flat_map(convert::prefix)
            .filter(|prefix| !prefix.is_address());
        let ids: BTreeSet<u32> = prefixes
            .filter_map(|prefix| self.id_for_address(prefix))
            .collect();

        let named = || {
            link.name
                .strip_prefix("subnet-")?
                .parse()
                .ok()
                .filter(|id| self.ids.contains(id))
        };
        if ids.is_empty() {
            named().into_iter().collect()
        } else {
            ids
        }
    }

    /// The ID of the subnet that delegates `prefix`, through a pool or a reservation in the file.
    pub(crate) fn id_for_delegated(&self, prefix: Prefix) -> Option<u32> {
        find_containing(&self.delegated, prefix)
    }
}

fn to_value(node: &Node) -> Value {
    let text = |bytes: &[u8]| bytes.iter().copied().map(char::from).collect::<String>();
    match &node.value {
        Json::Scalar(Value::String(string)) => text(string.as_bytes()).into(),
        Json::Bytes(bytes) => text(bytes).into(),
        Json::Scalar(other) => other.clone(),
        Json::List(items) => items.iter().map(to_value).collect(),
        Json::Map(members) => members
            .iter()
            .map(|(key, node)| (text(key.as_bytes()), to_value(node)))
            .collect(),
    }
}

fn find_containing(subnets: &BTreeMap<Prefix, u32>, inner: Prefix) -> Option<u32> {
    let nearest = subnets
        .range(..=inner)
        .next_back()
        .filter(|(outer, _)| outer.contains(inner));
    let any = || {
        (0..inner.len_bits())
            .rev()
            .find_map(|bits| subnets.get(&Prefix::containing(inner.bits(), bits.into()).ok()?))
    };
    nearest.map(|(_, id)| id).or_else(any).copied()
}
