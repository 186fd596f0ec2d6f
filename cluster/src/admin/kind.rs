//! Classifies commands, to decide which support `--watch` and `--filter`.

use super::network::NetworkAction;
use super::{Action, AdminCommand};
use crate::exit::{ExitKind, Failure};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommandKind {
    /// Prints a list.
    List,
    /// Prints a list incrementally.
    Stream,
    /// Prints a single object.
    Show,
    /// Read-only, but not meant to be repeated.
    ReadOnce,
    /// May modify the cluster.
    Mutation,
}

impl CommandKind {
    pub(super) fn of(action: &Action) -> Self {
        match action {
            Action::Leases(_)
            | Action::Registrations(_)
            | Action::Ranges { .. }
            | Action::Pools
            | Action::Frontends
            | Action::Conflicts { .. }
            | Action::Events { .. }
            | Action::Nodes { action: None }
            | Action::Audit { .. }
            | Action::Network(NetworkAction::History) => Self::List,
            Action::Hosts(hosts) => hosts.kind(),
            Action::Names(names) if names.is_list() => Self::List,
            Action::History(_) | Action::Follow(_) => Self::Stream,
            Action::Status { check: false }
            | Action::Lease { action: None, .. }
            | Action::Network(NetworkAction::Show { .. } | NetworkAction::Diff { .. }) => Self::Show,
            Action::Status { check: true } | Action::Backup(_) | Action::Trace(_) => Self::ReadOnce,
            // The safe default: new commands cannot be watched until listed above.
            _ => Self::Mutation,
        }
    }

    /// Rejects `--watch` and `--filter` on commands that do not support them.
    pub(super) fn check(self, command: &AdminCommand) -> Result<(), Failure> {
        let problem = if command.watch.is_some() && !matches!(self, Self::List | Self::Show) {
            "--watch works only with commands that show current state, such as `status`, `pools` and \
             `events`"
        } else if !command.filter.is_empty() && !matches!(self, Self::List | Self::Stream) {
            "--filter works only with commands that print a list, such as `leases`, `pools` and `events`"
        } else {
            return Ok(());
        };
        Err(Failure::new(ExitKind::Usage, format!("{problem}; remove the option")))
    }
}
