//! The command-line reference, from the definitions behind `--help`.

use clap::{Arg, Command, CommandFactory};
use leasehold::cli::Cli;

use super::{escape, expect_current, heading, row, table};

fn argument(arg: &Arg) -> String {
    let help = arg
        .get_long_help()
        .or(arg.get_help())
        .unwrap_or_else(|| panic!("{arg} has no help"));
    let mut help = format!("{}.", help.to_string().trim_end_matches('.'));
    if arg.get_action().takes_values() {
        for value in arg
            .get_possible_values()
            .iter()
            .filter(|value| !value.is_hide_set())
        {
            let about = value
                .get_help()
                .map(|about| format!(": {about}"))
                .unwrap_or_default();
            help += &format!("\n\n`{}`{about}", value.get_name());
        }
        let is_shown = !arg.is_hide_default_value_set();
        for default in arg
            .get_default_values()
            .iter()
            .filter(|default| is_shown && !default.is_empty())
        {
            help += &format!("\n\nDefault: `{}`", default.display());
        }
    }
    let short = arg
        .get_short()
        .map(|short| format!("`-{short}`, "))
        .unwrap_or_default();
    row(&[&format!("{short}`{arg}`"), &help])
}

/// A command and its subcommands. Shared flags are listed once, at the highest command that has them.
fn sections(command: &Command, parent: Option<&Command>) -> String {
    let name = command.get_bin_name().unwrap_or(command.get_name());
    let level = "#".repeat(name.split(' ').count().max(2));
    let about = command
        .get_long_about()
        .or(command.get_about())
        .unwrap()
        .to_string();
    let usage = command.clone().render_usage();
    let mut text = format!(
        "\n{level} {name}\n\n{}\n\n```text\n{usage}\n```\n",
        escape(&about)
    );
    let is_inherited = |arg: &Arg| {
        arg.is_global_set()
            && parent.is_some_and(|p| p.get_arguments().any(|a| a == arg && a.is_global_set()))
    };
    // Only the top-level options have headings.
    let is_shared = |arg: &&Arg| parent.is_some() && arg.get_help_heading().is_some();
    let mut shared: Vec<_> = command
        .get_arguments()
        .filter(is_shared)
        .filter_map(Arg::get_help_heading)
        .collect();
    shared.dedup();
    if !shared.is_empty() && !command.get_arguments().any(is_inherited) {
        text += &format!(
            "\nAccepts the [{}](#leasehold).\n",
            shared.join(" and ").to_lowercase()
        );
    }
    let own = command.get_arguments().filter(|arg| {
        !arg.is_hide_set() && arg.get_id() != "help" && !is_inherited(arg) && !is_shared(arg)
    });
    let rows: String = own.map(argument).collect();
    if !rows.is_empty() {
        text += &(table(&["Argument", "Description"]) + &rows);
    }
    if let Some(after) = command.get_after_long_help().or(command.get_after_help()) {
        text += &format!("\n```text\n{after}\n```\n");
    }
    // These would repeat the sections of `frontends`, or the options above.
    let is_repeated = |child: &Command| {
        command.get_name() == "frontend"
            || (child.get_name() == "list" && !command.is_subcommand_required_set())
    };
    let children = command
        .get_subcommands()
        .filter(|child| !child.is_hide_set() && child.get_name() != "help" && !is_repeated(child));
    text.extend(children.map(|child| sections(child, Some(command))));
    text
}

#[test]
fn the_command_line_reference_is_current() {
    let mut command = Cli::command();
    command.build();
    let page = heading("Command line", "the `--help` texts")
        + "Every command and flag of `leasehold`. The first table lists the output options and, from `--config` on, the\n\
           connection options. They can precede or follow a command that accepts them, and apply to its subcommands.\n\n\
           A resource such as `pools` can also be written in the singular. Its default subcommand is `list`, which takes\n\
           the options shown for the resource.\n"
        + &sections(&command, None);
    expect_current("docs/reference/cli.md", &page);
}
