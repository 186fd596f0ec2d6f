//! What became of each parameter of the old server.

use std::cell::RefCell;
use std::fmt::Write;

use crate::output::harmless;

/// In the order in which one outweighs the other, where a parameter counts in several places.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Taken,
    Changed(String),
    LeftOut(String),
}

/// A parameter of the old server's file, which collects verdicts while it is converted.
pub(super) trait Judged {
    fn verdict_cell(&self) -> &RefCell<Option<Verdict>>;

    fn verdict(&self) -> Option<Verdict> {
        self.verdict_cell().borrow().clone()
    }

    /// Adds a verdict. All changes are told, and the first reason to leave the parameter out.
    fn judge(&self, verdict: Verdict) {
        let both = match (self.verdict(), verdict) {
            (Some(Verdict::Changed(old)), Verdict::Changed(new)) if !old.contains(&new) => {
                Verdict::Changed(format!("{old}; {new}"))
            }
            (Some(old @ Verdict::Changed(_)), Verdict::Changed(_)) | (Some(old @ Verdict::LeftOut(_)), _) => {
                old
            }
            (old, new) => old.unwrap_or(Verdict::Taken).max(new),
        };
        self.verdict_cell().replace(Some(both));
    }

    fn take(&self) {
        self.judge(Verdict::Taken);
    }

    fn change(&self, how: impl Into<String>) {
        self.judge(Verdict::Changed(how.into()));
    }

    fn leave_out(&self, why: impl Into<String>) {
        self.judge(Verdict::LeftOut(why.into()));
    }

    /// Leaves it out, and returns nothing.
    fn refuse<T>(&self, why: impl Into<String>) -> Option<T> {
        self.leave_out(why);
        None
    }
}

#[derive(Debug)]
pub(super) struct Entry {
    /// File and line.
    pub(super) place: String,
    pub(super) parameter: String,
    pub(super) verdict: Verdict,
}

#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) entries: Vec<Entry>,
    /// What the operator has yet to do.
    pub(super) notes: Vec<String>,
}

impl Report {
    pub(super) fn text(&self, with_taken: bool) -> String {
        let mut parts: [Vec<String>; 3] = Default::default();
        for Entry { place, parameter, verdict } in &self.entries {
            let (part, why) = match verdict {
                Verdict::Taken => (0, String::new()),
                Verdict::Changed(why) => (1, format!(": {why}")),
                Verdict::LeftOut(why) => (2, format!(": {why}")),
            };
            parts[part].push(harmless(&format!("{place}: {parameter}{why}").replace('\n', " ")));
        }
        let titles = ["Converted", "Converted with changes", "Not converted"];
        let mut text = String::new();
        for (title, lines) in
            titles.iter().zip(&parts).skip((!with_taken).into()).filter(|(_, lines)| !lines.is_empty())
        {
            let _ = writeln!(text, "{title}:\n  {}\n", lines.join("\n  "));
        }
        text.extend(self.notes.iter().map(|note| format!("note: {note}\n")));
        let [taken, changed, left_out] = parts.map(|lines| lines.len());
        format!(
            "{text}{taken} parameters converted, {changed} converted with changes, {left_out} not converted"
        )
    }
}
