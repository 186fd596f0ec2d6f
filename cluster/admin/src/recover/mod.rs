//! `leasehold recover`: restores the store after data loss (docs/guides/recovery.md).
//!
//! `survey` and `sources` collect what survived. `diagnosis` decides whether to restore, `plan` decides from what, and
//! `report` explains it; these three are pure. Only `execute` changes anything.

mod arguments;
mod diagnosis;
mod execute;
mod plan;
mod report;
mod sources;
mod survey;

#[cfg(test)]
mod tests;

use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_common::progress::with_spinner;
use leasehold_common::{output, runtime};

use crate::client::StoreAccess;
use crate::commands::backup::merge_history;
use crate::commands::status::StatusView;
use crate::confirm;
pub use arguments::RecoverCommand;
use plan::Plan;
use report::Report;
use survey::Survey;

/// Runs `leasehold recover`.
pub fn run(command: &RecoverCommand) -> Result<(), Failure> {
    let access = command.store.access()?;
    command.store.print_context();
    runtime()?.block_on(recover(command, &access))
}

async fn recover(command: &RecoverCommand, access: &StoreAccess) -> Result<(), Failure> {
    let show = |text: String| {
        if command.output == Output::Table {
            return output::print(text);
        }
        output::eprint(text);
        Ok(())
    };
    let mut options = command.options.clone();
    // Backups are read first, so that none can be newer than an intact cluster.
    let (mut sources, histories) = sources::read_backups(&command.backups)?;
    let survey = with_spinner("inspecting store nodes and frontends", Survey::take(access)).await?;
    sources::update_ages(&mut sources);
    show(report::findings_table(&survey, &sources))?;
    let mut plan = match diagnosis::diagnose(&survey, &sources, &options)? {
        Some(plan) => plan,
        None => {
            sources.extend(
                with_spinner("reading the surviving data", sources::download(access, &survey)).await?,
            );
            sources::update_ages(&mut sources);
            plan::restore(&survey, &sources, &options)?
        }
    };
    let mut report = Report::new(&survey, &sources, &plan, &options);
    show(report.plan.join("\n"))?;
    if let Some(file) = histories.first().filter(|_| plan == Plan::Nothing) {
        show(format!(
            "If lease history is missing, run `leasehold backup --merge-history {}`.",
            file.display()
        ))?;
    }
    if plan != Plan::Nothing && !command.dry_run {
        if !command.yes {
            let unconfirmed = || Failure::usage("nothing was changed; add --yes to carry out this plan");
            let mut terminal = output::terminal().ok_or_else(unconfirmed)?;
            let question = "Are you sure that the network configuration and host reservations are unchanged?";
            if matches!(&plan, Plan::Restore(restore) if restore.could_use_same_network)
                && output::confirm(question, &mut terminal, &mut std::io::stdin().lock())
            {
                options.same_network = true;
                plan = plan::restore(&survey, &sources, &options)?;
                report = Report::new(&survey, &sources, &plan, &options);
            }
            confirm::require_yes("Carry out this plan?", terminal)?;
        }
        command.store.cancel_first_start()?;
        let access = access.with_nodes(survey.nodes.iter().map(|node| node.address.clone()));
        let status = execute::run(&access, &survey, &sources, &plan, &options).await?;
        for file in &histories {
            let retry = format!("run `leasehold backup --merge-history {}`", file.display());
            show(format!("The store is running. Restoring the lease history; if interrupted, {retry}."))?;
            if let Err(error) = merge_history(&access, file).await {
                output::eprint(format_args!(
                    "warning: cannot restore the lease history: {error}\nTo retry, {retry}."
                ));
            }
        }
        show(format!("\nDone. {}\nTake a new backup.", report::service(&status).join("\n")))?;
        report.status = Some(StatusView::new(&status));
    }
    match command.output {
        Output::Table => Ok(()),
        format => output::print(format.render(&report, |_| String::new())?),
    }
}
