//! Deliberate bugs that verify that the checker detects violations.
//!
//! This module changes how processes behave. Safeguards inside the cores are disabled through
//! `leasehold_proto::sabotage`, which needs a separate build.

use super::plan::Plan;
use super::report::Kind;
use super::world::World;
use leasehold_frontend_core::codec::reply::{ServerMessage, ServerMessageKind};
use leasehold_model::session::SessionBatch;
use leasehold_proto::lease::{LeaseUpdate, UpdateKind};
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::{BindingKey, Duid, IaKind, Iaid, LogIndex};
use leasehold_store_core::machine::RangeView;
use rand::RngExt;
use std::sync::Arc;

/// The bug to inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sabotage {
    None,
    /// A frontend's clock runs at a quarter of its rate: its autonomy lasts four times as long as the store thinks.
    SlowFrontendClock,
    /// Clients' clocks run at half their rate: they hold leases for twice as long as they were promised.
    SlowClientClocks,
    /// A frontend puts addresses into its Replies that are not its own.
    RogueFrontend,
    /// A frontend reports leases outside its ranges. The store's ownership check may be enabled or disabled.
    RogueUpdates,
}

impl Plan {
    /// Whether a violation of this kind ends the run. Without sabotage, all do. With a safeguard disabled or rogue
    /// updates, only those that harm a client do. With any other sabotage, or with disasters, only duplicate
    /// assignments do.
    pub(super) fn fails_on(&self, kind: Kind) -> bool {
        match self.sabotage {
            Sabotage::None if self.disabled.is_empty() => true,
            Sabotage::None | Sabotage::RogueUpdates if !self.disasters.loses_data => {
                kind != Kind::Rule
            }
            _ => kind == Kind::Safety,
        }
    }

    /// Disables the plan's `disabled` safeguards in the cores on this thread.
    ///
    /// # Panics
    ///
    /// If a safeguard is to be disabled in a release build.
    pub(super) fn disable_safeguards(&self) {
        leasehold_proto::sabotage::switch_off(&self.disabled);
    }
}

impl World {
    /// For a rogue frontend, sometimes replaces an address in the Reply with another from the same pool.
    pub(super) fn sabotage_reply(&mut self, slot: usize, mut bytes: Vec<u8>) -> Vec<u8> {
        if self.plan.sabotage != Sabotage::RogueFrontend || slot != 0 || !self.rng.random_bool(0.3)
        {
            return bytes;
        }
        let replaced = ServerMessage::decode(&bytes)
            .ok()
            .filter(|m| m.kind == ServerMessageKind::Reply)
            .and_then(|m| {
                let ia = m.ias.iter().find(|ia| ia.kind == IaKind::Na)?;
                ia.leases()
                    .find(|l| l.valid_secs > 0)
                    .map(|l| l.bits.to_be_bytes())
            });
        let offset = replaced.and_then(|address| bytes.windows(16).position(|w| w == address));
        if let Some(offset) = offset {
            // One of the first sixteen addresses of the pool, where clients' leases are.
            bytes[offset + 15] = self.rng.random_range(0..16);
        }
        bytes
    }

    /// For a rogue frontend, sometimes adds an unrequested lease from any pool of its relationships to the batch. A
    /// resent batch keeps its content.
    pub(super) fn rogue_batch(
        &mut self,
        slot: usize,
        batch: &Arc<SessionBatch>,
    ) -> Arc<SessionBatch> {
        if self.plan.sabotage != Sabotage::RogueUpdates || slot != 0 {
            return Arc::clone(batch);
        }
        let key = (batch.epoch, batch.sequence);
        if let Some(known) = self.rogue_batches.get(&key) {
            return Arc::clone(known);
        }
        let mut rogue = batch.as_ref().clone();
        if self.rng.random_bool(0.3) {
            rogue.updates.extend(self.rogue_update(slot));
        }
        let rogue = Arc::new(rogue);
        self.rogue_batches.insert(key, Arc::clone(&rogue));
        rogue
    }

    fn rogue_update(&mut self, slot: usize) -> Option<LeaseUpdate> {
        let network = self.fronts[slot].engine.network().cloned()?;
        let pools: Vec<_> = network
            .pools
            .iter()
            .filter(|p| p.kind == IaKind::Na)
            .collect();
        let pool = pools.get(self.rng.random_range(0..pools.len().max(1)))?;
        let prefix = pool
            .geometry
            .prefix_at(self.rng.random_range(0..=pool.geometry.last_slot()));
        let range = pool.range_of(prefix)?;
        let id = &self.fronts[slot].id;
        let owned_by_other =
            |r: &RangeView| r.range == range && r.owner.as_ref().is_some_and(|o| o.1 != *id);
        if !self.store.reference.ranges().any(|r| owned_by_other(&r)) {
            return None;
        }
        let now = self.store.reference.time();
        let valid = Lifetime::from_wire(600);
        Some(LeaseUpdate {
            unix_secs: 0,
            requested: false,
            kind: UpdateKind::Promise,
            prefix,
            pool: pool.id,
            binding: BindingKey {
                link: pool.link,
                duid: Duid::new(&[0, 3, 0, 1, 0xee]).ok()?,
                kind: IaKind::Na,
                iaid: Iaid(1),
            },
            valid_until: now.after_lifetime(valid),
            preferred: valid,
            valid,
            ack_until: now.after_lifetime(valid),
            client_last_contact: now,
            contact_unix_ms: 0,
            base_version: LogIndex(0),
            extra: None,
        })
    }
}
