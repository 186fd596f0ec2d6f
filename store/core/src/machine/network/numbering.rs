//! The network configuration: the numbers of its items, generations of pools, and members of relationships.
//!
//! Links and relationships keep their number by name, also if they are taken out and put back. A pool keeps its number,
//! and with it its ranges and leases, while its shape (except for its end), kind, link and relationship stay the same.
//! Otherwise it is a new generation, and the old one is retired. Its leases go over to the pool that offers their
//! addresses (`heirs`). Only in log entries of older formats does a retired pool come back as it was.
//!
//! No lease and no grant is deleted. Addresses that overlap with an old pool are opened again only by R2 and R4
//! (`reshaping`). If parts of a configuration are left to the store, they are made concrete first (`spreading`):
//! frontends get only concrete configurations. Nothing here fills in defaults: the proposer does that, so that an entry
//! in the log means the same to every release.

use super::PoolState;
use crate::machine::Machine;
use crate::machine::command::{FORMAT_LEASES_FOLLOW, FORMAT_NAMES_KEPT, FORMAT_SHORT_DUIDS};
use crate::machine::outcome::{Applied, Audience, NetworkRefusal, Outcome};
use crate::machine::row_key::RowKey;
use leasehold_proto::network::Network;
use leasehold_proto::pool::Pool;
use leasehold_proto::session::StoreEvent;
use leasehold_proto::v1;
use leasehold_proto::words::{Duid, FrontendId, PoolId, RelationshipId};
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
            return Outcome::NotFounded;
        }
        if let Err(refusal) = self.check_expected(expected_version) {
            return Outcome::NetworkRefused(refusal);
        }
        let current = self.network.as_ref().map_or(0, |n| n.version);
        let numbered = self.made_concrete(wire).and_then(|wire| self.number(wire, current + 1));
        match numbered {
            Ok(network) => {
                let version = self.take_network(network, out);
                self.keep_written(wire);
                self.keep_version(about.clone());
                Outcome::NetworkApplied { version }
            }
            Err(refusal) => Outcome::NetworkRefused(refusal),
        }
    }

    /// Puts a numbered configuration in force.
    pub(super) fn take_network(&mut self, numbered: Network, out: &mut Applied) -> u64 {
        let version = numbered.version;
        let moments_move = self.moments_move(&numbered);
        if self.network.as_ref().is_none_or(|old| old.timing != numbered.timing) {
            self.allowances.change(numbered.timing);
        }
        self.update_members(&numbered);
        self.update_pools(&numbered);
        // The members decide which sessions could have extended a lease.
        self.look_again_everywhere();
        let network = Arc::new(numbered);
        let old = self.network.replace(Arc::clone(&network));
        self.close_registrations();
        self.touch(RowKey::Network);
        out.tell(Audience::Everyone, StoreEvent::Network(Arc::clone(&network)));
        self.follow_hosts_of(old.as_deref(), &network, out);
        if moments_move {
            self.remind_anew();
        } else {
            // Deadlines depend on pools, so every session is looked at again.
            self.schedule_sessions();
        }
        version
    }

    /// Whether a configuration changes moments that have reminders. A moment that becomes earlier needs a new reminder.
    /// A moment that becomes later is noticed when the old reminder comes up.
    fn moments_move(&self, new: &Network) -> bool {
        let quarantine_before = |id| self.pools.get(&id).map(|state| state.pool.decline_quarantine);
        new.pools.iter().any(|p| quarantine_before(p.id).is_some_and(|before| before != p.decline_quarantine))
    }

    /// Numbers the items of a concrete configuration, gives relationships their server DUIDs, and checks the whole.
    pub(super) fn number(&mut self, mut wire: v1::Network, version: u64) -> Result<Network, NetworkRefusal> {
        wire.version = version;
        // Checked before any number is used, so that a refused configuration changes nothing.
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
        let in_force = |name: &str| {
            let relationship = old.as_ref()?.relationships.iter().find(|r| r.name == name)?;
            Some((relationship.id.0, relationship.server_duid.clone()))
        };
        let duid_of = |r: &v1::Relationship| match in_force(&r.name) {
            Some((_, duid)) if r.server_duid.is_empty() => duid.as_bytes().to_vec(),
            _ => r.server_duid.clone(),
        };
        let names: BTreeMap<Vec<u8>, String> =
            wire.relationships.iter().map(|r| (duid_of(r), r.name.clone())).collect();
        for relationship in &mut wire.relationships {
            // If it was only renamed, its DUID is that of the new name.
            let is_its =
                |duid: &Duid| names.get(duid.as_bytes()).is_none_or(|name| *name == relationship.name);
            let former = || self.former_relationship(&relationship.name).filter(|(_, duid)| is_its(duid));
            let kept = in_force(&relationship.name).or_else(former);
            relationship.id = kept.as_ref().map(|(id, _)| *id).unwrap_or_else(|| self.new_id());
            if relationship.server_duid.is_empty() {
                let duid = kept.map(|(_, duid)| duid).unwrap_or_else(|| self.new_duid(relationship.id));
                relationship.server_duid = duid.as_bytes().to_vec();
            }
        }
        // The pools are read once more, now that links and relationships have numbers, to compare shapes.
        let numbered = Network::from_wire(&wire).map_err(invalid)?;
        let mut by_first: BTreeMap<u128, Vec<&PoolState>> = BTreeMap::new();
        for state in self.pools.values() {
            by_first.entry(state.pool.geometry.first_bits()).or_default().push(state);
        }
        // Since this format, a pool in force is known by its addresses: pools do not overlap, so only one can have
        // them.
        let by_addresses = self.format >= FORMAT_LEASES_FOLLOW;
        let number_of = |checked: &Pool| {
            let at_first = by_first.get(&checked.geometry.first_bits()).map_or(&[][..], Vec::as_slice);
            let same = |p: &&&PoolState| {
                let is_namesake = p.pool.name == checked.name;
                (is_namesake || by_addresses && p.retired.is_none()) && self.same_generation(p, checked)
            };
            // A pool that is still offered is preferred to one that was taken out.
            at_first.iter().filter(same).min_by_key(|p| p.retired.is_some()).map(|p| p.pool.id.0)
        };
        let kept: Vec<Option<u32>> = numbered.pools.iter().map(number_of).collect();
        for (pool, kept) in wire.pools.iter_mut().zip(kept) {
            pool.id = kept.unwrap_or_else(|| self.new_id());
        }
        Network::from_wire(&wire).map_err(invalid)
    }

    /// The number of a link that was taken out, as long as anything of its pools is left.
    fn former_link(&self, name: &str) -> Option<u32> {
        let its = |state: &&PoolState| state.retired.is_some() && state.wire.link == name;
        let numbers = self.pools.values().filter(its).map(|state| state.pool.link.0);
        numbers.max().filter(|_| self.format >= FORMAT_NAMES_KEPT)
    }

    /// The number and the server DUID of a relationship that was taken out.
    fn former_relationship(&self, name: &str) -> Option<(u32, Duid)> {
        let former = self.relationships.iter().rev();
        let mut former = former.filter_map(|(id, members)| Some((id.0, members.former.as_ref()?)));
        former.find(|(_, former)| former.0 == name).map(|(id, former)| (id, former.1.clone()))
    }

    /// A server DUID made from the cluster's seed. It is the same on every node, and no other relationship ever gets
    /// it.
    ///
    /// It looks like that of a network card, with a locally administered address. Why: some clients (NetX Duo, Arm's
    /// middleware, game consoles) read a server's DUID though it is opaque, and accept none of type UUID.
    fn new_duid(&self, relationship: u32) -> Duid {
        let mut uuid = self.cluster.as_ref().map(|c| c.server_duid_seed).unwrap_or_default();
        if self.format >= FORMAT_SHORT_DUIDS {
            let [a, b, c, d, e, f, ..] = uuid;
            let [g, h, i, j] = (u32::from_be_bytes([c, d, e, f]) ^ relationship).to_be_bytes();
            return Duid::from_ethernet([(a & 0xfc) | 0x02, b, g, h, i, j]);
        }
        for (octet, number) in uuid[12..].iter_mut().zip(relationship.to_be_bytes()) {
            *octet ^= number;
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
                    self.unsettled.leavers.insert((id, frontend.clone()));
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
        self.note_what_is_out();
        let wanted: BTreeSet<PoolId> = network.pools.iter().map(|p| p.id).collect();
        let gone: Vec<PoolId> = self
            .pools
            .values()
            .filter(|p| p.retired.is_none() && !wanted.contains(&p.pool.id))
            .map(|p| p.pool.id)
            .collect();
        for id in gone {
            self.retire(id);
        }
        for (pool, wire) in network.pools.iter().zip(&network.to_wire().pools) {
            if !self.pools.contains_key(&pool.id) {
                self.pools.insert(pool.id, PoolState::new(pool, wire));
            }
            self.reshape(pool, wire);
        }
        self.prepare_heirs();
    }
}

pub(super) fn invalid(errors: Vec<leasehold_proto::network::NetworkError>) -> NetworkRefusal {
    NetworkRefusal::Invalid(errors.iter().map(ToString::to_string).collect())
}
