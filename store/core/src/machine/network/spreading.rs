//! Relationships left to the store: makes a concrete network from the network as written, one step at a time.
//!
//! Owns the network as written, and the decision when a step may be taken. A partner comes or goes only while another
//! partner stays that is up and knows all leases of that logical server. So no renewal is lost. Does not know which
//! frontends should be partners (`leasehold_proto::network::auto`). A step is taken when a configuration is applied,
//! when a frontend is drained or serves again, and when the leader sees that one is needed
//! ([`Machine::respread_wanted`]).

use super::numbering::invalid;
use crate::machine::Machine;
use crate::machine::command::FORMAT_LEASES_FOLLOW;
use crate::machine::outcome::{Applied, NetworkRefusal, Outcome};
use crate::machine::row_key::RowKey;
use leasehold_proto::network::{Network, auto, check_complete};
use leasehold_proto::v1;
use leasehold_proto::words::FrontendId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Machine {
    /// The concrete form of a network as written, without numbers yet.
    pub(super) fn made_concrete(&self, wire: &v1::Network) -> Result<v1::Network, NetworkRefusal> {
        check_complete(wire).map_err(invalid)?;
        if wire.auto.is_none() {
            return Ok(wire.clone());
        }
        let mut unnumbered = wire.clone();
        clear_numbers(&mut unnumbered);
        Network::from_wire(&unnumbered).map_err(invalid)?;
        let before = self.network.as_ref().map(|n| n.to_wire());
        let is_even = self.format >= FORMAT_LEASES_FOLLOW;
        let division = if is_even { auto::Division::Even } else { auto::Division::PowersOfTwo };
        Ok(self.with_candidates(wire, |candidates| auto::expand(wire, before, candidates, division)))
    }

    /// Checks whether a configuration may be proposed, whatever its version. Its defaults must be filled in, it must be
    /// fit to be accepted, and it must be consistent once the parts left to the store are concrete. This is stricter
    /// than applying a configuration, which takes whatever an earlier release let into the log.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn check_network(&self, wire: &v1::Network) -> Result<(), NetworkRefusal> {
        let mut concrete = self.made_concrete(wire)?;
        let mut unnumbered = wire.clone();
        clear_numbers(&mut unnumbered);
        Network::accept(&unnumbered).map_err(invalid)?;
        // The store gives the numbers itself, by the names of the items.
        clear_numbers(&mut concrete);
        let network = Network::from_wire(&concrete).map_err(invalid)?;
        self.check_file_hosts(&network)?;
        self.check_store_hosts(&network)
    }

    /// Stores the configuration as written, if it has other pools or relationships than the one in force.
    pub(super) fn keep_written(&mut self, wire: &v1::Network) {
        let in_force = self.network.as_ref().map_or(0, |network| network.pools.len());
        let written = (wire.auto.is_some() || wire.pools.len() != in_force).then(|| {
            let mut written = wire.clone();
            clear_numbers(&mut written);
            written.version = 0;
            Arc::new(written)
        });
        if self.written != written {
            self.written = written;
            self.touch(RowKey::Written);
        }
    }

    /// The configuration as it was written, with the numbers and server DUIDs that the store gave.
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

    /// Takes a step of the relationships that are left to the store, if there is one to take.
    pub(in crate::machine) fn respread(&mut self, out: &mut Applied) -> Outcome {
        let Some(next) = self.next_spread() else { return Outcome::Respread(None) };
        let version = self.network.as_ref().map_or(0, |n| n.version) + 1;
        match self.number(next, version) {
            Ok(network) => Outcome::Respread(Some(self.take_network(network, out))),
            Err(refusal) => Outcome::NetworkRefused(refusal),
        }
    }

    /// Whether relationships left to the store have a step to take. The leader then proposes
    /// [`Command::Respread`](crate::machine::Command::Respread). A call takes some tens of microseconds, so do not make
    /// one for each entry.
    ///
    /// The leader checks once a second. That also paces the steps, each of which makes a new partner load leases.
    #[must_use]
    pub fn respread_wanted(&self) -> bool {
        self.next_spread().is_some()
    }

    /// Whether relationships are left to the store.
    #[must_use]
    pub fn spreads(&self) -> bool {
        self.written.as_ref().is_some_and(|written| written.auto.is_some())
    }

    fn next_spread(&self) -> Option<v1::Network> {
        let (written, network) = (self.written.as_ref()?, self.network.as_ref()?);
        self.with_candidates(written, |candidates| auto::next_step(written, network.to_wire(), candidates))
    }

    fn with_candidates<R>(&self, written: &v1::Network, f: impl FnOnce(&auto::Candidates<'_>) -> R) -> R {
        let listed = written.auto.iter().flat_map(|a| &a.frontends);
        let is_draining = |name: &str| self.draining.iter().any(|f| f.as_str() == name);
        let usable: BTreeSet<String> = listed.filter(|name| !is_draining(name)).cloned().collect();
        let up = |server: &str, frontend: &str| {
            FrontendId::new(frontend).is_ok_and(|frontend| self.knows_all(server, &frontend))
        };
        f(&auto::Candidates { usable: &usable, up: &up })
    }

    /// Whether a frontend's session may give leases and has loaded all leases of a relationship. Before that it
    /// acknowledges nothing.
    fn knows_all(&self, relationship: &str, frontend: &FrontendId) -> bool {
        let session = self.sessions.current(frontend).and_then(|epoch| self.sessions.get(&epoch));
        let id = self.network.as_ref().and_then(|n| n.relationships.iter().find(|r| r.name == relationship));
        let joined = id.and_then(|r| self.relationships.get(&r.id)).and_then(|m| m.joined.get(frontend));
        session.zip(joined).is_some_and(|(s, joined)| self.may_extend(s) && s.acked_index >= *joined)
    }
}

pub(super) fn clear_numbers(wire: &mut v1::Network) {
    wire.links.iter_mut().for_each(|l| l.id = 0);
    wire.pools.iter_mut().for_each(|p| p.id = 0);
    wire.relationships.iter_mut().for_each(|r| r.id = 0);
}
