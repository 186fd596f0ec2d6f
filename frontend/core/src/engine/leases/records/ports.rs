//! Lease counts per port (SEC-02). Relays identify a port by the client's link-layer address, an Interface-Id or a
//! Remote-Id.
//!
//! Only a keyed 64-bit hash of each identifier is stored, because identifiers are long and untrusted. There is at
//! most one entry per record and kind. The counts derive from the relay data in the records, so they are the same
//! after a restart and on the partner.
//!
//! Only kinds that have a limit on some link are counted. When that set changes, all records are recounted
//! incrementally, and counts may be too low in the meantime.

use super::counts::LeaseCounts;
use super::hash::HashKey;
use crate::codec::{RelayChain, RelayLevel};
use crate::engine::leases::api::LimitCorrection;
use leasehold_model::network::Limits;
use leasehold_proto::lease::RelayData;
use leasehold_proto::sharded_table::ShardedTable;
use leasehold_proto::types::LinkId;
use siphasher::sip::SipHasher13;
use std::hash::Hasher;

/// Which kinds of port identifier are counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct PortKinds {
    link_layer: bool,
    interface_id: bool,
    remote_id: bool,
}

impl PortKinds {
    /// The kinds that have a limit in any of `limits`.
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

/// The hashed identifiers of a client's port. Each is `None` if it is absent or not counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct PortIds {
    link_layer: Option<u64>,
    interface_id: Option<u64>,
    remote_id: Option<u64>,
}

struct Port {
    id: u64,
    leases: LeaseCounts,
}

pub(super) struct Ports {
    key: HashKey,
    kinds: PortKinds,
    /// Records below this index are counted; `None` if all are.
    counted_to: Option<u32>,
    table: ShardedTable<Port>,
}

impl Ports {
    pub(super) fn new(key: HashKey) -> Self {
        Self {
            key,
            kinds: PortKinds::default(),
            counted_to: None,
            table: ShardedTable::default(),
        }
    }

    pub(super) fn kinds(&self) -> PortKinds {
        self.kinds
    }

    /// Restarts counting from record 0 if `kinds` has changed. `end` is the exclusive upper bound of the record
    /// indexes.
    pub(super) fn set_kinds(&mut self, kinds: PortKinds, end: u32) {
        if kinds != self.kinds {
            self.kinds = kinds;
            self.table = ShardedTable::default();
            self.counted_to = (kinds.any() && end > 0).then_some(0);
        }
    }

    /// Whether this record has been counted.
    pub(super) fn is_counted(&self, record: u32) -> bool {
        self.kinds.any() && self.counted_to.is_none_or(|to| record < to)
    }

    pub(super) fn is_counting(&self) -> bool {
        self.counted_to.is_some()
    }

    /// The next record to count.
    pub(super) fn counted_to(&self) -> Option<u32> {
        self.counted_to
    }

    /// Marks the records below `to`, out of `end`, as counted.
    pub(super) fn mark_counted(&mut self, to: u32, end: u32) {
        self.counted_to = (to < end).then_some(to);
    }

    /// Changes the counts of a client's ports.
    pub(super) fn change(
        &mut self,
        link: LinkId,
        relay: RelayData<'_>,
        change: impl Fn(&mut LeaseCounts),
    ) {
        let ids = self.ids(link, relay);
        for id in [ids.link_layer, ids.interface_id, ids.remote_id]
            .into_iter()
            .flatten()
        {
            let changed = |port: Option<Port>| {
                let mut leases = port.map(|port| port.leases).unwrap_or_default();
                change(&mut leases);
                (leases != LeaseCounts::default()).then_some(Port { id, leases })
            };
            self.table
                .update(id, |port| port.id == id, |port| port.id, changed);
        }
    }

    /// Whether any of a client's ports has reached its lease limit.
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

        let ids = self.ids(link, relay);
        let reaches = |id: Option<u64>, max: u32| {
            id.is_some_and(|id| self.leases(id).fills_port(limit_correction.apply(max)))
        };
        reaches(ids.link_layer, limits.leases_per_link_layer)
            || reaches(ids.interface_id, limits.leases_per_interface_id)
            || reaches(ids.remote_id, limits.leases_per_remote_id)
    }

    fn leases(&self, id: u64) -> LeaseCounts {
        self.table
            .find(id, |port| port.id == id)
            .map(|port| port.leases)
            .unwrap_or_default()
    }

    fn ids(&self, link: LinkId, relay: RelayData<'_>) -> PortIds {
        // Another release may have stored the chain in a different format, in which case the port is unidentified.
        let Ok(chain) = RelayChain::decode_stored(relay.relay_chain) else {
            return PortIds::default();
        };
        let levels = chain.levels();

        let mut ids = PortIds::default();
        if self.kinds.link_layer
            && let Some(address) = chain.client_link_layer()
        {
            ids.link_layer = Some(self.id(1, link, |hash| write_bytes(hash, address)));
        }
        if self.kinds.interface_id
            && let Some(path) = path_to_port(levels)
        {
            ids.interface_id = Some(self.id(2, link, |hash| write_path(hash, path)));
        }
        if self.kinds.remote_id
            && let Some(remote_id) = levels.iter().rev().find_map(|level| level.remote_id)
        {
            ids.remote_id = Some(self.id(3, link, |hash| write_bytes(hash, remote_id)));
        }
        ids
    }

    /// Hashes the identifier that `write` supplies. `kind` keeps equal identifiers of different kinds apart.
    fn id(&self, kind: u8, link: LinkId, write: impl FnOnce(&mut SipHasher13)) -> u64 {
        let mut hash = self.key.port(kind, link);
        write(&mut hash);
        hash.finish()
    }
}

/// The relay levels that identify the port; `None` if none has an Interface-Id.
///
/// An Interface-Id is meaningful only to its own relay, and many relays are identified only by the interface on which
/// the next relay receives them (RFC 6221). The path therefore includes all levels from there outward.
pub(in crate::engine) fn path_to_port<'r, 'a>(
    levels: &'r [RelayLevel<'a>],
) -> Option<&'r [RelayLevel<'a>]> {
    let at = levels
        .iter()
        .rposition(|level| level.interface_id.is_some())?;
    Some(&levels[..=at])
}

/// Hashes the levels that [`path_to_port`] returned.
pub(in crate::engine) fn write_path(hash: &mut SipHasher13, levels: &[RelayLevel<'_>]) {
    for level in levels {
        hash.write(&level.header.link_address.octets());
        write_bytes(hash, level.relay_id.unwrap_or_default());
        write_bytes(hash, level.interface_id.unwrap_or_default());
    }
}

fn write_bytes(hash: &mut SipHasher13, value: &[u8]) {
    hash.write(&(value.len() as u64).to_be_bytes());
    hash.write(value);
}
