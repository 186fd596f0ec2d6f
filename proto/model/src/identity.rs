//! The rule for "the same subscriber", shared by pool leases, reservations and the answers to lookups
//! (docs/design/safety.md#lines).

use leasehold_proto::lease::{LeaseExtra, RelayData};
use leasehold_proto::types::BindingKey;
use leasehold_proto::v1;

use crate::line::IdentifyBy;

/// What a message or a record says about its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity<'a> {
    pub duid: &'a [u8],
    /// `None` if it is unknown, as for a lease that was imported without it.
    pub relay: Option<RelayData<'a>>,
}

impl<'a> Identity<'a> {
    /// The client of a lease or an update.
    #[must_use]
    pub fn of(binding: &'a BindingKey, extra: Option<&'a LeaseExtra>) -> Self {
        Self {
            duid: binding.duid.as_bytes(),
            relay: extra.and_then(LeaseExtra::relay),
        }
    }

    #[must_use]
    pub fn of_query(query: &'a v1::HostQuery) -> Self {
        Self {
            duid: &query.duid,
            relay: query.relay_data(),
        }
    }

    /// Whether both are one device, wherever it is plugged in. Routers that leave the factory with the same DUID still
    /// have their own link-local addresses.
    #[must_use]
    pub fn is_same_router(self, other: Identity<'_>) -> bool {
        let relays = self.relay.zip(other.relay);
        self.duid == other.duid
            && relays.is_none_or(|(own, others)| own.peer_address == others.peer_address)
    }

    /// Whether both may use one lease. Without a `setting`, or if either lacks its identifier, the DUID decides.
    #[must_use]
    pub fn is_same_subscriber(self, other: Identity<'_>, setting: Option<&IdentifyBy>) -> bool {
        // This spares nearly every renewal the parsing below.
        if self == other {
            return true;
        }

        let own = setting.and_then(|setting| setting.line_of_lease(self.relay, self.duid));
        let others = setting.and_then(|setting| setting.line_of_lease(other.relay, other.duid));
        let Some((own, others)) = own.zip(others) else {
            return self.duid == other.duid;
        };

        // Behind another relay, the same port name is another line, unless one router is heard through both.
        let is_same_relay =
            own.scope == others.scope || own.scope.is_empty() || others.scope.is_empty();
        own.value == others.value && (is_same_relay || self.is_same_router(other))
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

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
