//! The checks of a configuration that need no state, and so can run while others use the state machine.

use super::versions::{ActiveNetwork, clear_ids};
use crate::machine::command::Command;
use crate::machine::outcome::{NetworkRefusal, invalid};
use leasehold_model::network::{
    Network, check_complete, complete, difference, fill_implicit_defaults,
};
use leasehold_proto::v1;
use std::sync::Arc;

/// A configuration that may be proposed.
#[derive(Debug)]
pub struct AcceptedNetwork {
    /// As written, with its defaults filled in, so that the log entry means the same to every release.
    pub network: Arc<Network>,
    /// Applying it would leave the active configuration as it is.
    pub is_unchanged: bool,
    /// `None` if there is no active configuration, or if a node might not understand a difference.
    difference: Option<v1::NetworkDifference>,
}

impl AcceptedNetwork {
    /// The command that applies it. `expected_version` must have been checked against the active configuration.
    #[must_use]
    pub fn into_command(self, expected_version: u64, about: v1::VersionNote) -> Command {
        match self.difference {
            Some(difference) => Command::ChangeNetwork {
                difference: Box::new(difference),
                about,
            },
            None => Command::ApplyNetwork {
                expected_version,
                network: Box::new(self.network.to_wire().clone()),
                about,
            },
        }
    }
}

/// Fills in a configuration's defaults, and checks that it passes [`Network::accept`]. This is stricter than applying,
/// where an entry must have the same outcome in every release.
///
/// # Errors
/// Lists the problems found.
pub fn accept_network(
    active: Option<&ActiveNetwork>,
    mut wire: v1::Network,
) -> Result<AcceptedNetwork, NetworkRefusal> {
    // The store assigns ids itself, by name.
    let mut base = active.map(ActiveNetwork::to_written);
    base.iter_mut().for_each(clear_ids);
    clear_ids(&mut wire);

    complete(&mut wire, base.as_ref());
    check_complete(&wire).map_err(invalid)?;
    let network = Network::accept(&wire).map_err(invalid)?;

    let difference = match (active, &base) {
        (Some(active), Some(base)) if active.format.has_network_differences() => {
            Some(difference::between(base, &wire))
        }
        _ => None,
    };
    Ok(AcceptedNetwork {
        network: Arc::new(network),
        is_unchanged: base.is_some_and(|base| has_same_effect(base, wire)),
        difference,
    })
}

/// Compares two configurations as written, without ids.
fn has_same_effect(active: v1::Network, new: v1::Network) -> bool {
    let active = canonical(active);
    let mut new = canonical(new);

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

/// Parses a configuration in a log entry, without its version and ids.
pub(crate) fn parse_written(wire: v1::Network) -> Result<Network, NetworkRefusal> {
    check_complete(&wire).map_err(invalid)?;
    parse_unnumbered(wire)
}

/// Like [`parse_written`], for a configuration that is known to have its defaults.
pub(crate) fn parse_unnumbered(mut wire: v1::Network) -> Result<Network, NetworkRefusal> {
    wire.version = 0;
    clear_ids(&mut wire);
    Network::try_from(wire).map_err(invalid)
}
