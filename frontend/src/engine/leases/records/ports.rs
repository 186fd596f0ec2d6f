//! How many leases the clients behind each port have (SEC-02). What relays say of a client names its port: its
//! link-layer address, the relay's Interface-Id, or the Remote-Id.
//!
//! Owns the counts. Each port is known by a keyed hash of 64 bits, since the names are long, come from outside, and are
//! not needed. The counts follow from the records and the relay data stored with them, so they are the same after a
//! restart and at the partner. Only names for which some link has a limit are counted. When that changes, all records
//! are counted again piece by piece; until that is complete, a count may be too low. Knows nothing of records: it is
//! told of each change. There is at most one entry for each record and kind.

use super::counts::LeaseCounts;
use super::hash::HashKey;
use super::index::TABLES;
use crate::codec::{RelayChain, RelayLevel};
use crate::engine::leases::LimitCorrection;
use hashbrown::HashTable;
use leasehold_proto::lease::RelayData;
use leasehold_proto::network::Limits;
use leasehold_proto::words::LinkId;
use siphasher::sip::SipHasher13;
use std::hash::Hasher;

/// Which names of ports are counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct PortKinds {
    link_layer: bool,
    interface_id: bool,
    remote_id: bool,
}

impl PortKinds {
    /// The names for which any of these limits is set.
    pub(super) fn of<'l>(limits: impl Iterator<Item = &'l Limits>) -> Self {
        limits.fold(Self::default(), |kinds, limits| Self {
            link_layer: kinds.link_layer || limits.leases_per_link_layer < u32::MAX,
            interface_id: kinds.interface_id || limits.leases_per_interface_id < u32::MAX,
            remote_id: kinds.remote_id || limits.leases_per_remote_id < u32::MAX,
        })
    }

    fn any(self) -> bool {
        self.link_layer || self.interface_id || self.remote_id
    }
}

/// The three names of a client's port, hashed. `None` for a name that no relay gave or that is not counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct PortNames {
    link_layer: Option<u64>,
    interface_id: Option<u64>,
    remote_id: Option<u64>,
}

struct Port {
    name: u64,
    leases: LeaseCounts,
}

/// The counts.
pub(super) struct Ports {
    key: HashKey,
    kinds: PortKinds,
    /// Records below this number are counted; `None` if all are.
    counted_to: Option<u32>,
    /// Many small tables, as in [`super::index`]. Empty until the first port.
    tables: Vec<HashTable<Port>>,
}

/// A table takes the lowest and the highest bits of a name.
fn table_of(name: u64) -> usize {
    name.to_le_bytes()[5].into()
}

impl Ports {
    pub(super) fn new(key: HashKey) -> Self {
        Self { key, kinds: PortKinds::default(), counted_to: None, tables: Vec::new() }
    }

    pub(super) fn kinds(&self) -> PortKinds {
        self.kinds
    }

    /// Starts to count these names, beginning with record 0. `end`: one above the highest record.
    pub(super) fn begin(&mut self, kinds: PortKinds, end: u32) {
        if kinds != self.kinds {
            self.kinds = kinds;
            self.tables = Vec::new();
            self.counted_to = (kinds.any() && end > 0).then_some(0);
        }
    }

    /// Whether this record has been counted.
    pub(super) fn counts(&self, record: u32) -> bool {
        self.kinds.any() && self.counted_to.is_none_or(|to| record < to)
    }

    pub(super) fn is_counting(&self) -> bool {
        self.counted_to.is_some()
    }

    /// The next record to count.
    pub(super) fn counted_to(&self) -> Option<u32> {
        self.counted_to
    }

    /// Notes that the records below `to` are counted. `end`: one above the highest record.
    pub(super) fn counted(&mut self, to: u32, end: u32) {
        self.counted_to = (to < end).then_some(to);
    }

    /// Changes the counts of a client's ports.
    pub(super) fn change(&mut self, link: LinkId, relay: RelayData<'_>, change: impl Fn(&mut LeaseCounts)) {
        let names = self.names(link, relay);
        for name in [names.link_layer, names.interface_id, names.remote_id].into_iter().flatten() {
            self.tables.resize_with(TABLES, HashTable::new);
            let entry = self.tables[table_of(name)].entry(name, |port| port.name == name, |port| port.name);
            let mut entry = entry.or_insert_with(|| Port { name, leases: LeaseCounts::default() });
            change(&mut entry.get_mut().leases);
            if entry.get().leases == LeaseCounts::default() {
                entry.remove();
            }
        }
    }

    /// Whether any port of a client has as many leases as its limit allows.
    pub(super) fn is_full(
        &self,
        link: LinkId,
        limits: &Limits,
        relay: RelayData<'_>,
        limit_correction: LimitCorrection,
    ) -> bool {
        if !self.kinds.any() {
            return false;
        }
        let names = self.names(link, relay);
        let reaches = |name: Option<u64>, max: u32| {
            name.is_some_and(|name| self.leases(name).fills_port(limit_correction.of(max)))
        };
        reaches(names.link_layer, limits.leases_per_link_layer)
            || reaches(names.interface_id, limits.leases_per_interface_id)
            || reaches(names.remote_id, limits.leases_per_remote_id)
    }

    fn leases(&self, name: u64) -> LeaseCounts {
        let port =
            self.tables.get(table_of(name)).and_then(|table| table.find(name, |port| port.name == name));
        port.map(|port| port.leases).unwrap_or_default()
    }

    fn names(&self, link: LinkId, relay: RelayData<'_>) -> PortNames {
        // Another release may have stored the chain in another form. Then the port has no name.
        let Ok(chain) = RelayChain::decode_stored(relay.relay_chain) else { return PortNames::default() };
        let levels = chain.levels();
        let name = |kind: u8, write: &dyn Fn(&mut SipHasher13)| {
            let mut hash = self.key.port(kind, link);
            write(&mut hash);
            hash.finish()
        };
        let link_layer = || chain.client_link_layer().map(|said| name(1, &|hash| octets(hash, said)));
        let interface_id = || {
            let path = path_to_port(levels)?;
            Some(name(2, &|hash| write_path(hash, path)))
        };
        let remote_id =
            || levels.iter().rev().find_map(|l| l.remote_id).map(|said| name(3, &|hash| octets(hash, said)));
        PortNames {
            link_layer: self.kinds.link_layer.then(link_layer).flatten(),
            interface_id: self.kinds.interface_id.then(interface_id).flatten(),
            remote_id: self.kinds.remote_id.then(remote_id).flatten(),
        }
    }
}

/// The levels that name the port by their Interface-Ids; `None` if no relay gives one. An Interface-Id has a meaning
/// only at its own relay, and many relays are known only by the interface on which the next relay hears them (RFC
/// 6221). So the port's name includes all levels from there outward.
pub(in crate::engine) fn path_to_port<'r, 'a>(levels: &'r [RelayLevel<'a>]) -> Option<&'r [RelayLevel<'a>]> {
    let at = levels.iter().rposition(|level| level.interface_id.is_some())?;
    Some(&levels[..=at])
}

/// Hashes the levels that [`path_to_port`] returned.
pub(in crate::engine) fn write_path(hash: &mut SipHasher13, levels: &[RelayLevel<'_>]) {
    for level in levels {
        hash.write(&level.header.link_address.octets());
        octets(hash, level.relay_id.unwrap_or_default());
        octets(hash, level.interface_id.unwrap_or_default());
    }
}

fn octets(hash: &mut SipHasher13, said: &[u8]) {
    hash.write(&(said.len() as u64).to_be_bytes());
    hash.write(said);
}
