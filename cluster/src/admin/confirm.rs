//! Says what a command will do, and asks a person at a terminal whether it should.

use std::io::Write;

use crate::exit::{ExitKind, Failure};
use crate::output;

/// Asks whether to go on. Without a terminal, or with `yes`, it only prints the plan.
pub(super) fn plan(plan: &str, yes: bool) -> Result<(), Failure> {
    match output::terminal().filter(|_| !yes) {
        Some(terminal) => need_yes(&format!("{} Continue?", output::harmless(plan)), terminal),
        None => {
            output::tell(plan);
            Ok(())
        }
    }
}

/// Fails unless the answer is yes.
pub(super) fn need_yes(question: &str, mut terminal: impl Write) -> Result<(), Failure> {
    if output::ask(question, &mut terminal, &mut std::io::stdin().lock()) {
        Ok(())
    } else {
        Err(Failure::new(ExitKind::Other, "nothing was changed"))
    }
}
