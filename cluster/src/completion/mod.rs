//! `leasehold completions`: prints a shell completion script, and answers that script's completion requests.
//!
//! A response starts with the line `files` if the shell should complete a path itself. Otherwise it starts with
//! `words`, followed by one candidate per line.

mod line;
mod names;

use std::ffi::{OsStr, OsString};

use clap::{Arg, Args, Command, ValueHint};
use clap_complete::Shell;
use clap_complete::engine::{ArgValueCandidates, ArgValueCompleter, CompletionCandidate, complete};
use leasehold_admin::resources::NAME_ID;
use leasehold_common::exit::Failure;
use leasehold_common::output;

use line::PartialLine;
use names::NameKind;

/// Placeholder candidate for file completion. NUL cannot occur in an argument.
const FILES: char = '\0';

/// Arguments of `leasehold completions`.
#[derive(Args, Debug)]
pub(crate) struct CompletionsCommand {
    /// Shell to generate the script for.
    shell: Shell,
    /// From the script: the line up to the cursor, the whole line, and what bash will replace.
    #[arg(last = true, hide = true)]
    asked: Vec<String>,
}

pub(crate) fn run(command: &CompletionsCommand, mut cli: Command) -> Result<(), Failure> {
    if let [before, whole, end @ ..] = command.asked.as_slice() {
        let lines = complete_line(
            cli,
            command.shell,
            before,
            whole,
            end.first().map_or("", String::as_str),
        );
        return output::print(lines.map_or_else(|| "words".to_owned(), |lines| lines.join("\n")));
    }

    let mut script = Vec::new();
    match command.shell {
        Shell::Bash => script.extend(include_bytes!("leasehold.bash")),
        Shell::Zsh => script.extend(include_bytes!("leasehold.zsh")),
        Shell::Fish => script.extend(include_bytes!("leasehold.fish")),
        other => clap_complete::generate(other, &mut cli, "leasehold", &mut script),
    }
    output::print(String::from_utf8_lossy(&script).trim_end())
}

fn complete_line(
    cli: Command,
    shell: Shell,
    before: &str,
    whole: &str,
    end: &str,
) -> Option<Vec<String>> {
    let typed = PartialLine::parse(before)?;
    let all_words = shlex::split(whole).unwrap_or_else(|| typed.words.clone());

    let mut command = with_completers(cli, "", false, &all_words);
    let words: Vec<OsString> = typed.words.iter().map(OsString::from).collect();
    let found = complete(&mut command, words, typed.words.len() - 1, None).ok()?;
    let mut found: Vec<(&str, &CompletionCandidate)> = found
        .iter()
        .filter_map(|candidate| Some((candidate.get_value().to_str()?, candidate)))
        .collect();

    // The placeholder means that the shell should complete a path.
    if found.iter().any(|(word, _)| word.ends_with(FILES)) {
        return Some(vec!["files".to_owned()]);
    }

    // Offer options only after a dash, or if there are no other candidates.
    if found.iter().any(|(word, _)| !word.starts_with('-')) {
        found.retain(|(word, _)| !word.starts_with('-'));
    }

    let mut lines = vec!["words".to_owned()];
    for (word, candidate) in found {
        if word.contains(char::is_control) {
            continue;
        }
        lines.extend(match shell {
            Shell::Bash => typed.bash_replacement(end, word),
            Shell::Zsh => Some(zsh_line(word, &help_line(candidate))),
            _ => Some(format!("{word}\t{}", help_line(candidate))),
        });
    }
    Some(lines)
}

/// The first line of a candidate's help, or an empty string.
fn help_line(candidate: &CompletionCandidate) -> String {
    let help = candidate
        .get_help()
        .map(ToString::to_string)
        .unwrap_or_default();
    help.lines().next().unwrap_or_default().to_owned()
}

/// A colon separates the word from its help, so those in the word are escaped.
fn zsh_line(word: &str, help: &str) -> String {
    let word = word.replace('\\', r"\\").replace(':', r"\:");
    if help.is_empty() {
        word
    } else {
        format!("{word}:{help}")
    }
}

/// Recursively attaches value completers to a command's arguments.
fn with_completers(command: Command, parent: &str, has_store: bool, words: &[String]) -> Command {
    let has_store = has_store
        || command
            .get_arguments()
            .any(|argument| argument.get_id() == "insecure_loopback");
    let name = command.get_name().to_owned();
    let takes_node_name = parent == "nodes" && name != "add";

    let command = command.mut_args(|argument| {
        let kind = match argument.get_id().as_str() {
            "context" => Some(NameKind::Context),
            _ if !has_store => None,
            NAME_ID => match parent {
                "pools" => Some(NameKind::Pool),
                "links" => Some(NameKind::Link),
                "frontends" | "frontend" => Some(NameKind::Frontend),
                "nodes" => Some(NameKind::Node),
                _ => None,
            },
            "pool" => Some(NameKind::Pool),
            "link" => Some(NameKind::Link),
            "only" => Some(NameKind::Relationship),
            "frontend" if name != "add" => Some(NameKind::Frontend),
            "node" | "name" if takes_node_name => Some(NameKind::Node),
            _ => None,
        };

        match kind {
            Some(kind) => {
                let words = words.to_vec();
                argument.add(ArgValueCandidates::new(
                    move || -> Vec<CompletionCandidate> {
                        names::find(kind, &words)
                            .into_iter()
                            .flatten()
                            .map(CompletionCandidate::new)
                            .collect()
                    },
                ))
            }
            None if takes_file(&name, &argument) => {
                argument.add(ArgValueCompleter::new(|prefix: &OsStr| {
                    let is_option = prefix.as_encoded_bytes().starts_with(b"-");
                    Vec::from_iter(
                        (!is_option).then(|| CompletionCandidate::new(FILES.to_string())),
                    )
                }))
            }
            None => argument,
        }
    });

    // Top-level options are not inherited.
    command.mut_subcommands(|inner| {
        with_completers(inner, &name, has_store && !parent.is_empty(), words)
    })
}

fn takes_file(command: &str, argument: &Arg) -> bool {
    // These accept a file or another value, so they are not typed as paths.
    let is_either = matches!(
        (command, argument.get_id().as_str()),
        ("diff", "from" | "to") | (_, "server_duid")
    );
    is_either
        || matches!(
            argument.get_value_hint(),
            ValueHint::AnyPath | ValueHint::FilePath | ValueHint::DirPath
        )
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn completes_commands_options_values_and_files() {
        for (line, end, lines) in [
            ("leasehold frontend dr", "dr", "words|drain"),
            ("leasehold pool sh", "sh", "words|show"),
            ("leasehold --store [::1]:7547 poo", "poo", "words|pools"),
            ("leasehold pools --outp", "--outp", "words|--output"),
            ("leasehold pools --output=y", "y", "words|yaml"),
            ("leasehold --output ", "", "words|table|json|yaml"),
            ("leasehold -c ", "", "files"),
            ("leasehold --config=a", "a", "files"),
            ("leasehold network apply ", "", "files"),
            ("leasehold network diff 7 n", "n", "files"),
            ("leasehold network apply --dry", "--dry", "words|--dry-run"),
            ("leasehold -c /no/such/file leases --pool ", "", "words"),
        ] {
            assert_eq!(
                complete_line(Cli::command(), Shell::Bash, line, line, end)
                    .unwrap()
                    .join("|"),
                lines,
                "{line}"
            );
        }
    }
}
