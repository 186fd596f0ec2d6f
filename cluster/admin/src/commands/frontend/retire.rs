//! `frontend retire`: asks for confirmation, then waits until the frontend can be removed.

use leasehold_client::membership::{
    FrontendChange, check_retirement, remove_if_drained, set_draining,
};
use leasehold_client::{Poller, StoreAccess};
use leasehold_common::exit::Failure;

use super::print_and_keep;
use crate::confirm;

/// Drains and removes a frontend.
pub(super) async fn retire(
    access: &StoreAccess,
    name: &str,
    yes: bool,
) -> Result<FrontendChange, Failure> {
    if !check_retirement(access, name).await? {
        return Ok(FrontendChange::default());
    }

    let plan = format!(
        "{name} will return its ranges, hand its clients over to its partners, be removed from the \
         network configuration, and lose its certificate."
    );
    confirm::plan(&plan, yes)?;

    set_draining(access, name, true).await?;
    let warnings = remove_when_drained(access, name)
        .await
        .map_err(|failure| Failure {
            message: format!(
                "{failure}\n{name} is still drained; run this command again or undrain it"
            ),
            ..failure
        })?;

    Ok(FrontendChange {
        changed: true,
        warnings,
        ..FrontendChange::default()
    })
}

/// Returns the warnings that it has printed.
async fn remove_when_drained(access: &StoreAccess, name: &str) -> Result<Vec<String>, Failure> {
    let poller = Poller::start();
    let mut warnings = Vec::new();

    // A frontend counts as down only once it has had time to reach a new leader.
    while let Some(reason) = remove_if_drained(
        access,
        name,
        poller.election_timeout_elapsed(),
        &mut |warning| print_and_keep(&mut warnings, warning),
    )
    .await?
    {
        poller.wait(&reason).await?;
    }
    Ok(warnings)
}
