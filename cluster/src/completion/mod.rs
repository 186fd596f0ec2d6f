//! `leasehold completions`: a script for the shell, and the answer when this script asks at a Tab.
//!
//! The answer's first line is `files` if the shell is to complete a file by itself. Otherwise it is `words`, and each
//! further line is a word.

mod line;
mod names;

use std::ffi::{OsStr, OsString};

use clap::{Arg, Args, Command, CommandFactory, ValueHint};
use clap_complete::Shell;
use clap_complete::engine::{ArgValueCandidates, ArgValueCompleter, CompletionCandidate, complete};

use crate::cli::Cli;
use crate::exit::Failure;
use crate::output;
use line::Typed;
use names::Named;

/// Stands for all files among the candidates. No word of a command line can hold it.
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

pub(crate) fn run(command: &CompletionsCommand) -> Result<(), Failure> {
    if let [before, whole, end @ ..] = command.asked.as_slice() {
        let lines = answer(command.shell, before, whole, end.first().map_or("", String::as_str));
        return output::print(lines.map_or_else(|| "words".to_owned(), |lines| lines.join("\n")));
    }
    let mut script = Vec::new();
    match command.shell {
        Shell::Bash => script.extend(include_bytes!("leasehold.bash")),
        Shell::Zsh => script.extend(include_bytes!("leasehold.zsh")),
        Shell::Fish => script.extend(include_bytes!("leasehold.fish")),
        other => clap_complete::generate(other, &mut Cli::command(), "leasehold", &mut script),
    }
    output::print(String::from_utf8_lossy(&script).trim_end())
}

fn answer(shell: Shell, before: &str, whole: &str, end: &str) -> Option<Vec<String>> {
    let typed = Typed::read(before)?;
    let all_words = shlex::split(whole).unwrap_or_else(|| typed.words.clone());
    let mut command = with_names(Cli::command(), "", false, &all_words);
    let words: Vec<OsString> = typed.words.iter().map(OsString::from).collect();
    let found = complete(&mut command, words, typed.words.len() - 1, None).ok()?;
    let mut found: Vec<(&str, &CompletionCandidate)> =
        found.iter().filter_map(|candidate| Some((candidate.get_value().to_str()?, candidate))).collect();
    if found.iter().any(|(word, _)| word.ends_with(FILES)) {
        return Some(vec!["files".to_owned()]);
    }
    // Options come once their dash is typed, or if nothing else can follow.
    if found.iter().any(|(word, _)| !word.starts_with('-')) {
        found.retain(|(word, _)| !word.starts_with('-'));
    }
    let line = |(word, candidate): (&str, &CompletionCandidate)| {
        let help = candidate.get_help().map(ToString::to_string).unwrap_or_default();
        let help = help.lines().next().unwrap_or_default();
        match shell {
            _ if word.contains(char::is_control) => None,
            Shell::Bash => typed.for_bash(end, word),
            Shell::Zsh => {
                let word = word.replace('\\', r"\\").replace(':', r"\:");
                Some(if help.is_empty() { word } else { format!("{word}:{help}") })
            }
            _ => Some(format!("{word}\t{help}")),
        }
    };
    Some(["words".to_owned()].into_iter().chain(found.into_iter().filter_map(line)).collect())
}

/// Tells the arguments of a command and its subcommands where their values come from.
fn with_names(command: Command, parent: &str, has_store: bool, words: &[String]) -> Command {
    let has_store =
        has_store || command.get_arguments().any(|argument| argument.get_id() == "insecure_loopback");
    let name = command.get_name().to_owned();
    let is_of_nodes = parent == "nodes" && name != "add";
    let command = command.mut_args(|argument| {
        let named = match argument.get_id().as_str() {
            "context" => Some(Named::Context),
            _ if !has_store => None,
            "pool" => Some(Named::Pool),
            "link" => Some(Named::Link),
            "only" => Some(Named::Relationship),
            "frontend" if name != "add" => Some(Named::Frontend),
            "node" | "name" if is_of_nodes => Some(Named::Node),
            _ => None,
        };
        match named {
            Some(named) => {
                let words = words.to_vec();
                argument.add(ArgValueCandidates::new(move || -> Vec<CompletionCandidate> {
                    names::find(named, &words).into_iter().flatten().map(CompletionCandidate::new).collect()
                }))
            }
            None if takes_file(&name, &argument) => argument.add(ArgValueCompleter::new(|begun: &OsStr| {
                let is_option = begun.as_encoded_bytes().starts_with(b"-");
                Vec::from_iter((!is_option).then(|| CompletionCandidate::new(FILES.to_string())))
            })),
            None => argument,
        }
    });
    command.mut_subcommands(|inner| with_names(inner, &name, has_store, words))
}

fn takes_file(command: &str, argument: &Arg) -> bool {
    // These take a file or something else, so their type is no path.
    let is_either =
        matches!((command, argument.get_id().as_str()), ("diff", "from" | "to") | (_, "server_duid"));
    is_either
        || matches!(argument.get_value_hint(), ValueHint::AnyPath | ValueHint::FilePath | ValueHint::DirPath)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_options_values_and_files_are_told_apart() {
        for (line, end, lines) in [
            ("leasehold adm", "adm", "words|admin"),
            ("leasehold admin --store [::1]:7547 poo", "poo", "words|pools"),
            ("leasehold admin pools --outp", "--outp", "words|--output"),
            ("leasehold admin pools --output=y", "y", "words|yaml"),
            ("leasehold admin --output ", "", "words|table|json|yaml"),
            ("leasehold admin -c ", "", "files"),
            ("leasehold admin --config=a", "a", "files"),
            ("leasehold admin network apply ", "", "files"),
            ("leasehold admin network diff 7 n", "n", "files"),
            ("leasehold admin network apply --dry", "--dry", "words|--dry-run"),
            ("leasehold admin -c /no/such/file leases --pool ", "", "words"),
        ] {
            assert_eq!(answer(Shell::Bash, line, line, end).unwrap().join("|"), lines, "{line}");
        }
    }
}
