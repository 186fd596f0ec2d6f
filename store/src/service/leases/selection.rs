//! Selects the leases for a query or watch, and converts them to their wire form.

use std::collections::BTreeSet;

use leasehold_model::network::Network;
use leasehold_model::relay_path::{self, RELAY_ID, REMOTE_ID};
use leasehold_proto::lease::Lease;
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{BindingKey, IaKind, LinkId, Prefix};
use leasehold_proto::v1::lease_selection::By;
use leasehold_proto::{convert, v1};
use leasehold_store_core::machine::Machine;
use leasehold_store_formats::wall_clock::WallClock;
use tonic::Status;

use crate::replica::recent::EntryStamp;

/// An index key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Key<'k> {
    Link(LinkId),
    Duid(&'k [u8]),
    /// The code and value of a relay option.
    RelayOption(u16, &'k [u8]),
}

pub(super) fn keys_of(lease: &Lease) -> impl Iterator<Item = Key<'_>> {
    let relay = lease.extra.as_ref().and_then(|extra| extra.relay());
    let relay_keys = relay
        .into_iter()
        .flat_map(relay_path::identifiers)
        .map(|(code, value)| Key::RelayOption(code, value));
    [
        Key::Link(lease.binding.link),
        Key::Duid(lease.binding.duid.as_bytes()),
    ]
    .into_iter()
    .chain(relay_keys)
}

/// The link-address under which a lease was relayed.
pub(super) fn link_address_of(lease: &Lease) -> Option<Prefix> {
    let path = relay_path::parse(lease.extra.as_ref()?.relay()?)?;
    Some(Prefix::address(u128::from_be_bytes(
        path.link_address.try_into().ok()?,
    )))
}

/// An address on the segment where a lease is in use.
fn place_of(lease: &Lease) -> Option<Prefix> {
    match lease.binding.kind {
        IaKind::Na => Some(lease.prefix),
        IaKind::Pd => link_address_of(lease),
    }
}

pub(super) fn no_link(address: Prefix) -> Status {
    Status::not_found(format!("{} is not on any configured link", address.ip()))
}

#[derive(Debug, Clone)]
pub(super) struct Selection {
    pub(super) address: Option<Prefix>,
    by: Option<By>,
    /// `None` selects all links.
    pub(super) links: Option<BTreeSet<LinkId>>,
    /// The requested link-address, if the network has `select` rules. Only the leases show which links those rules
    /// choose for it.
    pub(super) relayed_under: Option<Prefix>,
    /// On a link with `prefix_per_relay`, the prefix of the requested link-address.
    segment: Option<Prefix>,
    only_prefixes: bool,
}

impl Selection {
    /// Fails if an address is invalid or cannot belong to any configured link.
    pub(super) fn read(
        wire: Option<v1::LeaseSelection>,
        machine: &Machine,
    ) -> Result<Self, Status> {
        let v1::LeaseSelection {
            by,
            link_address,
            only_prefixes,
        } = wire.unwrap_or_default();

        let read = |bytes: &[u8], field| {
            convert::address(bytes, field)
                .map(Prefix::address)
                .map_err(|error| Status::invalid_argument(error.to_string()))
        };
        let link_at = |address: Prefix| {
            let network = machine.network();
            let link = network
                .and_then(|network| network.link_at(address))
                .map(|link| link.id);
            link.ok_or_else(|| no_link(address))
        };

        let link_address = (!link_address.is_empty())
            .then(|| read(&link_address, "link_address"))
            .transpose()?;
        let rules = || {
            let links = machine
                .network()
                .into_iter()
                .flat_map(|network| &network.links);
            links.flat_map(|link| link.selectors.iter().map(|rule| (link.id, rule)))
        };
        let relayed_under = if rules().next().is_some() {
            link_address
        } else {
            None
        };
        let links = link_address.map(|address| match link_at(address) {
            Err(_) if relayed_under.is_some() => Ok(rules()
                .filter(|(_, rule)| rule.relay == Some(address.bits()))
                .map(|(link, _)| link)
                .collect()),
            link => link.map(|link| BTreeSet::from([link])),
        });
        let links = links.transpose()?;
        let segment = link_address.and_then(|address| {
            let link = machine.network()?.link_at(address)?;
            link.segment_of(|| Some(address.bits()))
        });

        let address = if let Some(By::Address(bytes)) = &by {
            Some(read(bytes, "address")?)
        } else {
            None
        };

        // An unknown address is an error only if it is on no link either.
        let is_known = |address: &Prefix| {
            machine
                .network()
                .is_some_and(|network| network.pools_at(*address).next().is_some())
                || machine.reservations_at(*address).next().is_some()
                || machine.lease_covering(address.bits()).is_some()
        };
        if let Some(address) = address.filter(|address| links.is_none() && !is_known(address)) {
            link_at(address)?;
        }

        Ok(Self {
            address,
            by,
            links,
            relayed_under,
            segment,
            only_prefixes,
        })
    }

    /// Selects all leases of a client on its link.
    pub(super) fn for_client(&self, binding: &BindingKey) -> Self {
        Self {
            address: None,
            by: Some(By::Duid(binding.duid.as_bytes().to_vec())),
            links: Some([binding.link].into()),
            relayed_under: None,
            ..*self
        }
    }

    /// The client or relay identifier that all selected leases share.
    pub(super) fn key(&self) -> Option<Key<'_>> {
        match &self.by {
            Some(By::Duid(duid)) => Some(Key::Duid(duid)),
            Some(By::RelayId(id)) => Some(Key::RelayOption(RELAY_ID, id)),
            Some(By::RemoteId(id)) => Some(Key::RelayOption(REMOTE_ID, id)),
            Some(By::Address(_)) | None => None,
        }
    }

    pub(super) fn matches(&self, lease: &Lease) -> bool {
        (!self.only_prefixes || lease.binding.kind == IaKind::Pd)
            && (self
                .links
                .as_ref()
                .is_none_or(|links| links.contains(&lease.binding.link))
                || self
                    .relayed_under
                    .is_some_and(|address| link_address_of(lease) == Some(address)))
            && self
                .segment
                .is_none_or(|segment| place_of(lease).is_some_and(|place| segment.contains(place)))
            && self
                .address
                .is_none_or(|address| lease.prefix.contains(address))
            && self
                .key()
                .is_none_or(|key| keys_of(lease).any(|other| other == key))
    }
}

pub(super) fn chunk(at: EntryStamp, leases: Vec<v1::HeldLease>, is_latest: bool) -> v1::LeasePiece {
    v1::LeasePiece {
        revision: Some(at.revision()),
        unix_ms: at.unix_ms,
        leases,
        is_latest,
        age_ms: 0,
        is_incomplete: false,
    }
}

/// How long a client has been silent at an entry, including outages. A wall clock that was set back does not shorten it.
fn silence_ms(
    contact: ClusterTime,
    contact_unix_ms: u64,
    at: EntryStamp,
    wall_clock: &WallClock,
) -> u64 {
    let written_ms = at.written_unix_ms(wall_clock).unwrap_or(0);
    let contact_ms = contact.as_millis();
    let contact_unix_ms = match contact_unix_ms {
        0 => wall_clock.unix_ms(contact_ms).unwrap_or(written_ms),
        recorded => recorded,
    };

    let on_wall = written_ms.saturating_sub(contact_unix_ms);
    on_wall.max(at.time.as_millis().saturating_sub(contact_ms))
}

/// Converts a lease with its remaining lifetimes at an entry, which are zero if it has `ended`.
pub(super) fn to_wire(
    lease: &Lease,
    ended: bool,
    network: Option<&Network>,
    at: EntryStamp,
    wall_clock: &WallClock,
) -> v1::HeldLease {
    let now = at.time;
    let valid = match lease.valid_until {
        _ if ended => Lifetime::ZERO,
        ClusterTime::NEVER => Lifetime::INFINITE,
        until => Lifetime::from_duration_floor(until.saturating_since(now)).min(lease.valid),
    };
    let elapsed_secs =
        Lifetime::from_duration_floor(now.saturating_since(lease.client_last_contact)).to_wire();
    let preferred_secs = lease
        .preferred
        .finite_secs()
        .map_or(u32::MAX, |secs| secs.saturating_sub(elapsed_secs));
    let silent_ms = silence_ms(
        lease.client_last_contact,
        lease.contact_unix_ms,
        at,
        wall_clock,
    );

    let link = network.and_then(|network| network.link(lease.binding.link));
    let path = lease
        .extra
        .as_ref()
        .and_then(|extra| relay_path::parse(extra.relay()?));
    let from_relay = path
        .as_ref()
        .map(|path| path.link_address.clone())
        .filter(|address| !address.is_empty());
    let from_link = link
        .and_then(|link| {
            let segment = link.segment_of(|| Some(place_of(lease)?.bits()));
            segment.or(link.prefixes.first().copied())
        })
        .map(|prefix| prefix.ip().octets().to_vec());

    let v1::Lease {
        relay,
        name,
        server_interface,
        ..
    } = lease.into();
    v1::HeldLease {
        prefix: Some(lease.prefix.into()),
        duid: lease.binding.duid.as_bytes().to_vec(),
        kind: v1::IaKind::from(lease.binding.kind).into(),
        iaid: lease.binding.iaid.0,
        link: link.map(|link| link.name.clone()).unwrap_or_default(),
        link_address: from_link.or(from_relay).unwrap_or_default(),
        pool: network
            .and_then(|network| pool_prefix(network, lease.prefix))
            .map(Into::into),
        preferred_left_secs: preferred_secs.min(valid.to_wire()),
        valid_left_secs: valid.to_wire(),
        silent_secs: u32::try_from(silent_ms / 1000).unwrap_or(u32::MAX),
        silent_ms,
        relay,
        path,
        name: name.filter(|name| !name.is_cleared()),
        ended,
        server_interface,
        info: None,
    }
}

/// The prefix that exactly covers a lease's pool, if there is one.
fn pool_prefix(network: &Network, lease: Prefix) -> Option<Prefix> {
    let geometry = &network.pools_at(lease).next()?.geometry;
    let first = geometry.first_bits();
    let last = geometry.last_bits();
    Prefix::new(first, (first ^ last).leading_zeros())
        .ok()
        .filter(|whole| whole.last_bits() == last && whole.contains(lease))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_includes_an_earlier_outage_after_the_node_restarts() {
        let contact = ClusterTime::from_millis(1000);
        let contact_unix_ms = 1_800_000_000_000;

        // Cluster time did not advance in the hour before this entry.
        let entry_ms = 2000;
        let written_ms = contact_unix_ms + 3_600_000;
        let wall_clock = WallClock::from_iter([v1::ClockReading {
            cluster_time_ms: entry_ms,
            unix_ms: written_ms,
        }]);

        // A replayed entry has its time, but a loaded state does not.
        for unix_ms in [written_ms, 0] {
            let at = EntryStamp {
                time: ClusterTime::from_millis(entry_ms),
                unix_ms,
                ..EntryStamp::default()
            };

            let silence = silence_ms(contact, contact_unix_ms, at, &wall_clock);
            assert_eq!(silence, 3_600_000);
        }
    }
}
