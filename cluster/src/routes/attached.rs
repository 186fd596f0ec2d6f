//! Finds the interface of a link for `--interface` arguments that contain a wildcard.

use leasehold_frontend::io::InterfaceName;
use leasehold_frontend_core::engine::Interface;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::HeldLease;

/// A link, or [`Interface::ANY_LINK`], and its interfaces.
pub(super) type Attachment = (String, InterfaceName);

pub(super) fn has_wildcard((link, name): &Attachment) -> bool {
    link == Interface::ANY_LINK || name.is_pattern()
}

/// The link argument, name and on-link prefix for each address of the matching interfaces.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Candidates(Vec<(String, String, Prefix)>);

impl Candidates {
    pub(super) fn read(arguments: &[Attachment]) -> Self {
        let of_argument = |(link, name): Attachment| {
            nix::ifaddrs::getifaddrs().into_iter().flatten().filter_map(move |found| {
                let [address, mask] =
                    [found.address?, found.netmask?].map(|ip| Some(ip.as_sockaddr_in6()?.ip().to_bits()));
                let prefix = Prefix::containing(address?, mask?.count_ones()).ok()?;
                name.matches(&found.interface_name).then(|| (link.clone(), found.interface_name, prefix))
            })
        };
        Self(
            arguments
                .iter()
                .filter(|argument| has_wildcard(argument))
                .cloned()
                .flat_map(of_argument)
                .collect(),
        )
    }

    /// The interface with an address on the lease's link, or else the only one that was given for that link.
    pub(super) fn interface_of(&self, lease: &HeldLease) -> Option<&String> {
        let address =
            lease.link_address[..].try_into().map(|bytes| Prefix::address(u128::from_be_bytes(bytes)));
        let by_address = self.0.iter().find(|(link, _, prefix)| {
            address.is_ok_and(|address| prefix.contains(address))
                && !prefix.ip().is_unicast_link_local()
                && (*link == lease.link || link == Interface::ANY_LINK)
        });
        let mut given = self.0.iter().filter(|(link, ..)| *link == lease.link).map(|(_, name, _)| name);
        by_address
            .map(|(_, name, _)| name)
            .or_else(|| given.next().filter(|first| given.all(|name| name == *first)))
    }
}
