//! `network apply`: prints the changes, and asks for confirmation if they affect clients.

use clap::Args;
use leasehold_client::StoreAccess;
use leasehold_client::hosts::waits;
use leasehold_client::network::Plan;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_config::NetworkConfig;
use leasehold_config::parser::Checked;
use leasehold_proto::v1;

use super::view;
use crate::confirm::{self, LeaseLoss};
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
    /// This does not override --refuse-lease-loss or the profile's `refuse_lease_loss`.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    lease_loss: LeaseLoss,
}

pub(super) async fn apply(
    global: &GlobalOptions,
    access: &StoreAccess,
    file: &Checked<NetworkConfig>,
    source: Vec<v1::SourceFile>,
    options: &ApplyOptions,
    note: String,
) -> Result<String, Failure> {
    let plan = Plan::new(
        access,
        file,
        source,
        options.expected_version,
        options.only.as_deref(),
        note,
    )
    .await?;

    if !options.dry_run {
        for change in view::changes(&plan.change) {
            output::eprint(change);
        }
    }
    for warning in &plan.change.warnings {
        output::eprint(warning);
    }

    let refuse_lease_loss = options.lease_loss.is_refused(&global.store)?;
    let is_refused = refuse_lease_loss && plan.takes_leases;
    if options.dry_run {
        let text = global.render(&plan.change, |change| {
            [vec![view::result(change)], view::changes(change)]
                .concat()
                .join("\n")
        })?;
        if !is_refused {
            return Ok(text);
        }

        // Only the flag makes a preview fail.
        if !options.lease_loss.refuse_lease_loss {
            output::eprint(
                "warning: clients would lose their leases, so this change requires --allow-lease-loss",
            );
            return Ok(text);
        }
        output::print(text)?;
    }

    if is_refused {
        let message = "refused: clients would lose their leases. Nothing was changed; use --allow-lease-loss if \
                       this is intended";
        return Err(Failure::new(ExitKind::Refused, message));
    }

    // The operator confirms changes to one version, so the store must refuse them if another is
    // applied during the prompt.
    let mut confirmed_version = None;
    if plan.change.disruptive
        && !options.yes
        && let Some(terminal) = output::terminal()
    {
        let source = output::sanitize(&global.store.source()?.to_string());
        let question = format!(
            "This changes the network configuration of {source}.\nThe change will affect clients. \
             Apply it?"
        );
        confirm::require_yes(&question, terminal)?;
        confirmed_version = Some(plan.change.based_on);
    }

    let applied = plan
        .apply(access, confirmed_version, refuse_lease_loss)
        .await?;
    for warning in &applied.late_warnings {
        output::eprint(warning);
    }
    global.render(&applied.change, |change| match &applied.waits {
        Some(all) => format!("{}\n{}", view::result(change), waits::summary(all)),
        None => view::result(change),
    })
}
