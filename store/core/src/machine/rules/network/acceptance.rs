//! Checks and plans a configuration before it is proposed, while others use the state machine.

use super::forms::{Written, clear_ids};
use super::plan::Plan;
use super::versions::ActiveNetwork;
use super::view::NetworkView;
use crate::machine::command::Command;
use crate::machine::outcome::NetworkRefusal;
use leasehold_model::network::{Network, complete, difference, fill_implicit_defaults};
use leasehold_proto::v1;

/// A configuration that may be proposed.
#[derive(Debug)]
pub struct AcceptedNetwork {
    plan: Plan,
    with_auto: Option<Written>,
    /// Applying it would leave the active configuration as it is.
    pub is_unchanged: bool,
    change: Change,
}

/// What the log entry contains. Defaults are filled in, so that it means the same to every release.
#[derive(Debug)]
enum Change {
    Difference(Box<v1::NetworkDifference>),
    /// There is no active configuration, or a node might not understand a difference.
    Whole(Box<v1::Network>),
}

impl AcceptedNetwork {
    /// The configuration that would be active.
    #[must_use]
    pub fn planned(&self) -> &Network {
        &self.plan.network
    }

    /// The configuration with the operator's own pools and relationships. Its ids mean nothing.
    #[must_use]
    pub fn written(&self) -> &Network {
        let with_auto = self.with_auto.as_ref();
        with_auto.map_or(self.planned(), Written::network)
    }

    /// The command that applies it. `expected_version` must have been checked against the active configuration.
    #[must_use]
    pub fn to_command(&self, expected_version: u64, about: v1::VersionNote) -> Command {
        match &self.change {
            Change::Difference(difference) => Command::ChangeNetwork {
                difference: difference.clone(),
                about,
            },
            Change::Whole(network) => Command::ApplyNetwork {
                expected_version,
                network: network.clone(),
                about,
            },
        }
    }
}

/// Fills in a configuration's defaults, checks that it passes [`Network::accept`], and plans it. This is stricter than
/// applying, where an entry must have the same outcome in every release.
///
/// # Errors
/// Lists the problems found.
pub fn accept_network(
    view: &NetworkView,
    mut wire: v1::Network,
) -> Result<AcceptedNetwork, NetworkRefusal> {
    let mut base = view.active.as_ref().map(ActiveNetwork::to_written);
    base.iter_mut().for_each(clear_ids);

    complete(&mut wire, base.as_ref());
    let written = Written::accept(wire)?;
    let wire = written.network().to_wire();

    let change = match &base {
        Some(base) if view.format.has_network_differences() => {
            Change::Difference(Box::new(difference::between(base, wire)))
        }
        _ => Change::Whole(Box::new(wire.clone())),
    };
    let is_unchanged = base.is_some_and(|base| has_same_effect(base, wire));

    let with_auto = wire.auto.is_some().then(|| written.clone());
    let plan = Plan::new(view, written)?;
    plan.check_ids()?;
    Ok(AcceptedNetwork {
        plan,
        with_auto,
        is_unchanged,
        change,
    })
}

/// Compares two configurations as written, without ids.
fn has_same_effect(active: v1::Network, new: &v1::Network) -> bool {
    // Most changes show here, before anything is copied.
    if active.links != new.links {
        return false;
    }

    let active = canonical(active);
    let mut new = canonical(new.clone());

    // An empty DUID means that the relationship keeps the one it has.
    for (new, active) in new.relationships.iter_mut().zip(&active.relationships) {
        if new.server_duid.is_empty() {
            new.server_duid.clone_from(&active.server_duid);
        }
    }
    new == active
}

/// Removes differences that have no effect.
fn canonical(mut wire: v1::Network) -> v1::Network {
    fill_implicit_defaults(&mut wire);
    wire.version = 0;
    wire.relationships.sort_by(|a, b| a.name.cmp(&b.name));
    wire.hosts.sort_by(|a, b| a.name.cmp(&b.name));
    wire.zones.sort_by(|a, b| a.name.cmp(&b.name));
    wire.definitions.sort_by(|a, b| a.name.cmp(&b.name));
    wire
}
