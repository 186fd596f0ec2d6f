//! The part of applying a log entry that needs no lock. Planning a large network takes longer than installing it, and
//! can be done while others use the state machine.

use super::command::{Command, CommandBatch};
use super::outcome::NetworkRefusal;
use super::rules::network::forms::Written;
use super::rules::network::plan::Plan;
use super::rules::network::view::NetworkView;
use bytes::Bytes;
use leasehold_proto::v1;
use std::collections::VecDeque;

/// A plan, and its encoded form for the history of versions.
pub(super) type Prepared = Result<(Plan, Bytes), NetworkRefusal>;

/// The plans for the networks of one batch, in the order of its commands.
#[derive(Debug, Default)]
pub struct NetworkPlans {
    view: Option<NetworkView>,
    pub(super) plans: VecDeque<Prepared>,
}

impl NetworkPlans {
    /// `view` is called only if the batch has a network.
    #[must_use]
    pub fn of(batch: &CommandBatch, view: impl FnOnce() -> NetworkView) -> Self {
        let changes = Vec::from_iter(batch.commands.iter().filter_map(Change::of));
        if changes.is_empty() {
            return Self::default();
        }

        let view = view();
        Self {
            plans: changes.iter().map(|it| it.prepare(&view)).collect(),
            view: Some(view),
        }
    }

    /// The plan for the batch's next change. It is made again if the state has changed meanwhile.
    pub(super) fn take(&mut self, change: Change<'_>, view: &NetworkView) -> Prepared {
        match self.plans.pop_front() {
            Some(prepared) if self.view.as_ref() == Some(view) => prepared,
            _ => change.prepare(view),
        }
    }
}

/// The configuration in a command.
#[derive(Clone, Copy)]
pub(super) enum Change<'c> {
    Whole(&'c v1::Network),
    Difference(&'c v1::NetworkDifference),
}

impl<'c> Change<'c> {
    fn of(command: &'c Command) -> Option<Self> {
        match command {
            Command::ApplyNetwork { network, .. } => Some(Self::Whole(network)),
            Command::ChangeNetwork { difference, .. } => Some(Self::Difference(difference)),
            _ => None,
        }
    }

    fn prepare(self, view: &NetworkView) -> Prepared {
        let plan = match self {
            Self::Whole(network) => Plan::new(view, Written::parse(network.clone())?)?,
            Self::Difference(difference) => Plan::of_difference(view, difference)?,
        };
        let version = plan.encode_version();
        Ok((plan, version))
    }
}
