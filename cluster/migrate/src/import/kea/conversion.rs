//! The state of a conversion, which `links`, `pools` and `hosts` add to.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::types::Prefix;

use super::classes::Classes;
use super::definitions::Definitions;
use super::identifiers::{Identifier, Identifiers};
use super::lifetimes::Lifetimes;
use super::node::Node;
use crate::import::draft::{NameAllocator, Origins, Table};

pub(super) struct Conversion<'k> {
    pub(super) server: &'k Node,
    pub(super) definitions: Definitions<'k>,
    pub(super) classes: Classes<'k>,
    /// The global lifetimes.
    pub(super) lifetimes: Lifetimes,
    /// Links, pools and hosts.
    pub(super) tables: Vec<Table>,
    pub(super) origins: Origins<'k>,
    pub(super) link_names: NameAllocator,
    pub(super) pool_names: NameAllocator,
    pub(super) host_names: NameAllocator,
    /// Pool names, in the order in which they are tried.
    pub(super) pools: Vec<String>,
    pub(super) identifiers: Identifiers<'k>,
    /// The global reservations, if Kea looks them up before selecting a subnet.
    pub(super) early_hosts: BTreeMap<Identifier, &'k Node>,
    /// The source reservation of each host in `tables`.
    pub(super) hosts: Vec<&'k Node>,
    /// For each subnet, whether global reservations are enabled.
    pub(super) global_hosts: Vec<bool>,
    pub(super) global_by_address: BTreeSet<(Prefix, usize)>,
}
