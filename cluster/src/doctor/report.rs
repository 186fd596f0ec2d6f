//! Collects and formats the results of the checks.

use leasehold_client::health;
pub(super) use leasehold_client::health::Check;
use leasehold_common::output::brief;
use serde::Serialize;

/// How many results of one check are shown in text. A frontend may have hundreds of interfaces.
const RESULTS_SHOWN: usize = 4;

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
    /// A finding of the cluster's health model.
    Health(health::Finding),
}

pub(super) fn finding(problem: impl Into<String>, remedy: impl Into<String>) -> Verdict {
    Verdict::Finding {
        problem: problem.into(),
        remedy: remedy.into(),
    }
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum Finding {
    Local {
        subject: String,
        check: Check,
        problem: String,
        remedy: String,
    },
    Health {
        subject: String,
        #[serde(flatten)]
        found: health::Finding,
    },
}

impl Finding {
    fn heading(&self) -> String {
        let (Self::Local { subject, check, .. }
        | Self::Health {
            subject,
            found: health::Finding { check, .. },
        }) = self;
        format!("{subject}, {}", name(*check))
    }

    fn text(&self) -> String {
        let body = match self {
            Self::Local {
                problem, remedy, ..
            } => {
                format!("{}\n  remedy: {}", indented(problem), indented(remedy))
            }
            Self::Health { found, .. } => found.text(),
        };
        format!("{}: {body}", self.heading())
    }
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
    /// The findings that need action.
    pub(super) findings: Vec<Finding>,
    information: Vec<Finding>,
    unchecked: Vec<Note>,
    ok: Vec<Note>,
}

impl Report {
    /// Adds all verdicts of one check. The subject is a node's name, `profile` or `cluster`.
    pub(super) fn add(&mut self, subject: &str, check: Check, verdicts: Vec<Verdict>) {
        let all_passed = verdicts
            .iter()
            .all(|verdict| matches!(verdict, Verdict::Pass(_)));

        for verdict in verdicts {
            let subject = subject.to_owned();
            match verdict {
                Verdict::Pass(detail) if all_passed => self.ok.push(Note {
                    subject,
                    check,
                    detail,
                }),
                Verdict::Pass(_) => {}
                Verdict::Unchecked(detail) => self.unchecked.push(Note {
                    subject,
                    check,
                    detail,
                }),
                Verdict::Finding { problem, remedy } => self.findings.push(Finding::Local {
                    subject,
                    check,
                    problem,
                    remedy,
                }),
                Verdict::Health(found) if found.needs_action() => {
                    self.findings.push(Finding::Health { subject, found })
                }
                Verdict::Health(found) => self.information.push(Finding::Health { subject, found }),
            }
        }
    }

    /// Drops the text of errors in node files, which can quote secrets.
    pub(super) fn hide_file_errors(&mut self) {
        for finding in &mut self.findings {
            if let Finding::Local {
                check: Check::File,
                problem,
                ..
            } = finding
            {
                "not a valid node file".clone_into(problem);
            }
        }
    }

    /// A line for each check, followed by the findings.
    pub(super) fn text(&self) -> String {
        let width = self
            .ok
            .iter()
            .chain(&self.unchecked)
            .map(|note| note.subject.chars().count())
            .max()
            .unwrap_or(0);

        let mut lines = Vec::new();
        for (label, notes) in [("ok", &self.ok), ("not checked", &self.unchecked)] {
            for notes in notes.chunk_by(|a, b| (&a.subject, a.check) == (&b.subject, b.check)) {
                let details = abridged(notes, |note| indented(&note.detail)).join("; ");
                lines.push(format!(
                    "{label:11}  {:width$}  {:12}  {details}",
                    notes[0].subject,
                    name(notes[0].check)
                ));
            }
        }

        let texts = |findings: &[Finding]| {
            let alike = findings
                .chunk_by(|a, b| matches!(a, Finding::Local { .. }) && a.heading() == b.heading());
            Vec::from_iter(alike.map(|findings| abridged(findings, Finding::text).join("\n")))
        };
        let all_clear = match self.unchecked.len() {
            0 => "no problems found".to_owned(),
            count => {
                format!("incomplete: the checks that ran passed, but {count} could not be run")
            }
        };
        let findings = health::sections(
            &texts(&self.information),
            &texts(&self.findings),
            &all_clear,
        );
        format!("{}\n\n{findings}", lines.join("\n"))
            .trim_start()
            .to_owned()
    }
}

fn name(check: Check) -> String {
    format!("{check:?}").to_lowercase()
}

fn abridged<T>(results: &[T], text: impl Fn(&T) -> String) -> Vec<String> {
    let more = (results.len() > RESULTS_SHOWN)
        .then(|| format!("and {} more", results.len() - RESULTS_SHOWN));
    results
        .iter()
        .take(RESULTS_SHOWN)
        .map(text)
        .chain(more)
        .collect()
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
    fn hundreds_of_results_of_one_check_are_abridged() {
        assert!(
            render(vec![Verdict::Pass("up".to_owned()); 200]).contains("up; up; and 196 more\n")
        );
        assert!(render(vec![finding("down", "b"); 200]).ends_with("remedy: b\nand 196 more"));
    }

    #[test]
    fn check_is_ok_only_if_every_part_passed() {
        let pass = || Verdict::Pass("fine".to_owned());
        assert_eq!(
            render(vec![pass()]),
            "ok           x  file          fine\n\nno problems found"
        );
        assert_eq!(
            render(vec![pass(), Verdict::Unchecked("why".to_owned())]),
            "not checked  x  file          why\n\nincomplete: the checks that ran passed, but 1 could not be run"
        );
        assert_eq!(
            render(vec![pass(), finding("a\nok\u{1b}", "b")]),
            "Needs action:\n\nx, file: a\n    ok\\u001b\n  remedy: b"
        );
    }
}
