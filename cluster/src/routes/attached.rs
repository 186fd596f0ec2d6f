//! Finds the interface of a link for `--interface` arguments that contain a wildcard.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_frontend::io::InterfaceName;
use leasehold_frontend_core::engine::Interface;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::HeldLease;
use nix::ifaddrs::InterfaceAddress;

/// A link, or [`Interface::ANY_LINK`], and its interfaces.
pub(super) type Attachment = (String, InterfaceName);

pub(super) fn has_wildcard((link, name): &Attachment) -> bool {
    link == Interface::ANY_LINK || name.is_pattern()
}

/// The interfaces that match the arguments.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Candidates {
    /// The link argument, name and on-link prefix for each routable address.
    addresses: Vec<(String, String, Prefix)>,
    /// The interface of each link that has only one.
    only: BTreeMap<String, String>,
}

impl Candidates {
    pub(super) fn read(arguments: &[Attachment]) -> Self {
        let mut addresses = Vec::new();
        let mut names = BTreeMap::<&String, BTreeSet<String>>::new();
        for (link, name) in arguments.iter().filter(|argument| has_wildcard(argument)) {
            for found in nix::ifaddrs::getifaddrs().into_iter().flatten() {
                let Some(prefix) = prefix_of(&found) else {
                    continue;
                };
                if !name.matches(&found.interface_name) {
                    continue;
                }
                if !prefix.ip().is_unicast_link_local() {
                    addresses.push((link.clone(), found.interface_name.clone(), prefix));
                }
                names.entry(link).or_default().insert(found.interface_name);
            }
        }

        names.retain(|_, names| names.len() == 1);
        let only = names
            .into_iter()
            .filter_map(|(link, mut names)| Some((link.clone(), names.pop_first()?)));
        Self {
            addresses,
            only: only.collect(),
        }
    }

    /// The interfaces with an address on the lease's link.
    pub(super) fn by_address(&self, lease: &HeldLease) -> BTreeSet<&String> {
        let Ok(address) = lease.link_address[..].try_into().map(u128::from_be_bytes) else {
            return BTreeSet::new();
        };
        let is_on_link = |(link, _, prefix): &&(String, String, Prefix)| {
            prefix.contains(Prefix::address(address))
                && (*link == lease.link || link == Interface::ANY_LINK)
        };
        self.addresses
            .iter()
            .filter(is_on_link)
            .map(|(_, name, _)| name)
            .collect()
    }

    /// The interface of a link that has only one.
    pub(super) fn only_of(&self, link: &str) -> Option<&String> {
        self.only.get(link)
    }
}

fn prefix_of(found: &InterfaceAddress) -> Option<Prefix> {
    let address = found.address?.as_sockaddr_in6()?.ip();
    let mask = found.netmask?.as_sockaddr_in6()?.ip();
    Prefix::containing(address.to_bits(), mask.to_bits().count_ones()).ok()
}
