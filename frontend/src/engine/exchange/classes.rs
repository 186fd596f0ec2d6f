//! Which classes a client belongs to: compares what the client and its relays say, octet for octet, with the
//! configuration, and has its expressions judged (SV-157).
//!
//! Owns the reading of each field. Does not know what follows from a class. If several relays say something of the
//! client, the relay nearest to the client counts; a relay's address counts at every level. The work is bounded by the
//! configuration and by the codec's bounds. Without configured classes there is no work, and up to four matching
//! classes allocate nothing. Source: RFC 9915 §21.15, §21.16, RFC 5970 §3.3, RFC 4649, RFC 4580, RFC 6939.

use super::traced;
use crate::codec::{ClientMessage, Discard, RelayChain, RelayLevel};
use crate::engine::{Interface, Packet};
use leasehold_proto::expression::{Facts, Judge, RelayFacts};
use leasehold_proto::host::Host;
use leasehold_proto::lifetimes::LifetimeWish;
use leasehold_proto::network::{ClientField, ClientTest, Limits, Link, Network};
use leasehold_proto::v1::TraceEvent;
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
    /// Its limits, if they are not those of its link.
    pub(super) limits: Option<Limits>,
}

/// What the server knows of a client, beside its message.
#[derive(Clone, Copy)]
pub(super) struct Standing<'a> {
    pub(super) network: &'a Network,
    pub(super) interfaces: &'a [Interface],
    pub(super) link: &'a Link,
    pub(super) host: Option<&'a Host>,
    /// Once its leases are chosen: the classes that were found before, and the names of the leases' pools.
    pub(super) leased: Option<(&'a [usize], &'a [&'a str])>,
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
    /// By position of the class: all tests of fields that must hold, each with its values sorted.
    tests: Vec<Vec<ClientTest>>,
    /// Whether any class is judged only once the leases are chosen.
    pub(super) needs_pools: bool,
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
            tests: network.classes.iter().map(|class| class.tests.iter().map(sorted).collect()).collect(),
            needs_pools: network.classes.iter().any(|class| class.needs_pools),
        }
    }

    /// The classes of a client. A client without a Client ID has none: it gets only what every client gets (SV-351).
    #[inline]
    pub(super) fn of(
        &self,
        sender: Sender<'_, '_>,
        standing: Standing<'_>,
        event: Option<&mut TraceEvent>,
    ) -> Result<Classes, Discard> {
        if self.tests.is_empty() || sender.message.client_id.is_none() {
            return Ok(Classes::new());
        }
        self.judge(sender, standing, event)
    }

    fn judge(
        &self,
        sender: Sender<'_, '_>,
        standing: Standing<'_>,
        mut event: Option<&mut TraceEvent>,
    ) -> Result<Classes, Discard> {
        let levels = sender.relay.map(RelayChain::levels).unwrap_or_default();
        let relays: SmallVec<[_; 2]> = levels.iter().map(relay_facts).collect();
        let facts = facts(sender, &standing, &relays);
        // Explanations have a judge of their own, so that a trace does not change what a message may cost.
        let (mut judge, mut explainer) = (Judge::new(&facts), Judge::new(&facts));
        let named = standing.host.map_or(&[][..], |host| &host.settings().classes);
        for (at, (class, tests)) in standing.network.classes.iter().zip(&self.tests).enumerate() {
            if class.needs_pools != standing.leased.is_some() {
                judge
                    .classes
                    .extend(standing.leased.is_some_and(|(before, _)| before.contains(&at)).then_some(at));
                continue;
            }
            let is_named = named.contains(&class.name);
            let failed = tests.iter().find(|test| is_named || !passes(test, sender));
            let expression = class.expression.as_ref().filter(|_| !is_named && failed.is_none());
            let holds =
                expression.map_or(Ok(failed.is_none() && !tests.is_empty()), |test| judge.holds(test));
            let is_member = is_named || holds == Ok(true);
            if let Some(event) = event.as_deref_mut() {
                explainer.classes.clone_from(&judge.classes);
                let parts = expression.map(|test| explainer.explain(test)).unwrap_or_default();
                traced::class(event, class, is_member, (is_named, failed), parts);
            }
            holds.map_err(|_| Discard::TestsTooCostly)?;
            judge.classes.extend(is_member.then_some(at));
        }
        Ok(judge.classes)
    }
}

/// The value of the link's rule for names, if it has one.
pub(super) fn name_by_rule(
    sender: Sender<'_, '_>,
    standing: &Standing<'_>,
    classes: &Classes,
) -> Option<Vec<u8>> {
    let rule = standing.link.names.as_ref()?.rule.as_ref()?;
    let levels = sender.relay.map(RelayChain::levels).unwrap_or_default();
    let relays: SmallVec<[_; 2]> = levels.iter().map(relay_facts).collect();
    let facts = facts(sender, standing, &relays);
    let mut judge = Judge::new(&facts);
    judge.classes.clone_from(classes);
    judge.value_of(rule)
}

fn relay_facts<'m>(level: &RelayLevel<'m>) -> RelayFacts<'m> {
    RelayFacts {
        link_address: level.header.link_address.octets(),
        peer_address: level.header.peer_address.octets(),
        options: level.options.as_bytes(),
    }
}

fn facts<'a>(
    Sender { message, packet, .. }: Sender<'a, '_>,
    standing: &Standing<'a>,
    relays: &'a [RelayFacts<'a>],
) -> Facts<'a> {
    let interface = standing.interfaces.iter().find(|interface| interface.index == packet.interface_index);
    Facts {
        message_type: message.kind.to_wire(),
        transaction_id: message.transaction_id.0,
        options: message.options.as_bytes(),
        relays,
        interface: interface.map_or("", |interface| &interface.name),
        source: packet.source.octets(),
        destination: packet.destination.octets(),
        len: packet.bytes.len(),
        link: &standing.link.name,
        is_known: standing.host.is_some(),
        pools: standing.leased.map_or(&[], |(_, pools)| pools),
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

/// The limits of a client on its link, if any of its classes has some. For each limit, the first one that sets it wins.
pub(super) fn limits_of(network: &Network, link: &Link, classes: &[usize]) -> Option<Limits> {
    let said = classes.iter().rev().filter_map(|at| network.classes[*at].limits.as_ref());
    said.fold(None, |limits, said| Some(limits.unwrap_or(link.limits).with(Some(said))))
}

/// The Preference of the first of these classes that has one.
pub(super) fn preference_of(network: &Network, classes: &[usize]) -> Option<u8> {
    classes.iter().find_map(|at| network.classes[*at].preference)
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
