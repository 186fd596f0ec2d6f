//! Finds the command in an argument list, and suggests one if it is unknown.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Command};
use leasehold_admin::resources::NAME_ID;
use leasehold_proto::types::nearest;

/// Terms from other DHCP servers and tools, with the equivalent command.
const SYNONYMS: [(&str, &str); 10] = [
    ("clients", "leases"),
    ("health", "status --check"),
    ("logs", "events"),
    ("members", "nodes"),
    ("reload", "network apply"),
    ("reservations", "hosts"),
    ("restore", "recover"),
    ("search", "find"),
    ("subnets", "links"),
    ("version", "--version"),
];

/// An argument list, split after the last command name.
pub(super) struct Words<'a> {
    /// Such as `network`, `apply`.
    path: Vec<&'a Command>,
    /// The top-level options before and between the command names.
    options: Vec<&'a OsString>,
    rest: &'a [OsString],
}

impl<'a> Words<'a> {
    /// `rest` excludes the program name.
    pub(super) fn split(root: &'a Command, mut rest: &'a [OsString]) -> Self {
        let mut path = Vec::<&Command>::new();
        let mut options = Vec::new();

        while let Some(word) = rest.first() {
            if let Some(command) = path.last().copied().unwrap_or(root).find_subcommand(word) {
                path.push(command);
                rest = &rest[1..];
                continue;
            }

            let len = root
                .get_arguments()
                .find_map(|option| option_len(option, &word.to_string_lossy()));
            let Some((option, after)) = len.and_then(|len| rest.split_at_checked(len)) else {
                break;
            };
            options.extend(option);
            rest = after;
        }

        Self {
            path,
            options,
            rest,
        }
    }

    /// Moves the options behind the command, which then either uses or rejects them.
    pub(super) fn command_first(&self) -> Vec<OsString> {
        let mut names = Vec::from_iter(self.path.iter().map(|command| command.get_name()));
        // Only without a subcommand is `frontend` the daemon.
        if let ["frontend", _] = names[..] {
            names[0] = "frontends";
        }

        names
            .into_iter()
            .map(OsString::from)
            .chain(self.options.iter().copied().chain(self.rest).cloned())
            .collect()
    }

    /// A better message for `error`, if it concerns a word that resembles a command elsewhere in the tree.
    pub(super) fn suggestion(&self, root: &Command, error: &clap::Error) -> Option<String> {
        let word = self
            .rest
            .first()?
            .to_str()
            .filter(|word| !word.starts_with('-'))?;

        if let ([parent], "get" | "ls") = (&self.path[..], word)
            && let Some(verb) = parent.find_subcommand(if word == "ls" { "list" } else { "show" })
        {
            return Some(format!(
                "error: unknown command `{parent} {word}`; did you mean `leasehold {parent} {verb}`?"
            ));
        }

        // Keep clap's message unless it is about this word.
        [ContextKind::InvalidSubcommand, ContextKind::InvalidArg, ContextKind::InvalidValue]
            .into_iter()
            .find(
                |kind| matches!(error.get(*kind), Some(ContextValue::String(invalid)) if invalid == word),
            )?;

        let (typed, commands) = match self.path[..] {
            [] => (word.to_owned(), similar(root, word)),
            [parent] => (
                format!("{parent} {word}"),
                vec![related(root, parent, word)?],
            ),
            _ => return None,
        };

        let commands: Vec<String> = commands
            .iter()
            .map(|command| format!("`leasehold {command}`"))
            .collect();
        let advice = if commands.is_empty() {
            "run `leasehold --help` to list the commands".to_owned()
        } else {
            format!("did you mean {}?", commands.join(" or "))
        };
        Some(format!("error: unknown command `{typed}`; {advice}"))
    }
}

/// If `word` starts this option, the number of words that the option and its value occupy.
fn option_len(option: &Arg, word: &str) -> Option<usize> {
    let attached = match word.strip_prefix("--") {
        Some(long) => long
            .strip_prefix(option.get_long()?)
            .filter(|rest| rest.is_empty() || rest.starts_with('='))?,
        None => word.strip_prefix('-')?.strip_prefix(option.get_short()?)?,
    };
    let needs_value = attached.is_empty()
        && option.get_action().takes_values()
        && !option.is_require_equals_set();
    Some(1 + usize::from(needs_value))
}

/// The commands, subcommands and synonyms whose name is nearest to `word`.
fn similar(root: &Command, word: &str) -> Vec<String> {
    let commands = || {
        root.get_subcommands()
            .filter(|command| !command.is_hide_set())
    };
    let mut known: Vec<(&str, String)> = commands()
        .map(|command| (command.get_name(), command.to_string()))
        .collect();

    // `frontend` repeats the subcommands of `frontends`.
    for parent in commands().filter(|parent| parent.get_name() != "frontend") {
        let children = parent
            .get_subcommands()
            .filter(|child| root.find_subcommand(child.get_name()).is_none());
        known.extend(children.map(|child| (child.get_name(), format!("{parent} {child}"))));
    }
    known.extend(SYNONYMS.map(|(name, command)| (name, command.to_owned())));

    let best = nearest(word, known.iter().map(|(name, _)| *name));
    known
        .into_iter()
        .filter(|(name, _)| Some(*name) == best)
        .map(|(_, command)| command)
        .collect()
}

/// Resolves mix-ups such as `frontend status` and `pools lan`.
fn related(root: &Command, parent: &Command, word: &str) -> Option<String> {
    let singular = parent.get_name().trim_end_matches('s');
    if let Some(joined) = root.find_subcommand(format!("{singular}-{word}")) {
        return Some(joined.to_string());
    }
    if let Some(verb) = nearest(word, parent.get_subcommands().map(Command::get_name)) {
        return Some(format!("{parent} {verb}"));
    }
    if parent.get_name() == "leases" && word.contains([':', '.', '-']) {
        return Some(format!("find {word}"));
    }

    let mut arguments = parent.find_subcommand("show")?.get_arguments();
    arguments
        .any(|argument| argument.get_id() == NAME_ID)
        .then(|| format!("{parent} show {word}"))
}
