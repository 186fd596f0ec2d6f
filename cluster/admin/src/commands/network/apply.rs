//! `network apply`: prints the changes, and asks for confirmation if they affect clients.

use std::path::Path;

use clap::Args;
use leasehold_client::StoreAccess;
use leasehold_client::hosts::waits;
use leasehold_client::network::{
    Plan, Proposal, as_file, config_error, fetch_version, printed_version, source_files,
    stored_source, unless_outdated,
};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_config::NetworkConfig;
use leasehold_proto::v1;

use super::{base, view};
use crate::confirm::{self, LeaseLoss};
use crate::options::GlobalOptions;

/// How a configuration is applied.
#[derive(Args, Debug)]
pub(crate) struct ApplyOptions {
    /// Validate and show the changes without applying them.
    #[arg(long)]
    dry_run: bool,
    /// Fail if an operator has applied a version newer than N, and overwrite the edits up to N.
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    expected_version: u64,
    /// Apply only the changes for this relationship.
    ///
    /// This covers the relationship, its pools, the links that no other relationship serves, and new option
    /// definitions. New and changed global options are copied into those links. Other changes are listed but
    /// not applied.
    #[arg(long, value_name = "RELATIONSHIP")]
    only: Option<String>,
    /// Reason for the change, shown by `network history`.
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// Skip the confirmation prompt (shown only in a terminal).
    ///
    /// This does not replace --allow-lease-loss.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    lease_loss: LeaseLoss,
}

/// How often a change is planned while others keep changing the network.
const ATTEMPTS_MAX: u32 = 5;

pub(super) async fn apply_file(
    global: &GlobalOptions,
    access: &StoreAccess,
    path: &Path,
    options: &ApplyOptions,
) -> Result<String, Failure> {
    // Read before any call, so that errors in the file are reported even if no store node can be reached.
    let file = NetworkConfig::check(path).map_err(config_error)?;
    let dir = path.parent().filter(|_| path != Path::new("-"));
    let copy_of = match dir {
        Some(dir) => base::read(access, dir).await?,
        None => None,
    };

    let proposal = Proposal {
        file: &file,
        source: source_files(&file),
        origin: v1::VersionOrigin::File,
        expected_version: options.expected_version,
        copy_of,
        printed_from: printed_version(&file),
        is_dry_run: options.dry_run,
        only: options.only.as_deref(),
        note: options.note.clone().unwrap_or_default(),
    };
    let (text, version) = apply(global, access, proposal, options).await?;

    // The network is active, so the command has not failed.
    let is_applied = !options.dry_run && options.only.is_none();
    if let Some(dir) = dir.filter(|_| copy_of.is_some() && is_applied)
        && let Err(error) = base::write(access, dir, version, false).await
    {
        output::eprint(format_args!("warning: {error}"));
    }
    Ok(text)
}

pub(super) async fn roll_back(
    global: &GlobalOptions,
    access: &StoreAccess,
    version: u64,
    options: &ApplyOptions,
) -> Result<String, Failure> {
    let file = as_file(&fetch_version(access, version, false).await?)?;
    let default_note = || format!("rollback to version {version}");

    let proposal = Proposal {
        file: &file,
        source: stored_source(access, version, false).await?,
        origin: v1::VersionOrigin::Edit,
        expected_version: options.expected_version,
        copy_of: None,
        printed_from: None,
        is_dry_run: options.dry_run,
        only: options.only.as_deref(),
        note: options.note.clone().unwrap_or_else(default_note),
    };
    let (text, _) = apply(global, access, proposal, options).await?;
    Ok(text)
}

/// Returns the output and the resulting version.
async fn apply(
    global: &GlobalOptions,
    access: &StoreAccess,
    proposal: Proposal<'_>,
    options: &ApplyOptions,
) -> Result<(String, u64), Failure> {
    if options.expected_version == 0 {
        for _ in 1..ATTEMPTS_MAX {
            let result = attempt(global, access, proposal.clone(), options).await;
            if let Some(applied) = unless_outdated(result)? {
                return Ok(applied);
            }
            output::eprint("The network has changed meanwhile. Comparing again.");
        }
    }
    attempt(global, access, proposal, options).await
}

async fn attempt(
    global: &GlobalOptions,
    access: &StoreAccess,
    proposal: Proposal<'_>,
    options: &ApplyOptions,
) -> Result<(String, u64), Failure> {
    let plan = Plan::new(access, proposal).await?;
    if !options.dry_run {
        for change in view::changes(&plan.change) {
            output::eprint(change);
        }
    }
    for warning in &plan.change.warnings {
        output::eprint(warning);
    }

    let refusal = refusal(&plan, options);
    if options.dry_run {
        if let Some(reason) = refusal {
            output::eprint(format_args!(
                "warning: this would be refused, because {reason}"
            ));
        }
        let text = global.render(&plan.change, |change| {
            [vec![view::result(change)], view::changes(change)]
                .concat()
                .join("\n")
        })?;
        return Ok((text, plan.change.version));
    }
    if let Some(reason) = refusal {
        let message = format!("nothing was changed, because {reason}");
        return Err(Failure::new(ExitKind::Refused, message));
    }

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
    }

    let applied = plan.apply(access, options.lease_loss.is_refused()).await?;
    for warning in &applied.late_warnings {
        output::eprint(warning);
    }
    let text = global.render(&applied.change, |change| match &applied.waits {
        Some(all) => format!("{}\n{}", view::result(change), waits::summary(all)),
        None => view::result(change),
    })?;
    Ok((text, applied.change.version))
}

/// Why the plan must not be applied, and what to do about it.
fn refusal(plan: &Plan, options: &ApplyOptions) -> Option<String> {
    let mut reasons = Vec::new();
    if !plan.change.undone.is_empty() {
        reasons.push(format!(
            "the file would undo these edits:\n  {}\nTo keep them, fetch the network with `leasehold network show \
             --source --dir DIR` and make your change there. To overwrite them, add --expected-version {}",
            plan.change.undone.join("\n  "),
            plan.change.based_on
        ));
    }
    if plan.takes_leases && options.lease_loss.is_refused() {
        let reason = "clients would lose their leases; add --allow-lease-loss if this is intended";
        reasons.push(reason.to_owned());
    }

    (!reasons.is_empty()).then(|| reasons.join("\nAlso, "))
}
