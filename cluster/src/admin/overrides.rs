//! The commands with which an operator overrides the rules, and what each of them risks.

use super::{Action, FrontendAction, LeaseAction};
use crate::exit::{ExitKind, Failure};

/// Refuses an override without `--i-made-sure`, and says what to make sure of.
pub(super) fn need_confirmation(action: &Action) -> Result<(), Failure> {
    let risk = match action {
        Action::Lease {
            action: Some(LeaseAction::Free { address: (address, _), i_made_sure: false }),
            ..
        } => format!(
            "If a client still uses {address}, the address may get two owners. Make sure that nobody uses it"
        ),
        Action::Frontend(
            FrontendAction::DeclareDown { frontend, i_made_sure: false }
            | FrontendAction::Remove { frontend, i_made_sure: false },
        ) => format!(
            "If `{frontend}` still runs and is only cut off from the store, an address may get two owners. Make sure \
             that it does not run, or reaches no client"
        ),
        _ => return Ok(()),
    };
    Err(Failure::new(ExitKind::Usage, format!("Nothing was changed. {risk}, and then add --i-made-sure.")))
}
