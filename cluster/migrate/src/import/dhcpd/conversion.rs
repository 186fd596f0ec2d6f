//! The state of a conversion, which `classes`, `links`, `hosts` and `host_conditions` add to.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::types::Prefix;

use super::budget::Budget;
use super::layout::Layout;
use super::names::Updates;
use super::options::Definitions;
use super::scope::Scope;
use super::syntax::Statement;
use crate::import::draft::{NameAllocator, Origins, Table};

#[derive(Default)]
pub(super) struct Conversion<'s> {
    pub(super) definitions: Definitions,
    pub(super) global: Scope<'s>,
    pub(super) budget: Budget,
    pub(super) layout: Layout,
    pub(super) updates: Updates<'s>,
    /// Classes that abbreviate long conditions or mark hosts. They precede the classes that refer to them.
    pub(super) abbreviations: Vec<Table>,
    pub(super) classes: Vec<Table>,
    /// Classes generated from conditionals. Later ones override earlier ones.
    pub(super) condition_classes: Vec<Table>,
    pub(super) host_conditions: HostConditions<'s>,
    /// Converted class names, keyed by dhcpd's name here and by pool access test in `guards`.
    pub(super) class_by_name: BTreeMap<String, String>,
    pub(super) guards: BTreeMap<String, String>,
    /// The preferred and valid lifetimes of classes.
    pub(super) class_lifetimes: Vec<[u32; 2]>,
    /// For each subnet, the class that passes the subnet's options to its hosts.
    pub(super) subnet_classes: BTreeMap<Prefix, (String, Table)>,
    /// Links, pools and hosts.
    pub(super) tables: Vec<Table>,
    pub(super) links: BTreeMap<String, Link<'s>>,
    pub(super) origins: Origins<'s>,
    /// Host declarations with their enclosing scope and link. `subnets` has the same for each subnet.
    pub(super) declared_hosts: Vec<(&'s Statement, Scope<'s>, Option<String>)>,
    pub(super) subnets: BTreeMap<Prefix, (Scope<'s>, String)>,
    /// Maps the first address of each `prefix6` to its last address and subnet.
    pub(super) delegated: BTreeMap<u128, (u128, Prefix)>,
    /// The preferred and valid lifetimes of all links and pools.
    pub(super) link_lifetimes: BTreeSet<[u32; 2]>,
    /// The index in `tables` of each host that is identified by hardware address, keyed by its settings.
    pub(super) machines: BTreeMap<String, usize>,
    pub(super) class_names: NameAllocator,
    pub(super) link_names: NameAllocator,
    pub(super) pool_names: NameAllocator,
    pub(super) host_names: NameAllocator,
}

/// The link settings needed to convert hosts.
pub(super) struct Link<'s> {
    pub(super) scope: Scope<'s>,
    /// The preferred and valid lifetimes of the link and its pools.
    pub(super) lifetimes: BTreeSet<[u32; 2]>,
}

/// The classes generated from the conditionals in hosts. Hosts share them where possible, because a network can have
/// far more hosts than classes.
#[derive(Default)]
pub(super) struct HostConditions<'s> {
    /// Keyed by the text of the branches, and the lifetimes that they inherit.
    pub(super) converted: BTreeMap<(String, [u32; 2]), ConvertedBranches<'s>>,
    pub(super) branch_classes: Vec<Table>,
    /// Classes with the values that apply if no branch sets the option, keyed by their text.
    pub(super) defaults: BTreeMap<String, Table>,
}

impl HostConditions<'_> {
    /// In order of precedence, which is above that of all other classes.
    pub(super) fn into_classes(self) -> impl Iterator<Item = Table> {
        self.branch_classes
            .into_iter()
            .rev()
            .chain(self.defaults.into_values())
    }
}

#[derive(Clone)]
pub(super) struct ConvertedBranches<'s> {
    /// The first host with these branches.
    pub(super) host: &'s Statement,
    /// The class that the hosts list, and that the branches test.
    pub(super) marker: String,
    /// The options that the branches set.
    pub(super) options: BTreeSet<String>,
}
