//! The part of applying a log entry that needs no state. Parsing a large network takes longer than installing it, and
//! can be done while others use the state machine.

use super::command::{Command, CommandBatch};
use super::outcome::NetworkRefusal;
use super::rules::network::acceptance::parse_written;
use leasehold_model::network::Network;
use std::collections::VecDeque;

/// The networks of one batch, in the order of its commands.
#[derive(Debug)]
pub struct ParsedNetworks(VecDeque<Result<Network, NetworkRefusal>>);

impl ParsedNetworks {
    #[must_use]
    pub fn of(batch: &CommandBatch) -> Self {
        let mut parsed = VecDeque::new();
        for command in &batch.commands {
            if let Command::ApplyNetwork { network, .. } = command {
                parsed.push_back(parse_written(network));
            }
        }
        Self(parsed)
    }

    /// # Panics
    /// If these are the networks of another batch, which has fewer.
    pub(super) fn take_next(&mut self) -> Result<Network, NetworkRefusal> {
        self.0
            .pop_front()
            .expect("each network of the batch was parsed")
    }
}
