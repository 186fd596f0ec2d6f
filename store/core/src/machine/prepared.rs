//! The part of applying a log entry that needs no lock. Validating a large network takes longer than installing it, and
//! can be done while others use the state machine.

use super::command::{Command, CommandBatch};
use super::outcome::NetworkRefusal;
use super::rules::network::plan::Plan;
use super::rules::network::versions::ActiveNetwork;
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

    /// The plan for the next command with a network.
    ///
    /// # Panics
    /// If `command` has none.
    pub(super) fn take(
        &mut self,
        command: &Command,
        active: Option<&ActiveNetwork>,
    ) -> Result<Plan, NetworkRefusal> {
        // An earlier command of the batch may have changed the network.
        let is_current = self.base_version == active.map(ActiveNetwork::version);
        let prepared = self.plans.pop_front().filter(|_| is_current);
        prepared
            .or_else(|| plan(command, active))
            .expect("the command has a network")
    }
}

fn plan(command: &Command, active: Option<&ActiveNetwork>) -> Option<Result<Plan, NetworkRefusal>> {
    match command {
        Command::ApplyNetwork { network, .. } => Some(Plan::of_network(*network.clone())),
        Command::ChangeNetwork { difference, .. } => Some(Plan::of_difference(active, difference)),
        _ => None,
    }
}
