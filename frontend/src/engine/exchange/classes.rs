//! Which classes a client belongs to: compares what the client and its relays say, octet for octet, with the
//! configuration (SV-157).
//!
//! Owns the reading of each field. Does not know what follows from a class. If several relays say something of the
//! client, the relay nearest to the client counts; a relay's address counts at every level. The work is bounded by the
//! configuration and by the codec's bounds. Without configured classes there is no work, and up to four matching
//! classes allocate nothing. Source: RFC 9915 §21.15, §21.16, RFC 5970 §3.3, RFC 4649, RFC 4580, RFC 6939.

use crate::codec::{ClientMessage, RelayChain, RelayLevel};
use crate::engine::Packet;
use leasehold_proto::host::Host;
use leasehold_proto::lifetimes::LifetimeWish;
use leasehold_proto::network::{ClientField, ClientTest, Network};
use smallvec::SmallVec;
use std::sync::Arc;

/// Positions of the classes to which a client belongs, in the order of the configuration.
pub(super) type Classes = SmallVec<[usize; 4]>;

/// What the configuration says of a client.
pub(super) struct Admitted {
    /// The hash by which its leases are found.
    pub(super) client_hash: u64,
    pub(super) host: Option<Arc<Host>>,
    pub(super) classes: Classes,
}

/// What is known of the sender of a message.
#[derive(Clone, Copy)]
pub(super) struct Sender<'a, 'm> {
    pub(super) message: &'a ClientMessage<'m>,
    pub(super) relay: Option<&'a RelayChain<'m>>,
    pub(super) packet: &'a Packet<'a>,
}

/// The classes of a configuration, indexed for the packet path.
#[derive(Debug)]
pub(in crate::engine) struct ClassIndex {
    /// By position of the class: its name and all tests that must hold, each with its values sorted.
    tests: Vec<(String, Vec<ClientTest>)>,
}

impl ClassIndex {
    /// Sorts the values of all tests for binary search: there may be as many values as clients.
    pub(super) fn new(network: &Network) -> Self {
        let sorted = |test: &ClientTest| {
            let mut test = test.clone();
            test.values.sort_unstable();
            test
        };
        Self {
            tests: network
                .classes
                .iter()
                .map(|class| (class.name.clone(), class.tests.iter().map(sorted).collect()))
                .collect(),
        }
    }

    /// The classes of a client. A client without a Client ID has none: it gets only what every client gets (SV-351).
    pub(super) fn of(&self, sender: Sender<'_, '_>, host: Option<&Host>) -> Classes {
        if self.tests.is_empty() || sender.message.client_id.is_none() {
            return Classes::new();
        }
        let named = host.map_or(&[][..], |host| &host.settings().classes);
        let is_member = |name, tests: &[ClientTest]| {
            named.contains(name) || !tests.is_empty() && tests.iter().all(|test| passes(test, sender))
        };
        let members = self.tests.iter().enumerate().filter(|(_, (name, tests))| is_member(name, tests));
        members.map(|(at, _)| at).collect()
    }
}

/// The clients for which a link, pool or option is meant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::engine) enum Audience {
    /// All clients.
    All,
    /// Members of one of the classes at these positions.
    Classes(Box<[usize]>),
}

impl Audience {
    /// The audience with these class names. An empty list means all clients.
    pub(super) fn new(network: &Network, names: &[String]) -> Self {
        if names.is_empty() {
            return Self::All;
        }
        let at = |name: &String| network.classes.iter().position(|class| class.name == *name);
        Self::Classes(names.iter().filter_map(at).collect())
    }

    /// Whether a client of these classes belongs to the audience.
    pub(super) fn includes(&self, classes: &[usize]) -> bool {
        match self {
            Self::All => true,
            Self::Classes(wanted) => classes.iter().any(|at| wanted.contains(at)),
        }
    }
}

/// The lifetimes that a host and its classes ask for. For each lifetime, the first one that sets it wins.
pub(super) fn lifetimes_of(network: &Network, Admitted { host, classes, .. }: &Admitted) -> LifetimeWish {
    let mut wish = host.as_ref().map(|host| host.settings().lifetimes).unwrap_or_default();
    for class in classes.iter().map(|at| &network.classes[*at].lifetimes) {
        wish.preferred = wish.preferred.or(class.preferred);
        wish.valid = wish.valid.or(class.valid);
    }
    wish
}

fn passes(test: &ClientTest, Sender { message, relay, packet }: Sender<'_, '_>) -> bool {
    let is = |said: &[u8]| test.values.binary_search_by(|value| value.as_slice().cmp(said)).is_ok();
    let levels = relay.map(RelayChain::levels).unwrap_or_default();
    let innermost = |said: for<'l> fn(&RelayLevel<'l>) -> Option<&'l [u8]>| {
        levels.iter().rev().find_map(said).is_some_and(is)
    };
    match test.field {
        ClientField::Unspecified => false,
        ClientField::Duid => message.client_id.is_some_and(is),
        // A value is an enterprise number followed by one item of that enterprise's Vendor Class.
        ClientField::VendorClass => message.has_vendor_class(|enterprise, item| {
            let said = || enterprise.iter().chain(item);
            test.values.binary_search_by(|value| value.iter().cmp(said())).is_ok()
        }),
        ClientField::UserClass => message.has_user_class(is),
        ClientField::Architecture => message.architectures().iter().any(|kind| is(kind)),
        ClientField::LinkLayer => relay.and_then(RelayChain::client_link_layer).is_some_and(is),
        ClientField::Relay => {
            let inner = levels.split_last().map(|(_, outer)| outer).unwrap_or_default();
            relay.is_some() && is(&packet.source.octets())
                || inner.iter().any(|outer| is(&outer.header.peer_address.octets()))
        }
        ClientField::RelayId => innermost(|level| level.relay_id),
        ClientField::InterfaceId => innermost(|level| level.interface_id),
        ClientField::RemoteId => innermost(|level| level.remote_id),
        ClientField::SubscriberId => innermost(|level| level.subscriber_id),
    }
}
