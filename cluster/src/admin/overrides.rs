//! The commands with which an operator overrides the rules: what each of them does, and what it risks.

use super::{Action, AdminCommand, FrontendAction, LeaseAction, confirm};
use crate::exit::{ExitKind, Failure};
use crate::output;

/// Has an override confirmed that lacks `--i-made-sure`: asks a person at a terminal, and refuses a script.
pub(super) fn need_confirmation(command: &AdminCommand) -> Result<(), Failure> {
    let cut_off = |frontend: &str| {
        format!(
            "If `{frontend}` still runs and is only cut off from the store, an address may get two owners. Make sure \
             that it does not run, or reaches no client"
        )
    };
    let (effect, risk) = match &command.action {
        Action::Lease {
            action: Some(LeaseAction::Free { address: (address, _), i_made_sure: false }),
            ..
        } => (
            format!("ends the lease of {address}, so that another client can get it"),
            format!(
                "If a client still uses {address}, the address may get two owners. Make sure that nobody uses it"
            ),
        ),
        Action::Frontend(FrontendAction::DeclareDown { frontend, i_made_sure: false }) => (
            format!("declares `{frontend}` down: its ranges open as soon as its last promises are over"),
            cut_off(frontend),
        ),
        Action::Frontend(FrontendAction::Remove { frontend, i_made_sure: false }) => (
            format!("declares `{frontend}` down, and has it forgotten once its last promises are over"),
            cut_off(frontend),
        ),
        _ => return Ok(()),
    };
    let effect = output::harmless(&format!("With {}, this {effect}.", command.store.source()?));
    let risk = output::harmless(&risk);
    let Some(terminal) = output::terminal() else {
        let message = format!("Nothing was changed. {effect} {risk}, and then add --i-made-sure.");
        return Err(Failure::new(ExitKind::Usage, message));
    };
    confirm::need_yes(&format!("{effect}\n{risk}.\nHave you made sure?"), terminal)
}
