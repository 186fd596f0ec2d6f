//! Administration of a cluster: the admin [`commands`], [`recover`], [`certs`] and [`context`].
//!
//! Start at [`commands`], which has one module per admin command. Like the other tools, they select a cluster with
//! [`connection`] and call it through [`leasehold_client`]. Client-controlled bytes are printed in hex or escaped.
//! Reconfigure keys are never printed (SEC-07).

// The print macros panic on a broken pipe.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod certs;
pub mod commands;
mod confirm;
pub mod connection;
pub mod context;
mod datetime;
mod filter;
mod hints;
mod options;
pub mod recover;
pub mod resources;
mod view;
mod watch;

#[cfg(test)]
mod tests;

use clap::Args;
use leasehold_common::exit::Failure;
use leasehold_common::{output, runtime};

use commands::{Action, backup, execute};
use options::{CommandKind, GlobalOptions};

/// An admin command, such as `leasehold status`, with its options.
#[derive(Args, Debug)]
#[command(mut_subcommands = resources::add_verbs)]
pub struct AdminCommand {
    #[command(flatten)]
    global: GlobalOptions,
    #[command(subcommand)]
    action: Action,
}

/// Runs an admin command.
pub fn run(command: &AdminCommand) -> Result<(), Failure> {
    let AdminCommand { global, action } = command;
    let kind = match global.selection.name() {
        Some(_) => CommandKind::Show,
        None => action.kind(),
    };
    kind.check(global)?;

    if let Action::Backup(backup) = action
        && backup.check
    {
        return output::print(global.render(&backup.check()?, backup::valid_message)?);
    }

    let access = global.store.access_or_bootstrap()?;
    let runtime = runtime()?;
    if let Some(interval) = global.watch {
        return runtime.block_on(watch::run(global, &access, action, interval));
    }

    if kind == CommandKind::Mutation || matches!(action, Action::Backup(_)) {
        global.store.print_context();
    }
    let text = runtime.block_on(execute(global, &access, action))?;
    if !text.is_empty() {
        output::print(text.trim_end_matches('\n'))?;
    }

    if matches!(action, Action::Status { .. }) {
        runtime.block_on(access.probe_all());
    }
    for (address, why) in access.unreachable() {
        output::eprint(format_args!(
            "warning: store node {address} is unreachable, so another node was used: {why}"
        ));
    }
    Ok(())
}
