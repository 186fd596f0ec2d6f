//! Confirmation of risky changes, by prompt or by flag.

use std::io::Write;

use clap::Args;
use leasehold_common::exit::Failure;
use leasehold_common::output;

use crate::connection::StoreArguments;

/// Whether a change may take leases from clients.
#[derive(Args, Debug)]
pub(crate) struct LeaseLoss {
    /// Allow clients to lose their leases. Otherwise, such a change is refused.
    #[arg(long)]
    allow_lease_loss: bool,
}

impl LeaseLoss {
    pub(crate) fn is_refused(&self) -> bool {
        !self.allow_lease_loss
    }
}

/// Prints the plan and asks for confirmation, unless `yes` is set or there is no terminal.
pub(crate) fn plan(plan: &str, yes: bool) -> Result<(), Failure> {
    if let Some(terminal) = output::terminal()
        && !yes
    {
        return require_yes(&format!("{} Continue?", output::sanitize(plan)), terminal);
    }
    output::eprint(plan);
    Ok(())
}

/// Fails unless the answer is yes.
pub(crate) fn require_yes(question: &str, mut terminal: impl Write) -> Result<(), Failure> {
    if output::confirm(question, &mut terminal, &mut std::io::stdin().lock()) {
        Ok(())
    } else {
        Err(Failure::other("nothing was changed"))
    }
}

/// Confirms a command that overrides the safety rules and lacks `--i-made-sure`. Fails if there is no terminal.
pub(crate) fn safety_override(
    store: &StoreArguments,
    effect: &str,
    risk: &str,
) -> Result<(), Failure> {
    let effect = output::sanitize(&format!(
        "Using {}, this command will {effect}.",
        store.source()?
    ));
    let risk = output::sanitize(risk);

    let Some(terminal) = output::terminal() else {
        let message = format!("Nothing was changed. {effect} {risk}, then add --i-made-sure.");
        return Err(Failure::usage(message));
    };
    require_yes(&format!("{effect}\n{risk}.\nHave you made sure?"), terminal)
}
