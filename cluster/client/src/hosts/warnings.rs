//! Collects the warnings about a host file, merging those that apply to many rows.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use leasehold_common::output::{PRINTED_MAX, brief};

/// Displayed as the text that follows `FILE:`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// `None` if the warning is about the whole file.
    pub line: Option<usize>,
    pub message: String,
}

impl Warning {
    pub(super) fn new(line: Option<usize>, message: &str) -> Self {
        Self {
            line,
            message: brief(message),
        }
    }
}

impl Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(line) = self.line {
            write!(f, "{line}:")?;
        }
        write!(f, " warning: {}", self.message)
    }
}

#[derive(Default)]
pub(super) struct Warnings {
    /// The line of the current row.
    pub(super) line: usize,
    file: Vec<Warning>,
    /// For each kind of warning: the first one, and how many more rows have it.
    rows: BTreeMap<&'static str, (Warning, usize)>,
}

impl Warnings {
    pub(super) fn about_file(&mut self, messages: impl IntoIterator<Item = String>) {
        for message in messages.into_iter().take(PRINTED_MAX - self.file.len()) {
            let warning = Warning::new(None, &message);
            if !self.file.contains(&warning) {
                self.file.push(warning);
            }
        }
    }

    /// Whether further warnings about the file would be kept.
    pub(super) fn has_room(&self) -> bool {
        self.file.len() < PRINTED_MAX
    }

    pub(super) fn about_row(&mut self, kind: &'static str, message: impl Display) {
        let first = || (Warning::new(Some(self.line), &message.to_string()), 0);
        self.rows
            .entry(kind)
            .and_modify(|(_, more)| *more += 1)
            .or_insert_with(first);
    }

    pub(super) fn to_vec(&self) -> Vec<Warning> {
        let mut all = self.file.clone();
        for (mut warning, more) in self.rows.values().cloned() {
            match more {
                0 => {}
                1 => warning.message += " (and 1 similar row)",
                _ => warning.message += &format!(" (and {more} similar rows)"),
            }
            all.push(warning);
        }
        all
    }
}
