//! The part of applying a log entry that needs no state. Parsing, copying and freeing a large network take longer than
//! installing it, and can be done while others use the state machine.

use super::command::{Command, CommandBatch};
use super::outcome::NetworkRefusal;
use super::rules::network::acceptance::parse_written;
use leasehold_model::network::Network;
use leasehold_proto::v1;

/// The networks of one batch, in the order of its commands.
#[derive(Debug)]
pub struct ParsedNetworks {
    networks: Vec<ParsedNetwork>,
    used: usize,
}

#[derive(Debug)]
struct ParsedNetwork {
    /// `None` once its command was applied.
    validated: Option<Result<Network, NetworkRefusal>>,
    /// A copy for the history of versions. It stays here, so that the owner of the batch frees it.
    written: v1::Network,
}

impl ParsedNetworks {
    #[must_use]
    pub fn of(batch: &CommandBatch) -> Self {
        let mut networks = Vec::new();
        for command in &batch.commands {
            if let Command::ApplyNetwork { network, .. } = command {
                networks.push(ParsedNetwork {
                    validated: Some(parse_written(network)),
                    written: v1::Network::clone(network),
                });
            }
        }
        Self { networks, used: 0 }
    }

    /// The next network, validated and as written.
    ///
    /// # Panics
    /// If these are the networks of another batch, which has fewer.
    pub(super) fn take_next(&mut self) -> (Result<Network, NetworkRefusal>, &mut v1::Network) {
        let next = &mut self.networks[self.used];
        self.used += 1;

        let validated = next.validated.take().expect("each network is taken once");
        (validated, &mut next.written)
    }
}
