//! The conversion report: the outcome for each parameter of the old server.

use std::cell::RefCell;
use std::fmt::Write;

use leasehold_common::output::sanitize;

/// In ascending order of precedence, for parameters that are used in several places.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Converted,
    Changed(String),
    Skipped(String),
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
            (Some(Verdict::Changed(old)), Verdict::Changed(new)) if !old.contains(&new) => {
                Verdict::Changed(format!("{old}; {new}"))
            }
            (Some(old @ Verdict::Changed(_)), Verdict::Changed(_)) | (Some(old @ Verdict::Skipped(_)), _) => {
                old
            }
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

    fn mark_skipped(&self, reason: impl Into<String>) {
        self.add_verdict(Verdict::Skipped(reason.into()));
    }

    /// Marks the parameter as skipped and returns `None`.
    fn refuse<T>(&self, reason: impl Into<String>) -> Option<T> {
        self.mark_skipped(reason);
        None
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
    pub(super) fn text(&self, include_converted: bool) -> String {
        let mut parts: [Vec<String>; 3] = Default::default();
        for Entry { location, parameter, verdict } in &self.entries {
            let (part, reason) = match verdict {
                Verdict::Converted => (0, String::new()),
                Verdict::Changed(reason) => (1, format!(": {reason}")),
                Verdict::Skipped(reason) => (2, format!(": {reason}")),
            };
            parts[part].push(sanitize(&format!("{location}: {parameter}{reason}").replace('\n', " ")));
        }
        let titles = ["Converted", "Converted with changes", "Not converted"];
        let mut text = String::new();
        for (title, lines) in
            titles.iter().zip(&parts).skip((!include_converted).into()).filter(|(_, lines)| !lines.is_empty())
        {
            let _ = writeln!(text, "{title}:\n  {}\n", lines.join("\n  "));
        }
        text.extend(self.notes.iter().map(|note| format!("note: {note}\n")));
        let [converted, changed, skipped] = parts.map(|lines| lines.len());
        format!(
            "{text}{converted} parameters converted, {changed} converted with changes, {skipped} not converted"
        )
    }
}
