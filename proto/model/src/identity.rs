//! The rule for "the same subscriber", shared by pool leases, reservations and the answers to lookups
//! (docs/design/safety.md#lines).

use leasehold_proto::lease::{LeaseExtra, RelayData};
use leasehold_proto::types::BindingKey;
use leasehold_proto::v1;
use smallvec::SmallVec;
use std::net::Ipv6Addr;

use crate::line::{IdentifyBy, Line};
use crate::relay_path::{self, REMOTE_ID, SUBSCRIBER_ID};

/// What tells routers apart that leave the factory with the same DUID.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Device {
    /// Unspecified if it is unknown.
    address: Ipv6Addr,
    /// As reported by the relay, without the hardware type. Empty if it is unknown.
    link_layer: SmallVec<u8, 8>,
}

impl Device {
    /// `link_layer` is the value of the Client Link-Layer Address option.
    #[must_use]
    pub fn new(address: Ipv6Addr, link_layer: Option<&[u8]>) -> Self {
        let link_layer = link_layer.and_then(|typed| typed.get(2..));
        Self {
            address,
            link_layer: link_layer.unwrap_or_default().into(),
        }
    }

    fn of(relay: RelayData<'_>) -> Self {
        Self::new(relay.peer_address, relay_path::link_layer(relay))
    }

    /// The device that has a lease. `None` for an imported lease, whose relay data may be months old.
    #[must_use]
    pub fn of_lease(relay: RelayData<'_>) -> Option<Self> {
        let is_imported = relay.relay_source.is_none() && !relay.relay_chain.is_empty();
        (!is_imported).then(|| Self::of(relay))
    }

    /// Whether nothing shows that they are two devices.
    #[must_use]
    pub fn may_be(&self, other: &Self) -> bool {
        let is_unknown = self.address.is_unspecified() || other.address.is_unspecified();
        (is_unknown || self.address == other.address) && agree(&self.link_layer, &other.link_layer)
    }
}

/// What a message or a record says about its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity<'a> {
    pub duid: &'a [u8],
    /// `None` if it is unknown, as for a lease that was imported without it.
    pub relay: Option<RelayData<'a>>,
    pub(crate) is_format_6: bool,
}

impl<'a> Identity<'a> {
    #[must_use]
    pub fn new(duid: &'a [u8], relay: Option<RelayData<'a>>) -> Self {
        Self {
            duid,
            relay,
            is_format_6: false,
        }
    }

    /// The client of a lease or an update.
    #[must_use]
    pub fn of(binding: &'a BindingKey, extra: Option<&'a LeaseExtra>) -> Self {
        Self::new(binding.duid.as_bytes(), extra.and_then(LeaseExtra::relay))
    }

    #[must_use]
    pub fn of_query(query: &'a v1::HostQuery) -> Self {
        Self::new(&query.duid, query.relay_data())
    }

    /// Makes comparisons use only the evidence that entries of log format 6 are applied with.
    #[must_use]
    pub fn in_format_6(self) -> Self {
        Self {
            is_format_6: true,
            ..self
        }
    }

    /// Whether both are one device, wherever it is plugged in.
    #[must_use]
    pub fn is_same_router(self, other: Identity<'_>) -> bool {
        let Some((own, others)) = self.relay.zip(other.relay) else {
            return self.duid == other.duid;
        };
        if self.is_format_6 || other.is_format_6 {
            return self.duid == other.duid && own.peer_address == others.peer_address;
        }
        self.duid == other.duid && Device::of(own).may_be(&Device::of(others))
    }

    /// Whether two relays that have ports with one name may both be forwarding this router's messages.
    #[must_use]
    pub fn is_heard_twice(self, other: Identity<'_>) -> bool {
        if !self.is_same_router(other) {
            return false;
        }
        let Some((own, others)) = self.relay.zip(other.relay) else {
            return true;
        };

        let is_same = |code| {
            agree(
                relay_path::nearest(own, code),
                relay_path::nearest(others, code),
            )
        };
        self.is_format_6 || other.is_format_6 || is_same(REMOTE_ID) && is_same(SUBSCRIBER_ID)
    }

    /// Whether both may use one lease. Without a `setting`, the DUID decides. With one, any evidence of two subscribers
    /// outranks evidence of one.
    #[must_use]
    pub fn is_same_subscriber(self, other: Identity<'_>, setting: Option<&IdentifyBy>) -> bool {
        let Some(setting) = setting else {
            return self.duid == other.duid;
        };
        // This spares nearly every renewal the parsing below.
        if (self.duid, self.relay) == (other.duid, other.relay) {
            return true;
        }

        let is_format_6 = self.is_format_6 || other.is_format_6;
        let line_of = |client: Identity<'_>| {
            let line = setting.line_of_lease(client.relay, client.duid);
            if is_format_6 {
                line.map(Line::in_format_6)
            } else {
                line
            }
        };
        let (own, others) = match line_of(self).zip(line_of(other)) {
            Some(lines) => lines,
            None if is_format_6 => return self.duid == other.duid,
            None => return self.duid == other.duid && self.may_be_device_of(other),
        };

        // Behind another relay, the same port name is another line, unless one router is heard through both.
        let is_same_relay =
            own.scope == others.scope || own.scope.is_empty() || others.scope.is_empty();
        own.value == others.value && (is_same_relay || self.is_heard_twice(other))
    }

    fn may_be_device_of(self, other: Identity<'_>) -> bool {
        let own = self.relay.and_then(Device::of_lease);
        let others = other.relay.and_then(Device::of_lease);
        own.zip(others)
            .is_none_or(|(own, others)| own.may_be(&others))
    }
}

/// Whether two values are equal, or one is unknown.
fn agree(one: &[u8], other: &[u8]) -> bool {
    one.is_empty() || other.is_empty() || one == other
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A router's DUID and link-local address, and its relay and port. Port 0 has no Interface-Id.
    fn query([duid, peer, relay, port]: [u8; 4]) -> v1::HostQuery {
        let mut relay_chain = [&[12, 0][..], &[relay; 16], &[peer; 16]].concat();
        if port != 0 {
            relay_chain.extend([0, 18, 0, 1, port, 0, 38, 0, 1, port]);
        }
        let relay = RelayData {
            peer_address: Ipv6Addr::from([peer; 16]),
            relay_chain: &relay_chain,
            relay_source: Some((Ipv6Addr::LOCALHOST, 547)),
        };
        v1::HostQuery {
            duid: vec![0, 4, duid],
            relay: Some(relay.into()),
            ..Default::default()
        }
    }

    #[test]
    fn a_line_is_one_subscriber_whatever_its_routers_are_called() {
        let imported = |duid: &[u8]| v1::HostQuery {
            duid: duid.to_vec(),
            ..Default::default()
        };
        let first = query([1, 1, 1, 1]);
        let first = Identity::of_query(&first);

        // The same router, and the same subscriber by DUID, by Interface-Id and by Subscriber-Id.
        for (what, other, expected) in [
            ("a renewal", query([1, 1, 1, 1]), [true, true, true, true]),
            (
                "a replacement",
                query([2, 2, 1, 1]),
                [false, false, true, true],
            ),
            (
                "a redundant relay",
                query([1, 1, 2, 1]),
                [true, true, true, true],
            ),
            (
                "a factory DUID",
                query([1, 2, 2, 1]),
                [false, true, false, true],
            ),
            (
                "a common link-local address",
                query([2, 1, 2, 1]),
                [false, false, false, true],
            ),
            ("a move", query([1, 1, 1, 2]), [true, true, false, false]),
            (
                "no identifier",
                query([1, 1, 1, 0]),
                [true, true, true, true],
            ),
            (
                "a factory DUID without one",
                query([1, 2, 1, 0]),
                [false, true, false, false],
            ),
            (
                "a stranger without one",
                query([2, 2, 1, 0]),
                [false, false, false, false],
            ),
            (
                "an imported DUID",
                imported(&[0, 4, 1]),
                [true, true, true, true],
            ),
            (
                "an imported line",
                imported(&[0, 0, 1]),
                [false, false, true, true],
            ),
        ] {
            let other = Identity::of_query(&other);
            for (a, b) in [(first, other), (other, first)] {
                let by = |name| a.is_same_subscriber(b, IdentifyBy::named(name).as_ref());
                assert_eq!(
                    [
                        a.is_same_router(b),
                        by(""),
                        by("interface_id"),
                        by("subscriber_id")
                    ],
                    expected,
                    "{what}"
                );
            }
        }
    }
}
