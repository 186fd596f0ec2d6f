//! Confirmation prompts.

use std::io::Write;

use crate::exit::{ExitKind, Failure};
use crate::output;

/// Prints the plan and asks for confirmation, unless `yes` is set or there is no terminal.
pub(super) fn plan(plan: &str, yes: bool) -> Result<(), Failure> {
    match output::terminal().filter(|_| !yes) {
        Some(terminal) => require_yes(&format!("{} Continue?", output::sanitize(plan)), terminal),
        None => {
            output::eprint(plan);
            Ok(())
        }
    }
}

/// Fails unless the answer is yes.
pub(super) fn require_yes(question: &str, mut terminal: impl Write) -> Result<(), Failure> {
    if output::confirm(question, &mut terminal, &mut std::io::stdin().lock()) {
        Ok(())
    } else {
        Err(Failure::new(ExitKind::Other, "nothing was changed"))
    }
}
