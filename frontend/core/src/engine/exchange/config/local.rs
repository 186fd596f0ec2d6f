//! Maps this machine's interfaces to the configured links.

use super::position::LinkAt;
use super::topology::Topology;
use crate::engine::packet::Interface;
use leasehold_model::network::Network;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1::ClientField;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The indexes of a network. At a site with thousands of links, building and freeing them would delay packets, so the
/// shell can do both on another thread.
#[derive(Debug, Clone)]
pub struct PreparedNetwork(Arc<Topology>);

impl PreparedNetwork {
    #[must_use]
    pub fn new(network: Arc<Network>, frontend: &FrontendId) -> Self {
        Self(Arc::new(Topology::new(network, frontend)))
    }

    /// Whether the engine has a copy. If not, dropping this one frees the network.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

/// This machine's interfaces and the indexed configuration.
#[derive(Debug, Default)]
pub(crate) struct LocalNetwork {
    interfaces: Vec<Interface>,
    /// Positions in `interfaces`, by kernel index. An access router has thousands.
    positions: BTreeMap<u32, usize>,
    /// `None` until the first configuration arrives.
    topology: Option<Arc<Topology>>,
    /// The indexes for the next network, if the shell has built them.
    pub(crate) prepared: Option<PreparedNetwork>,
    /// The link that each interface serves, by kernel index.
    served: BTreeMap<u32, LinkAt>,
    /// Whether a class, an option or a lookup may depend on the link-layer address.
    pub(crate) reads_link_layer: bool,
}

impl LocalNetwork {
    pub(crate) fn set_interfaces(&mut self, interfaces: Vec<Interface>) {
        self.positions.clear();
        for (position, interface) in interfaces.iter().enumerate() {
            self.positions.entry(interface.index).or_insert(position);
        }
        self.interfaces = interfaces;
        self.pair_interfaces();
    }

    pub(crate) fn set_network(&mut self, network: Arc<Network>, frontend: &FrontendId) {
        let mut tests = network.classes.iter().flat_map(|class| &class.tests);
        self.reads_link_layer = tests.any(|test| test.field == ClientField::LinkLayer)
            || network
                .classes
                .iter()
                .flat_map(|class| &class.expression)
                .any(|test| test.uses.mac)
            || network.links.iter().any(|link| link.lookup.is_some())
            || network.has_computed_options();

        let prepared = match self.prepared.take() {
            Some(prepared) if Arc::ptr_eq(prepared.0.network(), &network) => prepared,
            _ => PreparedNetwork::new(network, frontend),
        };
        self.topology = Some(prepared.0);
        self.pair_interfaces();
    }

    pub(crate) fn clear_network(&mut self) {
        self.topology = None;
        self.served.clear();
    }

    /// Maps interfaces to configured links, skipping those whose link is unknown.
    fn pair_interfaces(&mut self) {
        let Some(topology) = &self.topology else {
            return;
        };
        let pair = |i: &Interface| Some((i.index, topology.link_named(i.link.as_deref()?)?));
        self.served = self
            .interfaces
            .iter()
            .filter(|i| i.is_present())
            .filter_map(pair)
            .collect();
    }

    /// The interfaces in the node file.
    pub(crate) fn interfaces(&self) -> &[Interface] {
        &self.interfaces
    }

    /// `None` if the interface is not in the node file.
    pub(crate) fn interface(&self, interface_index: u32) -> Option<&Interface> {
        Some(&self.interfaces[*self.positions.get(&interface_index)?])
    }

    /// The name of an interface. Empty if it is not in the node file.
    pub(crate) fn name_of(&self, interface_index: u32) -> &str {
        self.interface(interface_index)
            .map_or("", |interface| &interface.name)
    }

    /// `None` until the first configuration arrives.
    pub(crate) fn topology(&self) -> Option<&Topology> {
        self.topology.as_deref()
    }

    /// The first interface that serves a link.
    pub(crate) fn interface_of(&self, link: LinkAt) -> Option<u32> {
        self.served
            .iter()
            .find(|(_, serves)| **serves == link)
            .map(|(index, _)| *index)
    }

    /// The link that an interface serves.
    pub(crate) fn link_of(&self, interface_index: u32) -> Option<LinkAt> {
        self.served.get(&interface_index).copied()
    }
}
