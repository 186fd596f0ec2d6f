//! Tests of the rules in docs/design/safety.md, through the state machine's commands, outcomes, events and rows.

mod adoption;
mod changes;
mod configuration;
mod conflicts;
mod formats;
mod handover;
mod hooks;
mod hosts;
mod imported;
mod lookups;
mod margins;
mod membership;
mod merging;
mod predecessor;
mod retention;
mod successors;
mod termination;

mod clamp;
mod fixture;
mod large_sites;
mod late_reports;
mod leases;
mod lines;
mod names;
mod pool_waits;
mod quarantine;
mod random_ranges;
mod rebalance;
mod reconfigure;
mod registrations;
mod removal;
mod replicas;
mod reshape;
mod reshape_property;
mod restore;
mod revival;
mod scarcity;
mod sessions;
mod unconfirmed;
mod versions;

use super::{Machine, NetworkRefusal};
use leasehold_proto::v1;

impl Machine {
    /// The checks that the leader makes before it proposes a configuration.
    fn check_network(&self, wire: &v1::Network) -> Result<(), NetworkRefusal> {
        super::accept_network(wire.clone())?;
        let new = leasehold_model::network::Network::from_wire(&self.expand(wire)).unwrap();
        let (renumbered, hosts) = (
            self.fit_hosts(&new)?,
            Vec::from_iter(self.hosts_after("").cloned()),
        );
        self.network().map_or(Ok(()), |old| {
            super::check_store_hosts(old, &hosts, &new, &renumbered)
        })
    }
}
