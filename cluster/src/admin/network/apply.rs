//! `network apply`: prints the changes, and asks for confirmation if they affect clients.

use super::plan::Plan;
use super::{ApplyOptions, view};
use crate::admin::connect::StoreAccess;
use crate::admin::{AdminCommand, confirm, render};
use crate::config::{Checked, NetworkConfig};
use crate::exit::Failure;
use crate::output;

pub(super) async fn apply(
    command: &AdminCommand,
    access: &StoreAccess,
    file: &Checked<NetworkConfig>,
    options: &ApplyOptions,
    note: String,
) -> Result<String, Failure> {
    let plan = Plan::new(access, file, options.expected_version, options.only.as_deref(), note).await?;
    if !options.dry_run {
        view::changes(&plan.change).for_each(output::eprint);
    }
    plan.warnings.iter().for_each(output::eprint);
    plan.file_warnings.iter().for_each(output::eprint);
    if options.dry_run {
        return render(command, &plan.change, view::applied);
    }
    let mut confirmed_version = None;
    if plan.is_disruptive
        && !options.yes
        && let Some(terminal) = output::terminal()
    {
        let source = output::sanitize(&command.store.source()?.to_string());
        let question = format!(
            "This changes the network configuration of {source}.\nThe change will affect clients. \
             Apply it?"
        );
        confirm::require_yes(&question, terminal)?;
        confirmed_version = Some(plan.based_on);
    }
    render(command, &plan.apply(access, confirmed_version).await?, view::applied)
}
