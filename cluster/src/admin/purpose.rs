//! Which commands only show something. These can be watched, and their lists filtered.

use super::network::NetworkAction;
use super::{Action, AdminCommand};
use crate::exit::{ExitKind, Failure};

/// What a command is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It shows rows.
    Lists,
    /// It shows rows, which it prints piece by piece.
    ListsInPieces,
    /// It shows one thing.
    Shows,
    /// It changes nothing in the cluster, and is not made to be repeated.
    Reads,
    /// It may change something.
    Acts,
}

impl Purpose {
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
            | Action::Network(NetworkAction::History) => Self::Lists,
            Action::Hosts(hosts) => hosts.purpose(),
            Action::Names(names) if names.only_lists() => Self::Lists,
            Action::History(_) | Action::Follow(_) => Self::ListsInPieces,
            Action::Status { check: false }
            | Action::Lease { action: None, .. }
            | Action::Network(NetworkAction::Show { .. } | NetworkAction::Diff { .. }) => Self::Shows,
            Action::Status { check: true } | Action::Backup(_) | Action::Trace(_) => Self::Reads,
            // A new command is not repeated until it is named above.
            _ => Self::Acts,
        }
    }

    /// Refuses `--watch` and `--filter` where they mean nothing, before anything is done.
    pub(super) fn check(self, command: &AdminCommand) -> Result<(), Failure> {
        let wrong = if command.watch.is_some() && !matches!(self, Self::Lists | Self::Shows) {
            "--watch works only with commands that show current state, such as `status`, `pools` and \
             `events`"
        } else if !command.filter.is_empty() && !matches!(self, Self::Lists | Self::ListsInPieces) {
            "--filter works only with commands that print a list, such as `leases`, `pools` and `events`"
        } else {
            return Ok(());
        };
        Err(Failure::new(ExitKind::Usage, format!("{wrong}; remove the option")))
    }
}
