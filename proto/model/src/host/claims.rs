//! Finds the clashes between a host and a set of hosts that are not in the store's tables.

use super::key::HostKey;
use super::record::Host;
use leasehold_proto::types::Prefix;
use std::collections::BTreeMap;

/// The keys and addresses of hosts that do not clash with each other.
#[derive(Default)]
pub struct HostClaims<'h> {
    keys: BTreeMap<HostKey, &'h Host>,
    /// By first address.
    prefixes: BTreeMap<u128, (Prefix, &'h Host)>,
}

impl<'h> HostClaims<'h> {
    pub fn add(&mut self, host: &'h Host) {
        self.keys.extend(host.key.variants().map(|key| (key, host)));
        for &prefix in &host.fixed {
            self.prefixes.insert(prefix.bits(), (prefix, host));
        }
    }

    /// The hosts that match the same client as `host`. They may be repeated.
    pub fn with_client_of(&self, host: &Host) -> impl Iterator<Item = &'h Host> {
        host.key
            .variants()
            .filter_map(|key| self.keys.get(&key).copied())
    }

    /// The addresses and prefixes that overlap those of `host`, each with its host.
    pub fn overlapping(&self, host: &Host) -> impl Iterator<Item = (Prefix, &'h Host)> {
        host.fixed.iter().flat_map(|&prefix| {
            let below = self.prefixes.range(..=prefix.last_bits()).rev();
            below
                .map(|(_, claim)| *claim)
                .take_while(move |(other, _)| other.overlaps(prefix))
        })
    }
}
