//! The check of a proposed configuration that needs no state, and so can run while the state machine does other work.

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
