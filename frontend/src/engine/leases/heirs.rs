//! Leases whose pool was removed or cut, and whose addresses another pool of this frontend offers now. They move to
//! that pool, the heir, and are extended as before (PD-14). The store makes the same decision by itself, so no update
//! is sent.

use super::Leases;
use super::records::Record;
use leasehold_proto::words::{PoolId, RelationshipId};
use std::collections::BTreeMap;

impl Leases {
    /// The servers and last slots of the pools, to notice whether a configuration changes them.
    pub(super) fn pool_shapes(&self) -> BTreeMap<PoolId, (RelationshipId, u64)> {
        self.network.pools().map(|p| (p.id, (p.relationship, p.geometry.last_slot()))).collect()
    }

    /// The pools have changed: finds the heirs of all leases that need one. `before`: the pools until now.
    ///
    /// A record is trusted only if its pool is in `before`. Otherwise this frontend may have missed changes to the
    /// lease, and the store sends it again if it still exists.
    pub(super) fn find_heirs(&mut self, before: &BTreeMap<PoolId, (RelationshipId, u64)>) {
        for at in 0..self.records.end() {
            let Some((pool, is_told)) = self.records.get(at).map(|r| (r.pool(), r.is_told())) else {
                continue;
            };
            let Some(heir) = self.heir_of(at) else { continue };
            match before.get(&pool) {
                Some((server, _)) => {
                    self.records.set_pool(at, heir);
                    if self.network.pool(heir).is_some_and(|pool| pool.relationship != *server) {
                        self.forget_key(at);
                    }
                }
                None if is_told => self.drop_record(at),
                None => {}
            }
        }
    }

    /// Drops the Reconfigure key: the lease has moved to another logical server, for which its client has no key.
    fn forget_key(&mut self, at: u32) {
        let extra = self.records.get(at).and_then(Record::extra).filter(|extra| extra.reconfigure());
        if let Some(extra) = extra.map(|extra| extra.without_key()) {
            self.records.set_extra(at, Some(extra));
        }
    }

    /// Moves a lease that the store has just sent to the heir of its pool, if there is one.
    pub(super) fn find_heir(&mut self, at: u32) {
        if let Some(heir) = self.heir_of(at) {
            self.records.set_pool(at, heir);
        }
    }

    fn heir_of(&self, at: u32) -> Option<PoolId> {
        let record = self.records.get(at)?;
        let prefix = record.prefix();
        if self.offers(record.pool(), prefix) {
            return None;
        }
        let binding = self.records.binding_of(at)?;
        let heir = self.network.pool_of(prefix)?;
        ((heir.kind, heir.link) == (binding.kind, binding.link)).then_some(heir.id)
    }
}
