//! Expands `[auto]` into concrete relationships and rebalances them one step at a time.
//! `leasehold_proto::network::auto` chooses the partners.
//!
//! A partner is added or removed only while another one stays that is up and has all the relationship's leases, so no
//! renewal is lost. A step runs when a configuration is applied, when draining starts or stops, and when the leader
//! finds that [`Machine::needs_rebalance`].

use super::apply::invalid;
use crate::machine::Machine;
use crate::machine::command::FORMAT_LEASES_FOLLOW;
use crate::machine::outcome::{Applied, NetworkRefusal, Outcome};
use crate::machine::row_key::RowKey;
use leasehold_proto::network::{Network, auto, check_complete};
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Machine {
    /// Expands a network as written into its concrete form, without assigning ids.
    pub(super) fn expand_network(&self, wire: &v1::Network) -> Result<v1::Network, NetworkRefusal> {
        check_complete(wire).map_err(invalid)?;
        if wire.auto.is_none() {
            return Ok(wire.clone());
        }
        let mut unnumbered = wire.clone();
        clear_ids(&mut unnumbered);
        Network::from_wire(&unnumbered).map_err(invalid)?;
        let before = self.network.as_ref().map(|n| n.to_wire());
        let is_even = self.format >= FORMAT_LEASES_FOLLOW;
        let division = if is_even { auto::Division::Even } else { auto::Division::PowersOfTwo };
        Ok(self.with_candidates(wire, |candidates| auto::expand(wire, before, candidates, division)))
    }

    /// Checks whether a configuration may be proposed, ignoring its version. It must have its defaults filled in,
    /// pass `Network::accept`, and be consistent after expansion. This is stricter than applying, which must accept
    /// anything that an earlier release logged.
    ///
    /// # Errors
    /// Lists the problems found.
    pub fn check_network(&self, wire: &v1::Network) -> Result<(), NetworkRefusal> {
        let mut concrete = self.expand_network(wire)?;
        let mut unnumbered = wire.clone();
        clear_ids(&mut unnumbered);
        Network::accept(&unnumbered).map_err(invalid)?;
        // The store assigns ids itself, by name.
        clear_ids(&mut concrete);
        let network = Network::from_wire(&concrete).map_err(invalid)?;
        self.check_file_hosts(&network)?;
        self.check_store_hosts(&network)
    }

    /// Stores the configuration as written, if its pools or relationships differ from the active one's.
    pub(super) fn save_written(&mut self, wire: &v1::Network) {
        let active_pools = self.network.as_ref().map_or(0, |network| network.pools.len());
        let written = (wire.auto.is_some() || wire.pools.len() != active_pools).then(|| {
            let mut written = wire.clone();
            clear_ids(&mut written);
            written.version = 0;
            Arc::new(written)
        });
        if self.written != written {
            self.written = written;
            self.touch(RowKey::Written);
        }
    }

    /// The configuration as written, with the ids and server DUIDs that the store assigned.
    #[must_use]
    pub fn written_network(&self) -> Option<v1::Network> {
        let concrete = self.network.as_ref()?.to_wire();
        let Some(written) = &self.written else { return Some(concrete.clone()) };
        let mut out = v1::Network::clone(written);
        out.version = concrete.version;
        let links: BTreeMap<&str, u32> = concrete.links.iter().map(|l| (l.name.as_str(), l.id)).collect();
        for link in &mut out.links {
            link.id = links.get(link.name.as_str()).copied().unwrap_or(0);
        }
        let pools: BTreeMap<&str, u32> = concrete.pools.iter().map(|p| (p.name.as_str(), p.id)).collect();
        for pool in &mut out.pools {
            pool.id = pools.get(pool.name.as_str()).copied().unwrap_or(0);
        }
        for relationship in &mut out.relationships {
            if let Some(numbered) = concrete.relationships.iter().find(|r| r.name == relationship.name) {
                relationship.id = numbered.id;
                relationship.server_duid.clone_from(&numbered.server_duid);
            }
        }
        Some(out)
    }

    /// Performs the next rebalancing step, if any.
    pub(in crate::machine) fn rebalance(&mut self, out: &mut Applied) -> Outcome {
        let Some(next) = self.next_rebalance_step() else { return Outcome::Rebalanced(None) };
        let version = self.network.as_ref().map_or(0, |n| n.version) + 1;
        match self.assign_ids(next, version) {
            Ok(network) => Outcome::Rebalanced(Some(self.activate_network(network, out))),
            Err(refusal) => Outcome::NetworkRefused(refusal),
        }
    }

    /// Whether a rebalancing step is pending, in which case the leader proposes
    /// [`Command::Rebalance`](crate::machine::Command::Rebalance). Takes tens of microseconds, so do not call it per
    /// entry.
    ///
    /// The leader checks once a second. That also paces the steps, each of which makes a new partner load leases.
    #[must_use]
    pub fn needs_rebalance(&self) -> bool {
        self.next_rebalance_step().is_some()
    }

    /// Whether the configuration uses `[auto]`.
    #[must_use]
    pub fn uses_auto(&self) -> bool {
        self.written.as_ref().is_some_and(|written| written.auto.is_some())
    }

    fn next_rebalance_step(&self) -> Option<v1::Network> {
        let (written, network) = (self.written.as_ref()?, self.network.as_ref()?);
        self.with_candidates(written, |candidates| auto::next_step(written, network.to_wire(), candidates))
    }

    fn with_candidates<R>(&self, written: &v1::Network, f: impl FnOnce(&auto::Candidates<'_>) -> R) -> R {
        let listed = written.auto.iter().flat_map(|a| &a.frontends);
        let is_draining = |name: &str| self.draining.iter().any(|f| f.as_str() == name);
        let usable: BTreeSet<String> = listed.filter(|name| !is_draining(name)).cloned().collect();
        let up = |server: &str, frontend: &str| {
            FrontendId::new(frontend).is_ok_and(|frontend| self.is_ready_partner(server, &frontend))
        };
        f(&auto::Candidates { usable: &usable, up: &up })
    }

    /// Whether a frontend's session may assign leases and has loaded all of a relationship's leases. It acknowledges
    /// nothing until it has.
    fn is_ready_partner(&self, relationship: &str, frontend: &FrontendId) -> bool {
        let session = self.sessions.current(frontend).and_then(|epoch| self.sessions.get(&epoch));
        let id = self.network.as_ref().and_then(|n| n.relationships.iter().find(|r| r.name == relationship));
        let joined = id.and_then(|r| self.relationships.get(&r.id)).and_then(|m| m.joined.get(frontend));
        session.zip(joined).is_some_and(|(s, joined)| self.may_extend(s) && s.acked_index >= *joined)
    }
}

pub(super) fn clear_ids(wire: &mut v1::Network) {
    wire.links.iter_mut().for_each(|l| l.id = 0);
    wire.pools.iter_mut().for_each(|p| p.id = 0);
    wire.relationships.iter_mut().for_each(|r| r.id = 0);
}
