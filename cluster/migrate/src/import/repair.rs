//! Makes a generated network file valid by commenting out whatever `config check` rejects.
//!
//! Other servers accept much that Leasehold does not. Running the real validation spares the converters from repeating
//! its rules.

use std::collections::BTreeSet;
use std::path::Path;

use leasehold_config::{ConfigError, NetworkConfig};

use super::draft::{Origins, Table};
use super::report::{Entry, HasVerdict, Report, Verdict};

/// Removing an item invalidates those that refer to it, but such chains are short. A file that needs more rounds
/// exceeds a size limit.
const ROUNDS_MAX: usize = 12;
/// Keys that an item can do without. Removing any other key could make it serve the wrong clients.
const OPTIONAL: [&str; 9] = [
    "hostname",
    "preferred_lifetime",
    "valid_lifetime",
    "t1",
    "t2",
    "cache_threshold",
    "decline_quarantine",
    "preference",
    "server_duid",
];
/// A class loses these keys together, and then has no members. It remains defined for the items that refer to it.
const CONDITIONS: [&str; 2] = ["test", "duid"];

/// What to remove from a table.
enum Part<'t> {
    Option(&'t str),
    Key(&'t str),
    Conditions,
    Whole,
}

impl<'t> Part<'t> {
    /// `None` if the error is not the fault of the table, which contains `line`.
    fn of(error: &ConfigError, table: &Table, line: &'t str) -> Option<Self> {
        // These names are generated, so the error is about the number of items.
        let is_limit =
            ["link", "pool", "class"].contains(&table.kind()) && error.field.ends_with("].name");
        if is_limit || error.field.split(['[', '.']).next() != table.kind().split('.').next() {
            return None;
        }

        Some(match line.split_once(" = ").map(|(key, _)| key) {
            Some(key) if error.field.contains("options") && table.options.contains_key(key) => {
                Self::Option(key)
            }
            Some(key) if OPTIONAL.contains(&key) || !table.header.starts_with("[[") => {
                Self::Key(key)
            }
            Some(key) if CONDITIONS.contains(&key) && table.kind() == "class" => Self::Conditions,
            Some(key @ "prefixes") if table.is_host() && !table.cell("addresses").is_empty() => {
                Self::Key(key)
            }
            _ => Self::Whole,
        })
    }

    /// Errors of a later stage may follow from those of an earlier one, so each round handles a single stage.
    fn stage(&self, table: &Table) -> u8 {
        u8::from(matches!(self, Self::Whole)) + 2 * u8::from(table.is_host())
    }

    /// Returns the lines that were removed.
    fn remove_from(&self, table: &mut Table) -> Vec<String> {
        let mut remove = |key: &str| Some(format!("{key} = {}", table.remove(key)?));
        match *self {
            Self::Key(key) => Vec::from_iter(remove(key)),
            Self::Conditions => CONDITIONS.into_iter().filter_map(remove).collect(),
            Self::Option(key) => Vec::from_iter(
                table
                    .options
                    .remove(key)
                    .map(|value| format!("{key} = {value}")),
            ),
            Self::Whole => {
                table.is_commented_out = true;
                Vec::new()
            }
        }
    }
}

/// An error that can be repaired by removing a part of a table.
struct Fault<'t> {
    stage: u8,
    /// The index of the table.
    at: usize,
    part: Part<'t>,
    message: &'t str,
}

/// Comments out the invalid parts of `tables` and reports them. `file` is the old server's configuration.
pub(super) fn repair(
    tables: &mut [Table],
    origins: &Origins<'_>,
    file: &Path,
    report: &mut Report,
) {
    for _ in 0..ROUNDS_MAX {
        let texts: Vec<String> = tables.iter().map(Table::text).collect();
        let Err(errors) = NetworkConfig::from_text(file, &texts.concat()) else {
            return;
        };

        let lines: Vec<(usize, &str)> = texts
            .iter()
            .enumerate()
            .flat_map(|(at, text)| text.lines().map(move |line| (at, line)))
            .collect();
        let faults = errors
            .0
            .iter()
            .filter(|error| !error.is_warning)
            .filter_map(|error| {
                let &(at, line) = lines.get(error.line.checked_sub(1)?)?;
                if tables[at].is_commented_out {
                    return None;
                }
                let part = Part::of(error, &tables[at], line)?;
                Some(Fault {
                    stage: part.stage(&tables[at]),
                    at,
                    part,
                    message: &error.message,
                })
            });
        let faults: Vec<_> = faults.collect();

        let Some(first) = faults.iter().map(|fault| fault.stage).min() else {
            return;
        };
        for Fault {
            at, part, message, ..
        } in faults.into_iter().filter(|fault| fault.stage == first)
        {
            let table = &mut tables[at];
            let mut parameter = format!("{} {}", table.header, table.name())
                .trim_end()
                .to_owned();
            let removed = part.remove_from(table);
            parameter.extend(removed.iter().map(|line| format!(" `{line}`")));
            table
                .comments
                .extend([format!("Left out: {message}")].into_iter().chain(removed));

            let verdict = Verdict::Skipped(format!("{message}; commented out in the network file"));
            if table.is_commented_out
                && let Some(origin) = origins.of(table)
            {
                origin.add_verdict(verdict);
            } else {
                report.entries.push(Entry {
                    location: file.display().to_string(),
                    parameter,
                    verdict,
                });
            }
        }

        remove_dependants(tables);
    }
}

/// Removes the nested tables of removed items, and takes removed pools out of the relationship.
fn remove_dependants(tables: &mut [Table]) {
    let pools = tables
        .iter()
        .filter(|table| table.kind() == "pool" && !table.is_commented_out);
    let pools: BTreeSet<String> = pools.map(|pool| pool.name().to_owned()).collect();

    let mut is_parent_removed = false;
    for table in tables {
        if table.kind().contains('.') {
            table.is_commented_out |= is_parent_removed;
        } else {
            is_parent_removed = table.is_commented_out;
        }
        if let Some(toml::Value::Array(mut names)) = table.remove("pools") {
            names.retain(|name| name.as_str().is_some_and(|name| pools.contains(name)));
            table.set("pools", names);
        }
    }
}
