//! The command line: which subcommands there are, and how their outcome becomes an exit code.
//!
//! Prints failures on standard error and turns them into the exit codes of [`crate::exit`]. The work is done in the
//! modules of the subcommands.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::exit::{EXIT_CODES_HELP, ExitKind, Failure};
use crate::{
    admin, bench, certs, commands, completion, config, context, demo, doctor, export, import, init, load,
    output, routes, shadow, top,
};

/// The arguments of the `leasehold` program.
#[derive(Debug, Parser)]
#[command(name = "leasehold", version, about = "A highly available DHCPv6 service", after_help = EXIT_CODES_HELP)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Write the certificates and files of a new site.
    Init(init::InitCommand),
    /// Take over another server's configuration, hosts and leases.
    Import(import::ImportCommand),
    /// Listen beside another server, answer nothing, and tell where Leasehold would answer otherwise.
    Shadow(shadow::ShadowCommand),
    /// Write the leases for another server, so that it can take over again.
    Export(export::ExportCommand),
    /// Run a node of the lease store.
    Store(commands::store::StoreCommand),
    /// Write the state of a store node that does not run into a file, to found the cluster anew from.
    StoreExport(commands::store_export::StoreExportCommand),
    /// Run a DHCPv6 frontend.
    Frontend(commands::NodeCommand),
    /// Ask a frontend on this machine for how long it can go on without the store.
    FrontendStatus(commands::frontend_status::FrontendStatusCommand),
    /// Start a cluster on loopback, let clients come, kill what serves, and judge.
    Demo(demo::DemoCommand),
    /// Measure one frontend with a three-node store behind it, on this machine.
    Bench(bench::BenchCommand),
    /// Check configuration files.
    Config(config::ConfigCommand),
    /// Look into a running cluster, and change its network configuration.
    Admin(admin::AdminCommand),
    /// Watch a running cluster on one screen.
    Top(top::TopCommand),
    /// Open a page in your browser that shows a running cluster, and acts on it.
    Console(admin::console::ConsoleCommand),
    /// Give names to clusters, and choose the one that commands go to.
    Context(context::ContextCommand),
    /// Check this machine's nodes and the cluster, and say how to mend what is wrong.
    Doctor(doctor::DoctorCommand),
    /// Follow the delegated prefixes and their next hops, and keep a router's routes right.
    Routes(routes::RoutesCommand),
    /// Generate DHCPv6 clients, check every answer, measure.
    Load(load::LoadCommand),
    /// Make, renew, revoke and rotate certificates.
    Certs(certs::CertsCommand),
    /// Print the completions for a shell.
    Completions(completion::CompletionsCommand),
    /// Write the manual pages into a folder.
    Man {
        /// The folder, such as /usr/local/share/man/man1.
        folder: PathBuf,
    },
}

/// Reads the process's arguments and runs the command they name. Usage errors end the process with code 2.
#[must_use]
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    if matches!(cli.command, Command::Store(_) | Command::Frontend(_)) {
        // Many kernels give huge pages unasked, which cost memory and give no speed. A refusal does no harm.
        let _ = nix::sys::prctl::set_thp_disable(true);
    }
    let outcome = run(cli);
    commands::logging::end();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure { kind: ExitKind::Unread, .. }) => output::end_unread(),
        Err(failure) => {
            output::tell(&failure);
            ExitCode::from(failure.kind as u8)
        }
    }
}

/// Runs one command.
///
/// # Errors
/// What is wrong, with its exit code.
pub fn run(cli: Cli) -> Result<(), Failure> {
    match cli.command {
        Command::Init(command) => init::run(command),
        Command::Import(command) => import::run(&command),
        Command::Shadow(command) => shadow::run(&command),
        Command::Export(command) => export::run(&command),
        Command::Completions(command) => completion::run(&command),
        Command::Man { folder } => commands::manuals::man(&folder),
        Command::Store(command) => commands::store::run(&command),
        Command::StoreExport(command) => commands::store_export::run(&command),
        Command::Frontend(command) => commands::frontend::run(&command),
        Command::FrontendStatus(command) => commands::frontend_status::run(&command),
        Command::Demo(command) => demo::run(&command),
        Command::Bench(command) => bench::run(&command),
        Command::Config(command) => config::run(&command),
        Command::Admin(command) => admin::run(command),
        Command::Top(command) => top::run(&command),
        Command::Console(command) => admin::console::run(&command),
        Command::Context(command) => context::run(&command),
        Command::Doctor(command) => doctor::run(&command),
        Command::Routes(command) => routes::run(&command),
        Command::Load(command) => load::run(command),
        Command::Certs(command) => certs::run(command),
    }
}

/// A tokio runtime for a command that makes a few calls.
pub(crate) fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(ExitKind::Other, format!("cannot start the runtime: {error}")))
}
