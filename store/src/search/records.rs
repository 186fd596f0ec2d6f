//! Reads the machine's searchable records in key order.

use std::ops::Bound;
use std::sync::Arc;

use leasehold_model::host::Host;
use leasehold_model::search::Identifiers;
use leasehold_proto::lease::Lease;
use leasehold_proto::registration::Registration;
use leasehold_proto::types::{Duid, LinkId, Prefix};
use leasehold_store_core::machine::{Machine, RecordKey};

#[derive(Debug, Clone)]
pub(crate) enum Record {
    Lease(Arc<Lease>),
    Registration(Arc<Registration>),
    Host(Arc<Host>),
}

impl Record {
    pub(crate) fn identifiers(&self) -> Identifiers {
        match self {
            Self::Lease(lease) => Identifiers::of_lease(lease),
            Self::Registration(record) => {
                Identifiers::of_client(record.duid.as_bytes(), record.extra.as_ref())
            }
            Self::Host(host) => Identifiers::of_host(host),
        }
    }

    /// The address and client of a lease or registration.
    pub(crate) fn assignment(&self) -> Option<(Prefix, &Duid)> {
        match self {
            Self::Lease(lease) => Some((lease.prefix, &lease.binding.duid)),
            Self::Registration(record) => Some((Prefix::address(record.address), &record.duid)),
            Self::Host(_) => None,
        }
    }

    /// The term under which the record's link is indexed. Hosts refer to their link by name.
    pub(crate) fn link_term(&self) -> Vec<u8> {
        match self {
            Self::Lease(lease) => link_term(lease.binding.link),
            Self::Registration(record) => link_term(record.link),
            Self::Host(host) => host.key.link().into(),
        }
    }
}

pub(crate) fn link_term(link: LinkId) -> Vec<u8> {
    link.0.to_be_bytes().to_vec()
}

/// For each table, a key that precedes all of its records. Leases come first.
pub(crate) fn table_starts() -> [RecordKey; 4] {
    [
        RecordKey::Lease(Prefix::address(0)),
        RecordKey::Registration(0),
        RecordKey::NetworkHost(0),
        RecordKey::Host(0),
    ]
}

pub(super) fn record_at(machine: &Machine, key: RecordKey) -> Option<Record> {
    let before = match key {
        RecordKey::Lease(prefix) => {
            RecordKey::Lease(Prefix::address(prefix.bits().saturating_sub(1)))
        }
        RecordKey::Registration(address) => RecordKey::Registration(address.saturating_sub(1)),
        RecordKey::NetworkHost(number) => RecordKey::NetworkHost(number.saturating_sub(1)),
        RecordKey::Host(number) => RecordKey::Host(number.saturating_sub(1)),
    };

    records_after(machine, before)
        .find(|(at, _)| *at >= key)
        .filter(|(at, _)| *at == key)?
        .1
}

/// The records after a key, to the end of its table. As in [`leases_above`], a key may have no record.
pub(super) fn records_after(
    machine: &Machine,
    after: RecordKey,
) -> Box<dyn Iterator<Item = (RecordKey, Option<Record>)> + '_> {
    let host = |host: &Arc<Host>| Some(Record::Host(Arc::clone(host)));
    match after {
        RecordKey::Lease(after) => Box::new(
            leases_above(machine, Some(after))
                .map(|(at, lease)| (RecordKey::Lease(at), lease.map(Record::Lease))),
        ),
        RecordKey::Registration(after) => {
            Box::new(machine.registrations_above(Some(after)).map(|record| {
                (
                    RecordKey::Registration(record.address),
                    Some(Record::Registration(Arc::clone(record))),
                )
            }))
        }
        RecordKey::NetworkHost(after) => {
            let hosts = machine
                .network()
                .and_then(|network| network.hosts.get(after..))
                .unwrap_or_default();
            Box::new(
                (after + 1..)
                    .map(RecordKey::NetworkHost)
                    .zip(hosts.iter().map(host)),
            )
        }
        RecordKey::Host(after) => Box::new(
            machine
                .hosts_from(after)
                .map(move |(row, record)| (RecordKey::Host(row + 1), host(record))),
        ),
    }
}

/// Merges pool leases and fixed leases in prefix order. A reservation without a lease also yields an item, so that
/// callers can bound their scan.
pub(crate) fn leases_above(
    machine: &Machine,
    after: Option<Prefix>,
) -> impl Iterator<Item = (Prefix, Option<Arc<Lease>>)> {
    let mut pool_leases = machine
        .leases_from(after.map_or(Bound::Unbounded, Bound::Excluded))
        .peekable();
    let mut reserved = machine.reservations_above(after).peekable();

    std::iter::from_fn(move || {
        let at = pool_leases
            .peek()
            .map(|l| l.prefix)
            .into_iter()
            .chain(reserved.peek().map(|r| r.prefix))
            .min()?;

        let pool_lease = pool_leases.next_if(|lease| lease.prefix == at);
        let fixed = reserved
            .next_if(|r| r.prefix == at)
            .and_then(|r| machine.fixed_lease(r));
        Some((at, fixed.or(pool_lease)))
    })
}
