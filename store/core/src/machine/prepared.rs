//! The part of applying a log entry that needs no lock. Validating a large network takes longer than installing it, and
//! can be done while others use the state machine.

use super::command::{Command, CommandBatch};
use super::outcome::NetworkRefusal;
use super::rules::network::plan::Plan;
use super::rules::network::versions::ActiveNetwork;
use leasehold_proto::v1;
use std::collections::VecDeque;

/// The plans for the networks of one batch, in the order of its commands.
#[derive(Debug, Default)]
pub struct NetworkPlans {
    /// The version that was active when they were made.
    base_version: Option<u64>,
    plans: VecDeque<Result<Plan, NetworkRefusal>>,
}

impl NetworkPlans {
    /// `active` is called only if the batch has a network.
    #[must_use]
    pub fn of(batch: &CommandBatch, active: impl FnOnce() -> Option<ActiveNetwork>) -> Self {
        let has_network = |command| {
            matches!(
                command,
                &Command::ApplyNetwork { .. } | &Command::ChangeNetwork { .. }
            )
        };
        if !batch.commands.iter().any(has_network) {
            return Self::default();
        }

        let active = active();
        let plans = batch
            .commands
            .iter()
            .filter_map(|command| plan(command, active.as_ref()));
        Self {
            plans: plans.collect(),
            base_version: active.as_ref().map(ActiveNetwork::version),
        }
    }

    pub(super) fn for_network(
        &mut self,
        network: &v1::Network,
        active: Option<&ActiveNetwork>,
    ) -> Result<Plan, NetworkRefusal> {
        self.take(active)
            .unwrap_or_else(|| Plan::of_network(network.clone()))
    }

    pub(super) fn for_difference(
        &mut self,
        difference: &v1::NetworkDifference,
        active: Option<&ActiveNetwork>,
    ) -> Result<Plan, NetworkRefusal> {
        self.take(active)
            .unwrap_or_else(|| Plan::of_difference(active, difference))
    }

    /// The plan for the next command with a network. `None` if there is none, or an earlier command of the batch has
    /// changed the network.
    fn take(&mut self, active: Option<&ActiveNetwork>) -> Option<Result<Plan, NetworkRefusal>> {
        if self.base_version != active.map(ActiveNetwork::version) {
            self.plans.clear();
        }
        self.plans.pop_front()
    }
}

fn plan(command: &Command, active: Option<&ActiveNetwork>) -> Option<Result<Plan, NetworkRefusal>> {
    match command {
        Command::ApplyNetwork { network, .. } => Some(Plan::of_network(*network.clone())),
        Command::ChangeNetwork { difference, .. } => Some(Plan::of_difference(active, difference)),
        _ => None,
    }
}
