//! Confirmation of commands that override the safety rules.

use super::{Action, AdminCommand, FrontendAction, LeaseAction, confirm};
use crate::exit::{ExitKind, Failure};
use crate::output;

/// Without `--i-made-sure`, prompts for confirmation, or fails if there is no terminal.
pub(super) fn require_confirmation(command: &AdminCommand) -> Result<(), Failure> {
    let partition_risk = |frontend: &str| {
        format!(
            "If `{frontend}` is still running and is only disconnected from the store, an address may be \
             assigned twice. Make sure that the frontend is stopped or cannot reach any client"
        )
    };
    let (effect, risk) = match &command.action {
        Action::Lease {
            action: Some(LeaseAction::Free { address: (address, _), i_made_sure: false }),
            ..
        } => (
            format!("free {address} for assignment to another client"),
            format!(
                "If a client is still using {address}, the address may be assigned twice. Make sure that \
                 it is not in use"
            ),
        ),
        Action::Frontend(FrontendAction::DeclareDown { frontend, i_made_sure: false }) => (
            format!(
                "declare `{frontend}` down and reopen its ranges once any unreported leases have \
                 expired"
            ),
            partition_risk(frontend),
        ),
        Action::Frontend(FrontendAction::Remove { frontend, i_made_sure: false }) => (
            format!("declare `{frontend}` down and delete its sessions once they have fully expired"),
            partition_risk(frontend),
        ),
        _ => return Ok(()),
    };
    let effect = output::sanitize(&format!("Using {}, this command will {effect}.", command.store.source()?));
    let risk = output::sanitize(&risk);
    let Some(terminal) = output::terminal() else {
        let message = format!("Nothing was changed. {effect} {risk}, then add --i-made-sure.");
        return Err(Failure::new(ExitKind::Usage, message));
    };
    confirm::require_yes(&format!("{effect}\n{risk}.\nHave you made sure?"), terminal)
}
