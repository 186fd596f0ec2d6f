//! What the checks found, for people and for programs.

use serde::{Serialize, Serializer};

use crate::output::harmless;

/// What is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    File,
    Certificates,
    Port,
    Process,
    Disk,
    Interfaces,
    Groups,
    Neighbours,
    Reach,
    Quorum,
    Clocks,
    Versions,
    Frontends,
    Pools,
    Ranges,
    /// The store's warnings that belong to no other check.
    Warnings,
}

impl Check {
    /// Programs read these names, so they are stable.
    fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

impl Serialize for Check {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.name())
    }
}

/// One result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// What was seen. It counts only if the check has no other verdict.
    Well(String),
    /// Why the check, or a part of it, could not be made.
    Unchecked(String),
    Finding {
        problem: String,
        remedy: String,
    },
}

pub(super) fn finding(problem: impl Into<String>, remedy: impl Into<String>) -> Verdict {
    Verdict::Finding { problem: problem.into(), remedy: remedy.into() }
}

#[derive(Debug, Serialize)]
pub(super) struct Finding {
    subject: String,
    check: Check,
    problem: String,
    remedy: String,
}

/// A check that passed, or could not be made.
#[derive(Debug, Serialize)]
struct Note {
    subject: String,
    check: Check,
    detail: String,
}

/// The verdicts of all checks.
#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    pub(super) findings: Vec<Finding>,
    unchecked: Vec<Note>,
    ok: Vec<Note>,
}

impl Report {
    /// Adds all verdicts of one check. The subject is a node's name, `profile` or `cluster`.
    pub(super) fn add(&mut self, subject: &str, check: Check, verdicts: Vec<Verdict>) {
        let is_well = verdicts.iter().all(|verdict| matches!(verdict, Verdict::Well(_)));
        for verdict in verdicts {
            let subject = subject.to_owned();
            match verdict {
                Verdict::Well(detail) if is_well => self.ok.push(Note { subject, check, detail }),
                Verdict::Well(_) => {}
                Verdict::Unchecked(detail) => self.unchecked.push(Note { subject, check, detail }),
                Verdict::Finding { problem, remedy } => {
                    self.findings.push(Finding { subject, check, problem, remedy })
                }
            }
        }
    }

    /// A line for each check. The findings come last, where they stay on the screen.
    pub(super) fn text(&self) -> String {
        let ok = self.ok.iter().map(|note| ("ok", note));
        let notes: Vec<_> = ok.chain(self.unchecked.iter().map(|note| ("not checked", note))).collect();
        let width = notes.iter().map(|(_, note)| note.subject.chars().count()).max().unwrap_or(0);
        let mut lines = Vec::new();
        for (word, Note { subject, check, detail }) in notes {
            lines.push(format!("{word:11}  {subject:width$}  {:12}  {}", check.name(), indented(detail)));
        }
        for Finding { subject, check, problem, remedy } in &self.findings {
            lines.push(format!(
                "\n{subject}, {}: {}\n  remedy: {}",
                check.name(),
                indented(problem),
                indented(remedy)
            ));
        }
        if self.findings.is_empty() {
            lines.push(match self.unchecked.len() {
                0 => "\nno problems found".to_owned(),
                count => format!("\nincomplete: the checks that ran passed, but {count} could not be run"),
            });
        }
        lines.join("\n").trim_start().to_owned()
    }
}

/// Other processes wrote parts of the text, and no line of theirs may pass for one of the report.
fn indented(text: &str) -> String {
    text.lines().map(harmless).collect::<Vec<_>>().join("\n    ")
}

/// The verdicts as one text, for tests to search.
#[cfg(test)]
pub(super) fn told(verdicts: Vec<Verdict>) -> String {
    let mut report = Report::default();
    report.add("x", Check::File, verdicts);
    report.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_is_ok_only_if_all_of_it_was_made_and_passed() {
        let well = || Verdict::Well("fine".to_owned());
        assert_eq!(told(vec![well()]), "ok           x  file          fine\n\nno problems found");
        assert_eq!(
            told(vec![well(), Verdict::Unchecked("why".to_owned())]),
            "not checked  x  file          why\n\nincomplete: the checks that ran passed, but 1 could not be run"
        );
        assert_eq!(told(vec![well(), finding("a\nok\u{1b}", "b")]), "x, file: a\n    ok\\u001b\n  remedy: b");
    }
}
