//! The addresses that are known to belong to frontends, relays and the servers that options name.

use leasehold_model::network::Network;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// Bounds the memory on a machine whose addresses keep changing.
const SEEN_MAX: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct TakenAddresses {
    in_options: BTreeSet<u128>,
    /// Those of frontends and relays. They are kept until the process exits.
    seen: BTreeSet<u128>,
    /// The relays among them that this frontend has heard from.
    pub(super) relays: Vec<u128>,
}

impl TakenAddresses {
    pub(super) fn set_network(&mut self, network: &Network) {
        self.in_options = network.addresses_in_options();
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
