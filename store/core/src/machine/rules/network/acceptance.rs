//! The checks of a configuration that need no state, and so can run while others use the state machine.

use super::versions::clear_ids;
use crate::machine::outcome::{NetworkRefusal, invalid};
use leasehold_model::network::{Network, check_complete};
use leasehold_proto::v1;

/// Checks that a configuration has its defaults filled in and passes [`Network::accept`]. This is stricter than
/// applying, which must accept anything that an earlier release logged.
///
/// # Errors
/// Lists the problems found.
pub fn accept_network(mut wire: v1::Network) -> Result<Network, NetworkRefusal> {
    check_complete(&wire).map_err(invalid)?;
    // The store assigns ids itself, by name.
    clear_ids(&mut wire);
    Network::accept(&wire).map_err(invalid)
}

/// Parses a configuration in a log entry, without its version and ids.
pub(crate) fn parse_written(wire: &v1::Network) -> Result<Network, NetworkRefusal> {
    check_complete(wire).map_err(invalid)?;
    parse_unnumbered(wire.clone())
}

/// Like [`parse_written`], for a configuration that is known to have its defaults.
pub(crate) fn parse_unnumbered(mut wire: v1::Network) -> Result<Network, NetworkRefusal> {
    wire.version = 0;
    clear_ids(&mut wire);
    Network::from_wire(&wire).map_err(invalid)
}
