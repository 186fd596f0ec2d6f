//! `network apply`: prints what changes, and asks first if clients would notice.

use super::plan::Plan;
use super::{ApplyOptions, view};
use crate::admin::connect::StoreAccess;
use crate::admin::{AdminCommand, confirm, print};
use crate::config::{Checked, NetworkConfig};
use crate::exit::Failure;
use crate::output;

/// Prints what a file changes, then applies it.
pub(super) async fn apply(
    command: &AdminCommand,
    access: &StoreAccess,
    file: &Checked<NetworkConfig>,
    how: &ApplyOptions,
    note: String,
) -> Result<String, Failure> {
    let plan = Plan::make(access, file, how.expected_version, how.only.as_deref(), note).await?;
    if !how.dry_run {
        view::changes(&plan.change).for_each(output::tell);
    }
    plan.warnings.iter().for_each(output::tell);
    plan.file_warnings.iter().for_each(output::tell);
    if how.dry_run {
        return print(command, &plan.change, view::applied);
    }
    let mut agreed_to = None;
    if plan.is_felt
        && !how.yes
        && let Some(terminal) = output::terminal()
    {
        let source = output::harmless(&command.store.source()?.to_string());
        let question = format!(
            "This changes the network configuration of {source}.\nThe change will affect clients. \
             Apply it?"
        );
        confirm::need_yes(&question, terminal)?;
        agreed_to = Some(plan.based_on);
    }
    print(command, &plan.carry_out(access, agreed_to).await?, view::applied)
}
