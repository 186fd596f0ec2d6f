//! Applies a new network configuration.
//!
//! Moves leases from a removed or shrunk pool to its successor: the pool of this frontend that now contains their
//! addresses. They are then extended as before (PD-14). The store makes the same decision independently, so no update
//! is sent.

use super::LeaseTable;
use crate::engine::leases::own_network::OwnNetwork;
use crate::engine::leases::ranges::POOLS_PER_STEP;
use crate::engine::leases::ranges::SpecialAddresses;
use crate::engine::leases::records::Record;
use crate::engine::leases::session::Session;
use leasehold_model::network::Network;
use leasehold_model::pool::Pool;
use leasehold_proto::types::{Epoch, PoolId, RelationshipId};
use leasehold_proto::types::{IaKind, Prefix};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A pool with more taken addresses than this skips no further relays.
const TAKEN_PER_POOL_MAX: usize = 16;

impl LeaseTable {
    pub(in crate::engine::leases) fn configure(
        &mut self,
        session: &mut Session,
        network: &Arc<Network>,
    ) {
        let own = OwnNetwork::new(Arc::clone(network), session.frontend());
        let before = std::mem::replace(&mut self.network, own);

        self.taken.set_network(network);
        self.records.count_ports(self.network.all_limits());
        self.records.identify_by_lines(&network.links);
        self.ranges.configure(
            self.network.pools(),
            |pool| self.network.special_addresses(pool, &self.taken),
            session.epoch(),
            session.is_loaded(),
        );
        self.add_pools(session.epoch(), session.is_loaded());

        if !session.is_loaded() {
            self.drop_stale_joined_leases(session, before.own_relationships());
        }
        if !self.network.has_same_pools(&before) {
            self.move_all_to_successors(&before);
        }
    }

    /// Starts using the next few of the configuration's new pools.
    pub(in crate::engine::leases) fn add_pools(&mut self, me: Epoch, loaded: bool) {
        for _ in 0..POOLS_PER_STEP {
            let Some(id) = self.ranges.next_pool_to_add() else {
                return;
            };
            if let Some(pool) = self.network.pool(id) {
                let special = self.network.special_addresses(pool, &self.taken);
                self.ranges.add_pool(pool, special, me, loaded);
            }
        }
    }

    /// Stops assigning the address of a frontend or relay to new clients. Returns whether it was not known.
    pub(in crate::engine::leases) fn avoid(&mut self, address: u128) -> bool {
        let prefix = Prefix::address(address);
        let is_new = self.taken.add(address);
        if is_new
            && let Some(pool) = self
                .network
                .pool_of(prefix)
                .filter(|pool| pool.kind == IaKind::Na)
            && let Some(ranges) = self.ranges.pool_mut(pool.id)
        {
            ranges.make_special(prefix);
        }
        is_new
    }

    /// Like [`Self::avoid`], for a link-address. A client may be a relay too, and may forge the address.
    #[inline]
    pub(in crate::engine::leases) fn avoid_relay(&mut self, link_address: u128) {
        let prefix = Prefix::address(link_address);
        let Some(pool) = self.network.pool_of(prefix) else {
            return;
        };

        let bounds = pool.geometry.first_bits()..=pool.geometry.last_bits();
        if self.records.is_free(prefix)
            && self.taken.within(bounds).nth(TAKEN_PER_POOL_MAX).is_none()
            && self.avoid(link_address)
        {
            self.taken.relays.push(link_address);
        }
    }

    /// The link-addresses that [`Self::avoid_relay`] has accepted.
    pub(in crate::engine::leases) fn avoided_relays(&self) -> &[u128] {
        &self.taken.relays
    }

    pub(in crate::engine::leases) fn special_addresses(&self, pool: &Pool) -> SpecialAddresses {
        self.network.special_addresses(pool, &self.taken)
    }

    /// Drops stale records of newly joined relationships. Their addresses may have been reassigned while this
    /// frontend was not a partner. The load or a fetch brings them back.
    fn drop_stale_joined_leases(
        &mut self,
        session: &mut Session,
        before: &BTreeSet<RelationshipId>,
    ) {
        let joined = self
            .network
            .pools()
            .filter(|pool| !before.contains(&pool.relationship));
        let joined: BTreeSet<PoolId> = joined.map(|pool| pool.id).collect();
        if joined.is_empty() {
            return;
        }

        let mut dropped_any = false;
        for at in 0..self.records.end() {
            let in_joined_pool = self
                .records
                .get(at)
                .is_some_and(|record| joined.contains(&record.pool()));
            if in_joined_pool && self.records.is_unconfirmed(at) {
                self.drop_record(at);
                dropped_any = true;
            }
        }

        if dropped_any {
            session.mark_incomplete();
        }
    }

    /// Moves leases to their successor pools after a change from the pools in `before`.
    ///
    /// A record is trusted only if its pool is in `before`. Otherwise this frontend may have missed changes to the
    /// lease, and the store resends it if it still exists.
    fn move_all_to_successors(&mut self, before: &OwnNetwork) {
        for at in 0..self.records.end() {
            let Some(record) = self.records.get(at) else {
                continue;
            };
            let pool = record.pool();
            let is_synced = record.is_synced();
            let Some(successor) = self.successor_of(at) else {
                continue;
            };

            match before.pool(pool) {
                Some(old) => {
                    self.records.set_pool(at, successor);
                    if self
                        .network
                        .pool(successor)
                        .is_some_and(|pool| pool.relationship != old.relationship)
                    {
                        self.drop_reconfigure_key(at);
                    }
                }
                None if is_synced => self.drop_record(at),
                None => {}
            }
        }
    }

    /// Drops the Reconfigure key: the lease has moved to another logical server, for which its client has no key.
    fn drop_reconfigure_key(&mut self, at: u32) {
        let extra = self
            .records
            .get(at)
            .and_then(Record::extra)
            .filter(|extra| extra.reconfigure());
        if let Some(extra) = extra.map(|extra| extra.unpack().without_key()) {
            self.records.set_extra(at, Some(&extra));
        }
    }

    /// Moves a lease just received from the store to its successor pool, if any.
    pub(super) fn move_to_successor(&mut self, at: u32) {
        if let Some(successor) = self.successor_of(at) {
            self.records.set_pool(at, successor);
        }
    }

    fn successor_of(&self, at: u32) -> Option<PoolId> {
        let record = self.records.get(at)?;
        let prefix = record.prefix();
        if self.network.pool_contains(record.pool(), prefix) {
            return None;
        }

        let binding = self.records.binding_of(at)?;
        let successor = self.network.pool_of(prefix)?;
        ((successor.kind, successor.link) == (binding.kind, binding.link)).then_some(successor.id)
    }
}
