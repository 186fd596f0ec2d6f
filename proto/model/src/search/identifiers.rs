//! Extracts the identifiers from leases, registrations, hosts and history records.

use std::ops::Range;

use leasehold_proto::lease::{Lease, LeaseExtra, RelayData};
use leasehold_proto::v1;
use prost::Message;

use crate::host::Host;
use crate::relay_path::{self, INTERFACE_ID, RELAY_ID, REMOTE_ID, SUBSCRIBER_ID};

/// A kind of identifier. If several match, the first is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field {
    /// The leased, registered or reserved address or prefix.
    Address,
    Mac,
    Duid,
    /// The name of a host reservation.
    Host,
    /// A DNS name.
    Name,
    Link,
    PeerAddress,
    /// A relay's source address or link-address.
    Relay,
    InterfaceId,
    RemoteId,
    SubscriberId,
    RelayId,
    /// Any other relay option, such as one that contains a cable modem's MAC address. It matches only partially.
    RelayOptions,
    /// A host's description.
    Description,
}

impl Field {
    /// The stable name in the API and in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Address => "address",
            Self::Mac => "mac",
            Self::Duid => "duid",
            Self::Host => "host",
            Self::Name => "name",
            Self::Link => "link",
            Self::PeerAddress => "peer_address",
            Self::Relay => "relay",
            Self::InterfaceId => "interface_id",
            Self::RemoteId => "remote_id",
            Self::SubscriberId => "subscriber_id",
            Self::RelayId => "relay_id",
            Self::RelayOptions => "relay_options",
            Self::Description => "description",
        }
    }
}

/// The identifiers of one record, other than its own address and link.
#[derive(Debug)]
pub struct Identifiers {
    bytes: Vec<u8>,
    fields: Vec<(Field, Range<usize>)>,
}

impl Identifiers {
    #[must_use]
    pub fn of_lease(lease: &Lease) -> Self {
        Self::of_client(lease.binding.duid.as_bytes(), lease.extra.as_ref())
    }

    /// The identifiers of a lease or registration.
    #[must_use]
    pub fn of_client(duid: &[u8], extra: Option<&LeaseExtra>) -> Self {
        let relay = extra.and_then(LeaseExtra::relay);
        let mut all = Self::of_message(duid, relay, &[], LeaseExtra::interface(extra));
        if let Some(name) = extra.and_then(LeaseExtra::name) {
            all.add_name(Field::Name, &name.fqdn);
        }
        all
    }

    #[must_use]
    pub fn of_unserved(client: &v1::UnservedClient) -> Self {
        Self::of_message(&client.duid, client.relay_data(), &client.mac, 0)
    }

    fn of_message(
        duid: &[u8],
        relay: Option<RelayData<'_>>,
        direct_mac: &[u8],
        interface: u64,
    ) -> Self {
        let direct = || v1::RelayPath {
            link_layer: direct_mac.to_vec(),
            peer_address: relay
                .map(|relay| relay.peer_address.octets().to_vec())
                .unwrap_or_default(),
            ..Default::default()
        };
        let path = relay.and_then(relay_path::parse).unwrap_or_else(direct);
        let mut all = Self::of_sender(duid, &path, interface);

        for (code, value) in relay
            .iter()
            .flat_map(|relay| relay_path::options(relay.relay_chain))
        {
            let field = match code {
                INTERFACE_ID => Field::InterfaceId,
                REMOTE_ID => Field::RemoteId,
                SUBSCRIBER_ID => Field::SubscriberId,
                RELAY_ID => Field::RelayId,
                _ => Field::RelayOptions,
            };
            all.add(field, value);
        }
        all
    }

    #[must_use]
    pub fn of_holder(holder: &v1::Holder) -> Self {
        let direct = v1::RelayPath::default();
        let path = holder.path.as_ref().unwrap_or(&direct);
        let mut all = Self::of_sender(&holder.duid, path, holder.client_interface);
        all.add_port(&path.interface_id, &path.remote_id, &path.subscriber_id);
        all
    }

    #[must_use]
    pub fn of_host(host: &Host) -> Self {
        let [_, interface_id, remote_id, subscriber_id, _, duid, ..] = host.key.fields();
        let mut all = Self::new();
        for typed in host.key.link_layers() {
            all.add(Field::Mac, typed.get(2..).unwrap_or_default());
        }

        match host
            .answer()
            .and_then(|answer| v1::HostQuery::decode(&answer.query[..]).ok())
        {
            Some(query) => all = Self::of_query(&query),
            None => all.add_duid(duid),
        }

        all.add_port(interface_id, remote_id, subscriber_id);
        all.add_name(Field::Host, &host.name);
        all.add_name(Field::Name, &host.settings().hostname);
        all.add(Field::Description, host.settings().description.as_bytes());
        all
    }

    #[must_use]
    pub fn of_query(query: &v1::HostQuery) -> Self {
        let mut all = Self::new();
        all.add(Field::Mac, &query.mac);
        all.add_duid(&query.duid);
        if let Some(path) = query.relay_data().and_then(relay_path::parse) {
            all.add_port(&path.interface_id, &path.remote_id, &path.subscriber_id);
        }
        all
    }

    /// The MAC address from the most reliable source.
    #[must_use]
    pub fn mac(&self) -> Option<&[u8]> {
        self.iter()
            .find(|(field, _)| *field == Field::Mac)
            .map(|(_, mac)| mac)
    }

    /// The values to index.
    pub fn terms(&self) -> impl Iterator<Item = (Field, &[u8])> {
        self.iter().filter_map(|(field, value)| match field {
            Field::RelayOptions => None,
            // A search may omit the enterprise number.
            Field::RemoteId => Some((field, value.get(4..)?)),
            _ => Some((field, value)),
        })
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Field, &[u8])> {
        self.fields
            .iter()
            .map(|(field, range)| (*field, &self.bytes[range.clone()]))
    }

    fn new() -> Self {
        Self {
            bytes: Vec::with_capacity(256),
            fields: Vec::with_capacity(16),
        }
    }

    /// The DUID is the last source of a MAC address, because it may come from another interface or a cloned image.
    fn of_sender(duid: &[u8], path: &v1::RelayPath, interface: u64) -> Self {
        let mut all = Self::new();
        all.add(Field::Mac, &path.link_layer);
        for address in [&interface.to_be_bytes()[..], &path.peer_address[..]] {
            // A modified EUI-64 (RFC 4291, appendix A).
            if let [.., a, b, c, 0xff, 0xfe, d, e, f] = *address {
                all.add(Field::Mac, &[a ^ 2, b, c, d, e, f]);
            }
        }

        all.add_duid(duid);
        all.add(Field::PeerAddress, &path.peer_address);
        all.add(Field::Relay, &path.relay);
        all.add(Field::Relay, &path.link_address);
        all
    }

    fn add_duid(&mut self, duid: &[u8]) {
        if let [0, 1, _, _, _, _, _, _, mac @ ..] | [0, 3, _, _, mac @ ..] = duid {
            self.add(Field::Mac, mac);
        }
        self.add(Field::Duid, duid);
    }

    fn add_port(&mut self, interface_id: &[u8], remote_id: &[u8], subscriber_id: &[u8]) {
        self.add(Field::InterfaceId, interface_id);
        self.add(Field::RemoteId, remote_id);
        self.add(Field::SubscriberId, subscriber_id);
    }

    /// The first label of a name is an identifier too.
    fn add_name(&mut self, field: Field, name: &str) {
        self.add(field, name.trim_end_matches('.').as_bytes());
        self.add(field, name.split_once('.').unwrap_or_default().0.as_bytes());
    }

    fn add(&mut self, field: Field, value: &[u8]) {
        if !value.is_empty() {
            self.fields
                .push((field, self.bytes.len()..self.bytes.len() + value.len()));
            self.bytes.extend_from_slice(value);
        }
    }
}
