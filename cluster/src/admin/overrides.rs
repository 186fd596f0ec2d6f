//! The commands with which an operator overrides the rules: what each of them does, and what it risks.

use super::{Action, AdminCommand, FrontendAction, LeaseAction, confirm};
use crate::exit::{ExitKind, Failure};
use crate::output;

/// Has an override confirmed that lacks `--i-made-sure`: asks a person at a terminal, and refuses a script.
pub(super) fn need_confirmation(command: &AdminCommand) -> Result<(), Failure> {
    let cut_off = |frontend: &str| {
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
            cut_off(frontend),
        ),
        Action::Frontend(FrontendAction::Remove { frontend, i_made_sure: false }) => (
            format!("declare `{frontend}` down and delete its sessions once they have fully expired"),
            cut_off(frontend),
        ),
        _ => return Ok(()),
    };
    let effect = output::harmless(&format!("Using {}, this command will {effect}.", command.store.source()?));
    let risk = output::harmless(&risk);
    let Some(terminal) = output::terminal() else {
        let message = format!("Nothing was changed. {effect} {risk}, then add --i-made-sure.");
        return Err(Failure::new(ExitKind::Usage, message));
    };
    confirm::need_yes(&format!("{effect}\n{risk}.\nHave you made sure?"), terminal)
}
