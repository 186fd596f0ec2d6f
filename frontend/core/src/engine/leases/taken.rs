//! The addresses that are known to belong to frontends, relays and the servers that options name.

use leasehold_model::network::Network;
use leasehold_proto::types::{IaKind, Prefix};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// Bounds the memory on a machine whose addresses keep changing.
const SEEN_MAX: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct TakenAddresses {
    in_options: BTreeSet<u128>,
    /// Those of frontends and relays. They are kept until the process exits.
    seen: BTreeSet<u128>,
}

impl TakenAddresses {
    /// Finds the pool addresses in the network's options. Sixteen bytes never equal one by chance, so the options' types
    /// do not matter.
    pub(super) fn set_network(&mut self, network: &Network) {
        let pools = || network.pools.iter().filter(|pool| pool.kind == IaKind::Na);
        let first = pools().map(|pool| pool.geometry.first_bits()).min();
        let last = pools().map(|pool| pool.geometry.last_bits()).max();
        let bounds = first.unwrap_or(u128::MAX)..=last.unwrap_or(0);

        let scopes = std::iter::once(&network.options)
            .chain(network.links.iter().map(|link| &link.options))
            .chain(network.pools.iter().map(|pool| &pool.options))
            .chain(network.classes.iter().map(|class| &class.options));
        self.in_options = scopes
            .flat_map(|scope| &scope.values)
            .flat_map(|option| option.data.windows(size_of::<u128>()))
            .filter_map(|bytes| bytes.try_into().ok().map(u128::from_be_bytes))
            .filter(|address| bounds.contains(address))
            .filter(|address| network.pool_of(Prefix::address(*address)).is_some())
            .collect();
    }

    /// Returns whether the address was added.
    pub(super) fn add(&mut self, address: u128) -> bool {
        self.seen.len() < SEEN_MAX && self.seen.insert(address)
    }

    pub(super) fn within(&self, bounds: RangeInclusive<u128>) -> impl Iterator<Item = u128> {
        let in_options = self.in_options.range(bounds.clone());
        in_options.chain(self.seen.range(bounds)).copied()
    }
}
