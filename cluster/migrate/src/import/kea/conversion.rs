//! The state of a conversion, which `links`, `pools` and `hosts` add to.

use std::collections::BTreeSet;

use leasehold_proto::types::Prefix;

use super::classes::Classes;
use super::definitions::Definitions;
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
    /// For each pool, whether it is open to all clients, and its name.
    pub(super) pools: Vec<(bool, String)>,
    /// The source reservation of each host in `tables`.
    pub(super) hosts: Vec<&'k Node>,
    /// For each subnet, whether global reservations are enabled.
    pub(super) global_hosts: Vec<bool>,
    pub(super) global_by_address: BTreeSet<(Prefix, usize)>,
}
