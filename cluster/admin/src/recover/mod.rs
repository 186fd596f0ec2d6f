//! `leasehold recover`: restores the store after data loss (docs/guides/recovery.md).
//!
//! `survey`, `sources` and `history` collect what survived, `leasehold_store_core::recovery` decides what to do, and `report`
//! explains it. Only `execute` changes anything.

mod access;
mod arguments;
mod execute;
mod history;
mod report;
mod sources;
mod survey;

use leasehold_client::StoreAccess;
use leasehold_client::json::Wire;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::format::Output;
use leasehold_common::progress::with_spinner;
use leasehold_common::{output, runtime};
use leasehold_store_core::recovery::{Options, Plan, Refusal, diagnose, plan_restore};

use crate::commands::backup::merge_history;
use crate::confirm;
pub use arguments::RecoverCommand;
use report::Report;

/// Runs `leasehold recover`.
pub fn run(command: &RecoverCommand) -> Result<(), Failure> {
    let access = command.store.access()?;
    command.store.print_context();
    runtime()?.block_on(recover(command, &access))
}

fn refused(why: Refusal) -> Failure {
    match why {
        Refusal::UnknownNode(_) => Failure::usage(why),
        _ => Failure::new(
            ExitKind::NeedsAttention,
            format!("Nothing was changed. {why}"),
        ),
    }
}

async fn recover(command: &RecoverCommand, access: &StoreAccess) -> Result<(), Failure> {
    let show = |text: String| {
        if command.output == Output::Table {
            return output::print(text);
        }
        output::eprint(text);
        Ok(())
    };

    let mut options = Options::from(command.options.clone());

    // Backups are read first. One that was taken after the survey could look newer than an intact cluster.
    let (mut sources, histories) = sources::read_backups(&command.backups)?;
    let survey = with_spinner(
        "inspecting store nodes and frontends",
        survey::take(access, &options.lost),
    )
    .await?;
    sources::update_ages(&mut sources);
    show(report::findings_table(&survey, &sources))?;

    let mut plan = match diagnose(&survey, &sources, &options).map_err(refused)? {
        Some(plan) => plan,
        None => {
            sources.extend(
                with_spinner(
                    "reading the surviving data",
                    sources::download(access, &survey),
                )
                .await?,
            );
            sources::update_ages(&mut sources);
            plan_restore(&survey, &sources, &options).map_err(refused)?
        }
    };

    let history = histories.select(&plan, &sources);
    let mut report = Report::new(&survey, &sources, &plan, &options, &history);
    show(report.plan.join("\n"))?;
    if plan == Plan::Nothing && !history.files.is_empty() {
        let commands = history.merge_commands();
        show(format!("If lease history is missing, run {commands}."))?;
    }

    if plan != Plan::Nothing && !command.dry_run {
        if !command.yes {
            let unconfirmed =
                || Failure::usage("nothing was changed; add --yes to carry out this plan");
            let mut terminal = output::terminal().ok_or_else(unconfirmed)?;

            // The answer changes the plan, so it must come before the final confirmation.
            let question =
                "Are you sure that the network configuration and host reservations are unchanged?";
            if matches!(&plan, Plan::Restore(restore) if restore.could_use_same_network)
                && output::confirm(question, &mut terminal, &mut std::io::stdin().lock())
            {
                options.same_network = true;
                plan = plan_restore(&survey, &sources, &options).map_err(refused)?;
                report = Report::new(&survey, &sources, &plan, &options, &history);
            }
            confirm::require_yes("Carry out this plan?", terminal)?;
        }

        command.store.cancel_first_start()?;
        let access = access.with_nodes(survey.nodes.iter().map(|node| node.address.clone()));
        let status = execute::run(&access, &survey, &sources, &plan, &options).await?;

        // An override or a takeover restores nothing.
        if !matches!(plan, Plan::Amend | Plan::TakeOver(_)) && !history.files.is_empty() {
            let commands = history.merge_commands();
            show(format!(
                "The store is running. Restoring the lease history; if interrupted, run {commands}."
            ))?;
            if let Err(error) = merge_history(&access, history.files).await {
                output::eprint(format_args!(
                    "warning: cannot restore all of the lease history: {error}\nTo retry, run {commands}."
                ));
            }
        }

        show(format!(
            "\nDone. {}\nTake a new backup.",
            report::service(&status).join("\n")
        ))?;
        report.status = Some(Wire(status));
    }

    match command.output {
        Output::Table => Ok(()),
        format => output::print(format.render(&report, |_| String::new())?),
    }
}
