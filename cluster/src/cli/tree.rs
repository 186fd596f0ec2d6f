//! Arranges the command tree: admin commands at the top level, and grouped help.

use clap::{Arg, Command};

/// The sections of `leasehold --help`. Commands that are not listed go in a final section.
const GROUPS: [(&str, &[&str]); 7] = [
    (
        "Set up",
        &["init", "token", "join", "config", "certs", "context"],
    ),
    (
        "Monitor",
        &[
            "status", "doctor", "top", "console", "links", "pools", "samples", "events", "follow",
            "audit",
        ],
    ),
    (
        "Clients",
        &[
            "find",
            "leases",
            "lease",
            "hosts",
            "history",
            "trace",
            "names",
            "hooks",
            "lookups",
            "registrations",
            "conflicts",
            "reconfigure",
        ],
    ),
    (
        "Network and nodes",
        &[
            "network",
            "frontends",
            "frontend",
            "frontend-status",
            "nodes",
            "replace-machine",
            "store",
            "routes",
            "ranges",
        ],
    ),
    (
        "Back up and restore",
        &["backup", "recover", "store-export"],
    ),
    ("Migrate", &["import", "shadow", "export"]),
    ("Test", &["demo", "load", "bench"]),
];

/// Copies the subcommands and options of `admin` to the top level.
///
/// The options cannot be global there, because other commands have their own `-c` and `--output`.
pub(super) fn promote_admin_commands(mut root: Command) -> Command {
    let Some(admin) = root.find_subcommand("admin").cloned() else {
        return root;
    };
    let with_options = |command: &Command| {
        let is_new = |option: &&Arg| {
            command
                .get_arguments()
                .all(|own| own.get_id() != option.get_id())
        };
        command.clone().args(admin.get_arguments().filter(is_new))
    };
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

/// Lists the commands under headings, which clap does not support.
pub(super) fn group_help(root: Command) -> Command {
    let (header, literal) = (
        *root.get_styles().get_header(),
        *root.get_styles().get_literal(),
    );
    let names = root
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
        .map(Command::get_name);
    let others: Vec<&str> = names
        .filter(|name| GROUPS.iter().all(|(_, group)| !group.contains(name)))
        .collect();
    let mut lines = vec!["{about}\n\n{usage-heading} {usage}".to_owned()];
    for (heading, names) in GROUPS.into_iter().chain([("Other", others.as_slice())]) {
        lines.push(format!("\n{header}{heading}:{header:#}"));
        lines.extend(names.iter().filter_map(|name| {
            Some(format!(
                "  {literal}{name:16}{literal:#} {}",
                root.find_subcommand(name)?.get_about()?
            ))
        }));
    }
    lines.push(
        "\nRun `leasehold COMMAND --help` for a command's options, or `leasehold --version` for the version.{after-help}"
            .to_owned(),
    );
    root.help_template(lines.join("\n"))
}
