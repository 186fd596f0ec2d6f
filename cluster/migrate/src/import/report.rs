//! The conversion report: the outcome for each parameter of the old server.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Write;

use leasehold_common::output::brief;

/// Number of entries with the same reason that are listed without `--all`.
const REPEATS_MAX: usize = 100;
/// Bounds the description of a parameter that is changed differently in each of many scopes.
const CHANGES_LEN_MAX: usize = 1000;

/// In ascending order of precedence, for parameters that are used in several places.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Converted,
    Changed(String),
    /// Omitted, with no effect on clients.
    Unneeded(String),
    /// Omitted, although clients may be affected. Fails `--strict`.
    Skipped(String),
}

impl Verdict {
    pub(super) fn is_omitted(&self) -> bool {
        matches!(self, Self::Unneeded(_) | Self::Skipped(_))
    }
}

/// A parameter in the old server's configuration, which accumulates verdicts during conversion.
pub(super) trait HasVerdict {
    fn verdict_cell(&self) -> &RefCell<Option<Verdict>>;

    fn verdict(&self) -> Option<Verdict> {
        self.verdict_cell().borrow().clone()
    }

    /// Merges in a verdict. Keeps every change, but only the first reason for skipping.
    fn add_verdict(&self, verdict: Verdict) {
        let merged = match (self.verdict(), verdict) {
            (Some(Verdict::Changed(old)), Verdict::Changed(new))
                if old.len() < CHANGES_LEN_MAX && !old.contains(&new) =>
            {
                Verdict::Changed(format!("{old}; {new}"))
            }
            (Some(old @ Verdict::Changed(_)), Verdict::Changed(_))
            | (Some(old @ Verdict::Skipped(_)), _) => old,
            (old, new) => old.unwrap_or(Verdict::Converted).max(new),
        };
        self.verdict_cell().replace(Some(merged));
    }

    fn mark_converted(&self) {
        self.add_verdict(Verdict::Converted);
    }

    fn mark_changed(&self, description: impl Into<String>) {
        self.add_verdict(Verdict::Changed(description.into()));
    }

    fn mark_unneeded(&self, reason: impl Into<String>) {
        self.add_verdict(Verdict::Unneeded(reason.into()));
    }

    fn mark_skipped(&self, reason: impl Into<String>) {
        self.add_verdict(Verdict::Skipped(reason.into()));
    }

    /// Marks the parameter as skipped and returns `None`.
    fn refuse<T>(&self, reason: impl Into<String>) -> Option<T> {
        self.mark_skipped(reason);
        None
    }
}

impl HasVerdict for RefCell<Option<Verdict>> {
    fn verdict_cell(&self) -> &Self {
        self
    }
}

#[derive(Debug)]
pub(super) struct Entry {
    /// File and line.
    pub(super) location: String,
    pub(super) parameter: String,
    pub(super) verdict: Verdict,
}

#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) entries: Vec<Entry>,
    /// Follow-up actions for the operator.
    pub(super) notes: Vec<String>,
}

impl Report {
    pub(super) fn affects_clients(&self) -> bool {
        self.entries
            .iter()
            .any(|entry| matches!(entry.verdict, Verdict::Skipped(_)))
    }

    /// Lists the most important entries first.
    pub(super) fn text(&self, list_all: bool) -> String {
        let titles = [
            "Left out, affects clients",
            "Converted with changes",
            "Not needed in the network file",
            "Converted",
        ];

        // The lines and the number of entries under each title.
        let mut parts = <[Vec<String>; 4]>::default();
        let mut counts = [0; 4];
        let mut repeats = BTreeMap::new();
        for Entry {
            location,
            parameter,
            verdict,
        } in &self.entries
        {
            let (part, reason) = match verdict {
                Verdict::Skipped(reason) => (0, format!(": {reason}")),
                Verdict::Changed(reason) => (1, format!(": {reason}")),
                Verdict::Unneeded(reason) => (2, format!(": {reason}")),
                Verdict::Converted => (3, String::new()),
            };
            counts[part] += 1;

            let seen = *repeats
                .entry(verdict)
                .and_modify(|seen| *seen += 1)
                .or_insert(1);
            if list_all || *verdict != Verdict::Converted && seen <= REPEATS_MAX {
                parts[part].push(brief(
                    &format!("{location}: {parameter}{reason}").replace('\n', " "),
                ));
            }
        }

        let mut text = String::new();
        for ((title, mut lines), count) in titles.into_iter().zip(parts).zip(counts) {
            if (1..count).contains(&lines.len()) {
                lines.push(format!(
                    "and {} more for the same reasons; --all lists them",
                    count - lines.len()
                ));
            }
            if !lines.is_empty() {
                let _ = writeln!(text, "{title}:\n  {}\n", lines.join("\n  "));
            }
        }
        text.extend(self.notes.iter().map(|note| format!("note: {note}\n")));

        let [skipped, changed, unneeded, converted] = counts;
        format!(
            "{text}{converted} parameters converted, {changed} converted with changes, {} not converted \
             ({skipped} affecting clients)",
            skipped + unneeded
        )
    }
}
