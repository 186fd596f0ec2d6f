//! Applies a network configuration: assigns ids and updates pool generations and relationship members.
//!
//! Links and relationships keep their id by name, even if removed and added again. A pool keeps its id, ranges and
//! leases while its kind, link, relationship and geometry (apart from its end) are unchanged. Otherwise a new
//! generation replaces it and its leases migrate (`successors`). Only older log formats revive a retired pool.
//!
//! No lease or grant is deleted: an old pool's addresses are reused only under R2 and R4 (`reshape`). `[auto]` is
//! expanded first (`rebalance`), so frontends see only concrete configurations. The proposer fills in defaults, so
//! that a log entry means the same to every release.

use super::PoolState;
use crate::machine::Machine;
use crate::machine::command::{FORMAT_LEASES_FOLLOW, FORMAT_NAMES_KEPT, FORMAT_SHORT_DUIDS};
use crate::machine::outcome::{Applied, Audience, NetworkRefusal, Outcome};
use crate::machine::row_key::RowKey;
use leasehold_proto::network::Network;
use leasehold_proto::pool::Pool;
use leasehold_proto::session::StoreEvent;
use leasehold_proto::types::{Duid, FrontendId, PoolId, RelationshipId};
use leasehold_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Machine {
    pub(in crate::machine) fn apply_network(
        &mut self,
        expected_version: u64,
        wire: &v1::Network,
        about: &v1::VersionNote,
        out: &mut Applied,
    ) -> Outcome {
        if self.cluster.is_none() {
            return Outcome::NotBootstrapped;
        }
        if let Err(refusal) = self.check_expected(expected_version) {
            return Outcome::NetworkRefused(refusal);
        }
        let current = self.network.as_ref().map_or(0, |n| n.version);
        let numbered = self.expand_network(wire).and_then(|wire| self.assign_ids(wire, current + 1));
        match numbered {
            Ok(network) => {
                let version = self.activate_network(network, out);
                self.save_written(wire);
                self.save_version(about.clone());
                Outcome::NetworkApplied { version }
            }
            Err(refusal) => Outcome::NetworkRefused(refusal),
        }
    }

    /// Activates a configuration whose ids have been assigned.
    pub(super) fn activate_network(&mut self, numbered: Network, out: &mut Applied) -> u64 {
        let version = numbered.version;
        let changes_deadlines = self.changes_deadlines(&numbered);
        if self.network.as_ref().is_none_or(|old| old.timing != numbered.timing) {
            self.margins.update(numbered.timing);
        }
        self.update_members(&numbered);
        self.update_pools(&numbered);
        // The members decide which sessions could have extended a lease.
        self.rescan_all();
        let network = Arc::new(numbered);
        let old = self.network.replace(Arc::clone(&network));
        self.close_registrations();
        self.touch(RowKey::Network);
        out.emit(Audience::Everyone, StoreEvent::Network(Arc::clone(&network)));
        self.sync_file_hosts(old.as_deref(), &network, out);
        if changes_deadlines {
            self.rebuild_timers();
        } else {
            // Session deadlines depend on the pools.
            self.schedule_sessions();
        }
        version
    }

    /// Whether a configuration changes timer deadlines. An earlier deadline needs a new timer; a later one is noticed
    /// when the old timer fires.
    fn changes_deadlines(&self, new: &Network) -> bool {
        let quarantine_before = |id| self.pools.get(&id).map(|state| state.pool.decline_quarantine);
        new.pools.iter().any(|p| quarantine_before(p.id).is_some_and(|before| before != p.decline_quarantine))
    }

    /// Assigns ids and server DUIDs to a concrete configuration, and validates it.
    pub(super) fn assign_ids(
        &mut self,
        mut wire: v1::Network,
        version: u64,
    ) -> Result<Network, NetworkRefusal> {
        wire.version = version;
        // Validate before allocating ids, so that a refused configuration changes nothing.
        wire.links.iter_mut().for_each(|l| l.id = 0);
        wire.pools.iter_mut().for_each(|p| p.id = 0);
        wire.relationships.iter_mut().for_each(|r| r.id = 0);
        self.check_file_hosts(&Network::from_wire(&wire).map_err(invalid)?)?;
        let old = self.network.clone();
        for link in &mut wire.links {
            let kept =
                old.as_ref().and_then(|n| n.links.iter().find(|l| l.name == link.name)).map(|l| l.id.0);
            link.id = kept.or_else(|| self.former_link(&link.name)).unwrap_or_else(|| self.new_id());
        }
        let current = |name: &str| {
            let relationship = old.as_ref()?.relationships.iter().find(|r| r.name == name)?;
            Some((relationship.id.0, relationship.server_duid.clone()))
        };
        let duid_of = |r: &v1::Relationship| match current(&r.name) {
            Some((_, duid)) if r.server_duid.is_empty() => duid.as_bytes().to_vec(),
            _ => r.server_duid.clone(),
        };
        let names: BTreeMap<Vec<u8>, String> =
            wire.relationships.iter().map(|r| (duid_of(r), r.name.clone())).collect();
        for relationship in &mut wire.relationships {
            // If the relationship was renamed, its DUID now belongs to the new name.
            let is_available =
                |duid: &Duid| names.get(duid.as_bytes()).is_none_or(|name| *name == relationship.name);
            let former =
                || self.former_relationship(&relationship.name).filter(|(_, duid)| is_available(duid));
            let kept = current(&relationship.name).or_else(former);
            relationship.id = kept.as_ref().map(|(id, _)| *id).unwrap_or_else(|| self.new_id());
            if relationship.server_duid.is_empty() {
                let duid = kept.map(|(_, duid)| duid).unwrap_or_else(|| self.new_duid(relationship.id));
                relationship.server_duid = duid.as_bytes().to_vec();
            }
        }
        // Parse again with link and relationship ids, to compare pool generations.
        let numbered = Network::from_wire(&wire).map_err(invalid)?;
        let mut by_first: BTreeMap<u128, Vec<&PoolState>> = BTreeMap::new();
        for state in self.pools.values() {
            by_first.entry(state.pool.geometry.first_bits()).or_default().push(state);
        }
        // Since this format, an active pool is identified by its addresses, which no other active pool can share.
        let by_addresses = self.format >= FORMAT_LEASES_FOLLOW;
        let existing_id = |checked: &Pool| {
            let at_first = by_first.get(&checked.geometry.first_bits()).map_or(&[][..], Vec::as_slice);
            let same = |p: &&&PoolState| {
                let same_name = p.pool.name == checked.name;
                (same_name || by_addresses && p.retired.is_none()) && self.same_generation(p, checked)
            };
            // Prefer an active pool to a retired one.
            at_first.iter().filter(same).min_by_key(|p| p.retired.is_some()).map(|p| p.pool.id.0)
        };
        let kept: Vec<Option<u32>> = numbered.pools.iter().map(existing_id).collect();
        for (pool, kept) in wire.pools.iter_mut().zip(kept) {
            pool.id = kept.unwrap_or_else(|| self.new_id());
        }
        Network::from_wire(&wire).map_err(invalid)
    }

    /// The id of a removed link, while any of its retired pools remains.
    fn former_link(&self, name: &str) -> Option<u32> {
        let on_link = |state: &&PoolState| state.retired.is_some() && state.wire.link == name;
        let ids = self.pools.values().filter(on_link).map(|state| state.pool.link.0);
        ids.max().filter(|_| self.format >= FORMAT_NAMES_KEPT)
    }

    /// The id and server DUID of a removed relationship.
    fn former_relationship(&self, name: &str) -> Option<(u32, Duid)> {
        let former = self.relationships.iter().rev();
        let mut former = former.filter_map(|(id, members)| Some((id.0, members.former.as_ref()?)));
        former.find(|(_, former)| former.0 == name).map(|(id, former)| (id, former.1.clone()))
    }

    /// Derives a server DUID from the cluster's seed. It is deterministic and unique to the relationship.
    ///
    /// It uses a locally administered Ethernet address, because some clients (NetX Duo, Arm's middleware, game
    /// consoles) parse the supposedly opaque DUID and reject the UUID type.
    fn new_duid(&self, relationship: u32) -> Duid {
        let mut uuid = self.cluster.as_ref().map(|c| c.server_duid_seed).unwrap_or_default();
        if self.format >= FORMAT_SHORT_DUIDS {
            let [a, b, c, d, e, f, ..] = uuid;
            let [g, h, i, j] = (u32::from_be_bytes([c, d, e, f]) ^ relationship).to_be_bytes();
            return Duid::from_ethernet([(a & 0xfc) | 0x02, b, g, h, i, j]);
        }
        for (byte, number) in uuid[12..].iter_mut().zip(relationship.to_be_bytes()) {
            *byte ^= number;
        }
        uuid[6] = (uuid[6] & 0x0f) | 0x40;
        uuid[8] = (uuid[8] & 0x3f) | 0x80;
        Duid::from_uuid(uuid)
    }

    fn update_members(&mut self, network: &Network) {
        let mut partners: BTreeMap<RelationshipId, BTreeSet<FrontendId>> = BTreeMap::new();
        for r in &network.relationships {
            partners.insert(r.id, std::iter::once(&r.primary).chain(&r.secondary).cloned().collect());
        }
        let applied = self.applied;
        let ids: BTreeSet<RelationshipId> =
            self.relationships.keys().copied().chain(partners.keys().copied()).collect();
        for id in ids {
            let now = partners.remove(&id).unwrap_or_default();
            let mut members = self.relationships.get(&id).cloned().unwrap_or_default();
            if self.format >= FORMAT_NAMES_KEPT {
                let old = self.network.as_ref().and_then(|old| old.relationship(id));
                members.former = match old {
                    _ if !now.is_empty() => None,
                    Some(old) => Some((old.name.clone(), old.server_duid.clone())),
                    None => members.former,
                };
            }
            for (frontend, since) in &mut members.frontends {
                if !now.contains(frontend) {
                    *since = Some(since.unwrap_or(applied));
                    self.unsettled.former_partners.insert((id, frontend.clone()));
                    members.joined.remove(frontend);
                }
            }
            for frontend in now {
                members.joined.entry(frontend.clone()).or_insert(applied);
                members.settled.remove(&frontend);
                members.frontends.insert(frontend, None);
            }
            self.relationships.insert(id, members);
        }
    }

    fn update_pools(&mut self, network: &Network) {
        self.refresh_former_grants();
        let configured: BTreeSet<PoolId> = network.pools.iter().map(|p| p.id).collect();
        let removed: Vec<PoolId> = self
            .pools
            .values()
            .filter(|p| p.retired.is_none() && !configured.contains(&p.pool.id))
            .map(|p| p.pool.id)
            .collect();
        for id in removed {
            self.retire(id);
        }
        for (pool, wire) in network.pools.iter().zip(&network.to_wire().pools) {
            if !self.pools.contains_key(&pool.id) {
                self.pools.insert(pool.id, PoolState::new(pool, wire));
            }
            self.reshape(pool, wire);
        }
        self.prepare_successors();
    }
}

pub(super) fn invalid(errors: Vec<leasehold_proto::network::NetworkError>) -> NetworkRefusal {
    NetworkRefusal::Invalid(errors.iter().map(ToString::to_string).collect())
}
