//! Avoids the losses of which no evidence reaches the store
//! (docs/reference/limitations.md#exceptions-to-address-uniqueness). Each function rules out one of them.

use crate::sim::frontend::Front;
use crate::sim::plan::Plan;
use crate::sim::quirks::Quirk;
use crate::sim::world::World;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;
use leasehold_store_core::machine::Command;

impl Plan {
    /// If a client renews a lease that it released after the backup, nothing shows that the claim is false.
    pub(super) fn remove_false_claims(&mut self) {
        for client in self
            .clients
            .iter_mut()
            .filter(|client| client.quirk != Quirk::NoElapsedTime)
        {
            client.quirk = Quirk::None;
        }
    }

    /// The wait after a restore cannot cover a lifetime that is longer than any in the surviving data.
    pub(in crate::sim) fn lifetime_max_secs(&self) -> u32 {
        if self.may_lose_settings() {
            self.network.pools[0].valid_lifetime_secs
        } else {
            u32::MAX
        }
    }

    /// The same applies to the other durations of a pool.
    pub(in crate::sim) fn limit_durations(&self, network: &mut v1::Network) {
        if !self.may_lose_settings() {
            return;
        }
        for pool in &mut network.pools {
            let Some(first) = self
                .network
                .pools
                .iter()
                .find(|first| first.kind == pool.kind)
            else {
                continue;
            };
            pool.valid_lifetime_secs = pool.valid_lifetime_secs.min(first.valid_lifetime_secs);
            pool.preferred_lifetime_secs = pool
                .preferred_lifetime_secs
                .min(first.preferred_lifetime_secs);
            pool.mclt_secs = pool.mclt_secs.min(first.mclt_secs);
            pool.autonomy_ms = pool.autonomy_ms.min(first.autonomy_ms);
        }
    }

    /// Whether every copy of a configuration can be lost.
    pub(in crate::sim) fn may_lose_settings(&self) -> bool {
        self.disasters.loses_data && !self.disasters.spares_frontends
    }
}

impl World {
    /// Whether a process has had a batch applied that the store has lost.
    pub(super) fn is_witness(&self, slot: usize) -> bool {
        let front = &self.fronts[slot];
        let is_ahead = self
            .disasters
            .loss
            .as_ref()
            .is_some_and(|loss| front.answered > loss.kept);
        is_ahead
            && front.answered.index.0 > 0
            && !self.shares_history(slot)
            && front.engine.network().is_some()
    }

    /// Whether a process has been superseded without its own or a partner's knowledge. Their handovers would look
    /// complete.
    pub(in crate::sim) fn has_unnoticed_session(&self) -> bool {
        let machine = &self.store.reference;
        let status = |front: &Front| front.engine.status(front.clock.local(self.now)).leases;
        let running = || {
            self.fronts
                .iter()
                .filter(|front| front.up && !front.session.is_none())
        };
        let is_informed = |id: &FrontendId| {
            let mut processes = running().filter(|front| front.id == *id).map(status);
            processes.all(|status| status.is_loaded && status.log_index == machine.applied())
        };
        running().any(|front| {
            let is_superseded = machine
                .sessions()
                .any(|s| s.frontend == front.id && s.epoch > front.session);
            let relationships = machine
                .network()
                .into_iter()
                .flat_map(|network| &network.relationships);
            let mut own = relationships.filter(|r| r.has_partner(&front.id));
            is_superseded
                && !status(front).is_superseded
                && own.any(|r| !r.secondary.iter().chain([&r.primary]).any(is_informed))
        })
    }

    /// Whether a frontend is missing from the network that another one knows. That one's handover would look complete.
    pub(super) fn has_unnoticed_frontend(&self) -> bool {
        let running = || {
            self.fronts
                .iter()
                .filter(|front| front.up && !front.session.is_none())
        };
        let is_unknown = |id: &FrontendId| {
            let mut networks = running().filter_map(|front| front.engine.network());
            networks.any(|network| !network.listed_frontends().contains(id))
        };
        running()
            .any(|front| self.store.reference.is_configured(&front.id) && is_unknown(&front.id))
    }

    /// Whether a command depends on data that may have been lost.
    pub(in crate::sim) fn needs_lost_data(&self, command: &Command) -> bool {
        match command {
            // Only the records of ended leases show that an old lease file is outdated.
            Command::ImportLeases(_) => self.plan.disasters.loses_data && self.store.history > 0,
            Command::InitSecret(_) => self.store.reference.reconfigure_secret().is_none(),
            Command::Reconfigure { .. } | Command::Quarantine(_) => self.disasters.loss.is_some(),
            _ => false,
        }
    }
}
