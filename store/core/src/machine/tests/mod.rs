//! Tests of the rules in docs/design/safety.md, through the state machine's commands, outcomes, events and rows.

mod adoption;
mod changes;
mod configuration;
mod conflicts;
mod differences;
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
mod range_blocks;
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

use super::rules::network::forms::Written;
use super::rules::network::plan::Plan;
use super::{Machine, NetworkRefusal, Preview};
use leasehold_model::network::{Network, fill_defaults};
use leasehold_proto::v1;

impl Machine {
    fn concrete(&self, wire: &v1::Network) -> Network {
        let mut wire = wire.clone();
        fill_defaults(&mut wire);
        let plan = Plan::new(&self.network_view(), Written::parse(wire).unwrap());
        plan.unwrap().network
    }

    /// All steps of a configuration's preview.
    fn consequences(&self, wire: &v1::Network) -> Vec<v1::PoolChange> {
        let new = self.concrete(wire);
        let renumbered = self.renumbered_hosts(&new);
        let mut preview = Preview::new(self.network().unwrap(), &new, &renumbered);
        while self.continue_preview(&mut preview) {}
        preview.into_changes()
    }

    /// The checks that the leader makes before it proposes a configuration.
    fn check_network(&self, wire: &v1::Network) -> Result<(), NetworkRefusal> {
        let accepted = super::accept_network(&self.network_view(), wire.clone())?;
        let new = accepted.planned();
        let renumbered = self.fit_hosts(new)?;
        let hosts = Vec::from_iter(self.hosts_after("").cloned());
        self.network().map_or(Ok(()), |old| {
            super::check_store_hosts(old, &hosts, new, &renumbered)
        })
    }
}
