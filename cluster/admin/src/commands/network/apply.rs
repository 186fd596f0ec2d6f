//! `network apply`: prints the changes, and asks for confirmation if they affect clients.

use clap::Args;
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_config::NetworkConfig;
use leasehold_config::parser::Checked;

use super::plan::Plan;
use super::view;
use crate::client::StoreAccess;
use crate::confirm;
use crate::options::GlobalOptions;

/// How a configuration is applied.
#[derive(Args, Debug)]
pub(crate) struct ApplyOptions {
    /// Validate and show the changes without applying them.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Fail if an operator has applied a version newer than N [default: no check].
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    pub(super) expected_version: u64,
    /// Apply only the changes for this relationship.
    ///
    /// This covers the relationship, its pools, the links that no other relationship serves, and new option
    /// definitions. New and changed global options are copied into those links. Other changes are listed but
    /// not applied.
    #[arg(long, value_name = "RELATIONSHIP")]
    only: Option<String>,
    /// Reason for the change, shown by `network history`.
    #[arg(long, value_name = "TEXT")]
    pub(super) note: Option<String>,
    /// Skip the confirmation prompt (shown only in a terminal).
    ///
    /// The change is then applied even if clients would lose their leases or their server.
    #[arg(long)]
    yes: bool,
}

pub(super) async fn apply(
    global: &GlobalOptions,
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
        return global.render(&plan.change, view::applied);
    }
    let mut confirmed_version = None;
    if plan.is_disruptive
        && !options.yes
        && let Some(terminal) = output::terminal()
    {
        let source = output::sanitize(&global.store.source()?.to_string());
        let question = format!(
            "This changes the network configuration of {source}.\nThe change will affect clients. \
             Apply it?"
        );
        confirm::require_yes(&question, terminal)?;
        confirmed_version = Some(plan.based_on);
    }
    global.render(&plan.apply(access, confirmed_version).await?, view::applied)
}
