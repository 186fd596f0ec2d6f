//! The forms of a configuration on its way to being active.
//!
//! An operator's file is [`Written`]. Replacing `[auto]` with relationships makes it [`Expanded`]. `plan` then gives it
//! a version and ids, and only that form leaves this directory as a plain [`Network`].

use crate::machine::outcome::{NetworkRefusal, invalid};
use leasehold_model::network::{Network, check_complete};
use leasehold_proto::v1;

/// A valid configuration with its defaults. It may have `[auto]`, and has neither a version nor ids.
#[derive(Debug, Clone)]
pub(crate) struct Written(Network);

/// A valid configuration without `[auto]`, a version or ids.
#[derive(Debug)]
pub(crate) struct Expanded(Network);

impl Written {
    /// Parses a configuration in a log entry. The result must be the same in every release.
    pub(crate) fn parse(wire: v1::Network) -> Result<Self, NetworkRefusal> {
        check_complete(&wire).map_err(invalid)?;
        parse(wire).map(Self)
    }

    /// Like [`Self::parse`], with this release's additional rules for new configurations.
    pub(super) fn accept(mut wire: v1::Network) -> Result<Self, NetworkRefusal> {
        check_complete(&wire).map_err(invalid)?;
        clear_numbers(&mut wire);
        Network::accept(&wire).map(Self).map_err(invalid)
    }

    pub(super) fn network(&self) -> &Network {
        &self.0
    }

    /// `expand` is called only if there is an `[auto]` section.
    pub(super) fn expand(
        self,
        expand: impl FnOnce(&v1::Network) -> v1::Network,
    ) -> Result<Expanded, NetworkRefusal> {
        match self.0.auto {
            Some(_) => Expanded::parse(expand(self.0.to_wire())),
            None => Ok(Expanded(self.0)),
        }
    }
}

impl Expanded {
    /// Parses the result of an expansion, or a configuration that has been active.
    pub(crate) fn parse(wire: v1::Network) -> Result<Self, NetworkRefusal> {
        parse(wire).map(Self)
    }

    pub(super) fn with_version(mut self, version: u64) -> Network {
        self.0.set_version(version);
        self.0
    }
}

fn parse(mut wire: v1::Network) -> Result<Network, NetworkRefusal> {
    clear_numbers(&mut wire);
    Network::try_from(wire).map_err(invalid)
}

/// Removes the version and the ids, which the store assigns itself.
pub(crate) fn clear_numbers(wire: &mut v1::Network) {
    wire.version = 0;
    clear_ids(wire);
}

pub(super) fn clear_ids(wire: &mut v1::Network) {
    for link in &mut wire.links {
        link.id = 0;
    }
    for pool in &mut wire.pools {
        pool.id = 0;
    }
    for relationship in &mut wire.relationships {
        relationship.id = 0;
    }
}
