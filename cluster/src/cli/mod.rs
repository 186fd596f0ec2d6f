//! Parses the command line, dispatches subcommands and maps failures to the codes in [`leasehold_common::exit`].

#[cfg(test)]
mod tests;
mod tree;
mod words;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use leasehold_admin::{AdminCommand, certs, context, recover};
use leasehold_common::exit::{EXIT_CODES_HELP, ExitKind, Failure};
use leasehold_common::output;
use leasehold_console::server::{self, ConsoleCommand};
use leasehold_console::top;
use leasehold_load::demo::{self, DemoCommand};
use leasehold_load::{LoadCommand, bench};
use leasehold_migrate::{export, import, shadow};

use crate::commands::frontend::{self, FrontendCommand};
use crate::commands::{frontend_status, manuals, store, store_export};
use crate::init::{self, InitCommand};
use crate::join::{self, JoinCommand};
use crate::{completion, config, doctor, logging, routes};
use words::Words;

/// The command line of the `leasehold` binary.
#[derive(Debug)]
pub struct Cli;

impl CommandFactory for Cli {
    fn command() -> clap::Command {
        tree::group_help(tree::add_admin_commands(Command::command()))
    }

    fn command_for_update() -> clap::Command {
        Self::command()
    }
}

#[derive(Debug, Parser)]
#[command(name = "leasehold", version = env!("LEASEHOLD_VERSION"), about = "A highly available DHCPv6 service", after_long_help = EXIT_CODES_HELP)]
enum Command {
    /// Create the certificates and configuration files for a new cluster.
    Init(InitCommand),
    /// Join a cluster as a store node, frontend or user, with a token.
    Join(JoinCommand),
    /// Import configuration, reservations and leases from Kea or ISC dhcpd.
    Import(import::ImportCommand),
    /// Compare another DHCPv6 server's responses with Leasehold's.
    ///
    /// Reads the other server's traffic, live or from a capture file, and reports where Leasehold would have
    /// responded differently. Nothing is sent to clients.
    Shadow(shadow::ShadowCommand),
    /// Export leases to migrate back to Kea.
    Export(export::ExportCommand),
    /// Run a store node.
    ///
    /// Store nodes keep the leases and the network configuration on disk and replicate them with Raft. The
    /// store needs a quorum to operate: two of three nodes, or three of five.
    Store(store::StoreCommand),
    /// Export a stopped store node's data for disaster recovery.
    ///
    /// Use this if quorum is permanently lost and the node cannot be started, and pass the export to
    /// `leasehold recover`. To back up a running cluster, use `leasehold backup`.
    StoreExport(store_export::StoreExportCommand),
    /// Run a frontend (the DHCPv6 server), or add, drain or remove one.
    ///
    /// Without a subcommand, runs the frontend configured in the node file.
    ///
    /// A frontend serves clients from address ranges that the store has granted to it. It keeps serving
    /// during a store outage, but cannot start serving without the store. On SIGTERM or SIGINT, it reports
    /// its remaining leases and returns its ranges before it exits.
    Frontend(FrontendCommand),
    /// Show how long the local frontend can serve clients without the store.
    ///
    /// This command needs neither the store nor a certificate. Run it as root or as the frontend's user. It
    /// shows these columns for each pool:
    ///
    /// `reserve`: how many new leases the frontend can assign without the store.
    ///
    /// `granted`: the number of addresses or prefixes in the frontend's ranges.
    ///
    /// `recent demand`, `enough for`: the number of new leases in the last ten minutes, and how long new
    /// clients can be served at that rate. `needs lookup` means that only clients with a reservation or a stored
    /// answer can.
    ///
    /// `autonomy left`, `autonomy`: how much longer the frontend may assign and extend leases without the
    /// store, and the configured limit.
    ///
    /// `active leases`: the number of leases known to the frontend, counted once a minute.
    ///
    /// `max validity`: the longest time for which those leases can stay valid if autonomy runs out.
    FrontendStatus(frontend_status::FrontendStatusCommand),
    /// Run a failover demo on this machine.
    ///
    /// Starts a cluster on loopback, kills processes while simulated clients request leases, and checks that
    /// no address was assigned twice.
    Demo(DemoCommand),
    /// Benchmark one frontend and a three-node store on this machine.
    Bench(bench::BenchCommand),
    /// Validate configuration files, schedule backups or print the schema.
    Config(config::ConfigCommand),
    /// Monitor a cluster in the terminal.
    ///
    /// The screen refreshes every second and shows rows that need attention in red. Press q to quit. The
    /// viewer role is sufficient. The main columns are:
    ///
    /// `requests/s`, `replies/s`: valid client messages received and responses sent, averaged over 5 seconds.
    ///
    /// `p50`, `p99`: response time percentiles over the same period.
    ///
    /// `unreported`: lease updates that the store has not acknowledged yet.
    ///
    /// `reserve`: for the pool that would run out first without the store, the number of new leases that the
    /// frontend could assign, the pool name, and how long they would last.
    ///
    /// `usage`, `in use`: addresses or prefixes that are leased, reserved or registered.
    ///
    /// `available`: the rest of the pool.
    ///
    /// `closed`: space that is temporarily unusable after a frontend crash.
    Top(top::TopCommand),
    /// Open the web console.
    ///
    /// Serves the console on 127.0.0.1 until you press Ctrl-C. The printed link grants the permissions of
    /// your certificate, so do not share it. On a remote machine, forward the port with `ssh -L`.
    Console(ConsoleCommand),
    /// Save connection settings and switch between clusters.
    ///
    /// A context is a named admin profile. Contexts are stored in $XDG_CONFIG_HOME/leasehold, by default
    /// ~/.config/leasehold.
    Context(context::ContextCommand),
    /// Diagnose problems with local nodes and the cluster, and suggest fixes.
    Doctor(doctor::DoctorCommand),
    /// Restore the store after data loss or permanent loss of quorum.
    ///
    /// Start the store nodes first, with empty data directories where the data is lost, and leave the
    /// frontends running. This command inspects the nodes, frontends and backups, shows what would be lost and
    /// when new clients would be served, and asks for confirmation. It does not change a healthy cluster. If
    /// it is interrupted, run it again.
    Recover(recover::RecoverCommand),
    /// Keep a router's routes in sync with delegated prefixes.
    Routes(routes::RoutesCommand),
    /// Load-test a DHCPv6 server with simulated clients.
    ///
    /// Validates every response and reports throughput and latency.
    Load(LoadCommand),
    /// Issue, renew, revoke and rotate certificates.
    Certs(certs::CertsCommand),
    /// Print a shell completion script.
    ///
    /// For bash, save the script as ~/.local/share/bash-completion/completions/leasehold. For zsh, save it as
    /// `_leasehold` in a directory on `fpath`. For fish, save it as
    /// ~/.config/fish/completions/leasehold.fish. The Leasehold packages already include these scripts.
    Completions(completion::CompletionsCommand),
    /// Generate man pages.
    Man {
        /// Output directory, such as /usr/local/share/man/man1.
        #[arg(value_name = "DIR")]
        folder: PathBuf,
    },
    /// Has no name of its own: [`tree`] adds its subcommands at the top level.
    #[command(skip)]
    Admin(AdminCommand),
}

/// Parses the arguments and runs the command. Usage errors exit with code 2.
pub fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let outcome = parse(&arguments).and_then(run);
    logging::shutdown();

    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure {
            kind: ExitKind::BrokenPipe,
            ..
        }) => output::exit_with_sigpipe(),
        Err(failure) => {
            output::eprint(&failure);
            ExitCode::from(failure.kind as u8)
        }
    }
}

/// Exits after printing help or the version.
fn parse(arguments: &[OsString]) -> Result<Command, Failure> {
    let root = Cli::command();
    let words = Words::split(&root, arguments);
    let arguments = words.command_first();
    let matches = root
        .clone()
        .try_get_matches_from([OsString::from("leasehold")].into_iter().chain(arguments));
    let command = matches.and_then(|matches| command_of(&matches));

    command.map_err(|error| {
        if !error.use_stderr() {
            error.exit();
        }
        // clap would echo an invalid argument unescaped and in full.
        Failure::usage(
            words
                .suggestion(&root, &error)
                .unwrap_or_else(|| error.to_string().trim_end().to_owned()),
        )
    })
}

fn command_of(matches: &clap::ArgMatches) -> Result<Command, clap::Error> {
    let is_admin = matches
        .subcommand_name()
        .is_some_and(|name| !Command::has_subcommand(name));

    // clap copies the values of global options to the top level, which is where `AdminCommand` reads them.
    if is_admin {
        AdminCommand::from_arg_matches(matches).map(Command::Admin)
    } else {
        Command::from_arg_matches(matches)
    }
}

fn run(command: Command) -> Result<(), Failure> {
    if matches!(command, Command::Store(_) | Command::Frontend(_)) {
        // Many kernels enable transparent huge pages by default, which costs memory without improving speed. Failure
        // is harmless.
        let _ = nix::sys::prctl::set_thp_disable(true);
    }

    match command {
        Command::Init(command) => init::run(command),
        Command::Join(command) => join::run(&command),
        Command::Import(command) => import::run(&command),
        Command::Shadow(command) => shadow::run(&command),
        Command::Export(command) => export::run(&command),
        Command::Completions(command) => completion::run(&command, Cli::command()),
        Command::Man { folder: dir } => manuals::man(Cli::command(), &dir),
        Command::Store(command) => store::run(&command),
        Command::StoreExport(command) => store_export::run(&command),
        Command::Frontend(command) => frontend::run(&command),
        Command::FrontendStatus(command) => frontend_status::run(&command),
        Command::Demo(command) => demo::run(&command),
        Command::Bench(command) => bench::run(&command),
        Command::Config(command) => config::run(&command),
        Command::Admin(command) => leasehold_admin::run(&command),
        Command::Top(command) => top::run(&command),
        Command::Console(command) => server::run(&command),
        Command::Context(command) => context::run(&command),
        Command::Doctor(command) => doctor::run(&command),
        Command::Recover(command) => recover::run(&command),
        Command::Routes(command) => routes::run(&command),
        Command::Load(command) => leasehold_load::run(command),
        Command::Certs(command) => certs::run(command),
    }
}
