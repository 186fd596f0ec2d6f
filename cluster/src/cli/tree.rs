//! Arranges the command tree: admin commands at the top level, and grouped help.

use clap::{Arg, Args, Command};
use leasehold_admin::AdminCommand;

/// A section of `leasehold --help`.
struct Group {
    heading: &'static str,
    /// The commands of daily use, which get a line each.
    described: &'static [&'static str],
    /// These are only named.
    others: &'static [&'static str],
}

/// Commands that are not listed here are named at the end.
const GROUPS: [Group; 3] = [
    Group {
        heading: "Set up",
        described: &["init", "join", "network", "import"],
        others: &[
            "store", "frontend", "routes", "config", "certs", "context", "shadow", "export",
        ],
    },
    Group {
        heading: "Operate",
        described: &[
            "status", "doctor", "console", "find", "history", "trace", "backup", "recover",
        ],
        others: &[
            "top",
            "follow",
            "samples",
            "access",
            "reconfigure",
            "frontend-status",
            "replace-machine",
            "store-export",
        ],
    },
    Group {
        heading: "Resources (each takes `list` and `show NAME`, in singular or plural)",
        described: &["leases", "hosts", "links", "pools", "frontends", "nodes"],
        others: &[
            "tokens",
            "lookups",
            "hooks",
            "names",
            "registrations",
            "ranges",
            "conflicts",
            "events",
            "audit",
        ],
    },
];

/// Adds the admin commands and their options to the top level.
///
/// The options cannot be global there, because other commands have their own `-c` and `--output`.
pub(super) fn add_admin_commands(mut root: Command) -> Command {
    let admin = AdminCommand::augment_args(Command::new("leasehold"));
    let with_options = |command: &Command| with_options_of(&admin, command);

    for command in admin.get_subcommands() {
        root = match command.get_name() {
            name @ "frontend" => root.mut_subcommand(name, |daemon| {
                daemon
                    .subcommands(command.get_subcommands().map(with_options))
                    .subcommand_negates_reqs(true)
            }),
            _ => root.subcommand(with_options(command)),
        };
    }

    root.args(
        admin
            .get_arguments()
            .map(|option| option.clone().global(false)),
    )
}

/// Copies `command`, adding the options of `admin` that it does not have itself.
fn with_options_of(admin: &Command, command: &Command) -> Command {
    let is_new = |option: &&Arg| {
        command
            .get_arguments()
            .all(|own| own.get_id() != option.get_id())
    };
    command.clone().args(admin.get_arguments().filter(is_new))
}

/// Lists the commands under headings, which clap does not support.
pub(super) fn group_help(root: Command) -> Command {
    let header = *root.get_styles().get_header();
    let literal = *root.get_styles().get_literal();
    let list = |names: &[&str]| format!("{literal}{}{literal:#}", names.join(", "));
    let mut rest: Vec<&str> = root
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
        .map(Command::get_name)
        .collect();

    let mut lines = vec!["{about}\n\n{usage-heading} {usage}".to_owned()];
    for Group {
        heading,
        described,
        others,
    } in GROUPS
    {
        lines.push(format!("\n{header}{heading}:{header:#}"));
        for name in described {
            if let Some(about) = root.find_subcommand(name).and_then(Command::get_about) {
                lines.push(format!("  {literal}{name:10}{literal:#} {about}"));
            }
        }
        lines.push(format!("  Also: {}", list(others)));
        rest.retain(|name| !described.contains(name) && !others.contains(name));
    }

    lines.push(format!("\n{header}Other:{header:#} {}", list(&rest)));
    lines.push(
        "\nRun `leasehold COMMAND --help` for a command's options, or `leasehold --version` for the version.{after-help}"
            .to_owned(),
    );
    root.help_template(lines.join("\n"))
}
