//! Collects the warnings about a host file, merging those that apply to many rows.

use std::collections::BTreeMap;
use std::fmt::Display;

use leasehold_common::output::{PRINTED_MAX, brief};

#[derive(Default)]
pub(super) struct Warnings {
    /// The line of the current row.
    pub(super) line: usize,
    file: Vec<String>,
    /// For each kind of warning: the first one, and how many more rows have it.
    rows: BTreeMap<&'static str, (String, usize)>,
}

impl Warnings {
    pub(super) fn about_file(&mut self, messages: impl IntoIterator<Item = String>) {
        for message in messages.into_iter().take(PRINTED_MAX - self.file.len()) {
            let warning = brief(&format!(" warning: {message}"));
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
        let first = || (brief(&format!("{}: warning: {message}", self.line)), 0);
        self.rows.entry(kind).and_modify(|(_, more)| *more += 1).or_insert_with(first);
    }

    /// The warnings so far, each to be printed after `FILE:`.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        let rows = self.rows.values().map(|(first, more)| match more {
            0 => first.clone(),
            1 => format!("{first} (and 1 similar row)"),
            _ => format!("{first} (and {more} similar rows)"),
        });
        self.file.iter().cloned().chain(rows)
    }
}
