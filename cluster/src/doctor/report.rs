//! Collects and formats the results of the checks.

use leasehold_common::output::brief;
use serde::{Serialize, Serializer};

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
    /// These names appear in the JSON output and must stay stable.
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
    /// A pass, with details. Reported only if the check has no other kind of verdict.
    Pass(String),
    /// Why all or part of the check could not be run.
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

/// A check that passed or could not be run.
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
        let all_passed = verdicts.iter().all(|verdict| matches!(verdict, Verdict::Pass(_)));
        for verdict in verdicts {
            let subject = subject.to_owned();
            match verdict {
                Verdict::Pass(detail) if all_passed => self.ok.push(Note { subject, check, detail }),
                Verdict::Pass(_) => {}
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
        for (label, Note { subject, check, detail }) in notes {
            lines.push(format!("{label:11}  {subject:width$}  {:12}  {}", check.name(), indented(detail)));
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

/// Escapes and indents text from other processes, so that it cannot forge a line of the report.
fn indented(text: &str) -> String {
    text.lines().map(brief).collect::<Vec<_>>().join("\n    ")
}

/// Renders verdicts for test assertions.
#[cfg(test)]
pub(super) fn render(verdicts: Vec<Verdict>) -> String {
    let mut report = Report::default();
    report.add("x", Check::File, verdicts);
    report.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_is_ok_only_if_every_part_passed() {
        let pass = || Verdict::Pass("fine".to_owned());
        assert_eq!(render(vec![pass()]), "ok           x  file          fine\n\nno problems found");
        assert_eq!(
            render(vec![pass(), Verdict::Unchecked("why".to_owned())]),
            "not checked  x  file          why\n\nincomplete: the checks that ran passed, but 1 could not be run"
        );
        assert_eq!(
            render(vec![pass(), finding("a\nok\u{1b}", "b")]),
            "x, file: a\n    ok\\u001b\n  remedy: b"
        );
    }
}
