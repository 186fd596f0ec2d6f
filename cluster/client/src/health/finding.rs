//! Groups problems into findings, and formats them.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_common::output::brief;
use schemars::JsonSchema;
use serde::Serialize;

use super::code::{Check, Code, Severity};

/// How many of a finding's problems are shown in text. JSON has all of them.
const DETAILS_SHOWN: usize = 3;

/// All problems of one kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(inline, extend("additionalProperties" = true))]
pub struct Finding {
    /// Stable between releases, which may add more.
    #[schemars(with = "String")]
    pub code: Code,
    /// `action` or `info`.
    #[schemars(with = "String")]
    pub severity: Severity,
    /// The heading in `leasehold doctor`.
    #[schemars(with = "String")]
    pub check: Check,
    /// The problem, or a summary if there are several.
    pub problem: String,
    /// One sentence for each problem.
    pub details: Vec<String>,
    pub remedy: String,
}

impl Finding {
    pub fn needs_action(&self) -> bool {
        self.severity == Severity::Action
    }

    /// The problem and, below a summary, its first details. Text from other processes is escaped.
    pub fn description(&self) -> String {
        // Unlike the details of other findings, each of these needs a different edit.
        let shown = match self.code {
            Code::SettingsDiffer | Code::FileMissing => self.details.len(),
            _ => DETAILS_SHOWN,
        };

        let mut lines = vec![brief(&self.problem)];
        if self.details.len() > 1 {
            lines.extend(self.details.iter().take(shown).map(|detail| brief(detail)));
        }
        if self.details.len() > shown {
            lines.push(format!("and {} more", self.details.len() - shown));
        }
        lines.join("\n    ")
    }

    /// The description and the remedy.
    pub fn text(&self) -> String {
        let label = if self.needs_action() {
            "remedy"
        } else {
            "note"
        };
        let remedy = Vec::from_iter(self.remedy.lines().map(brief)).join("\n    ");
        format!("{}\n  {label}: {remedy}", self.description())
    }
}

/// Puts formatted findings under their headings. Those that need action come last, where they stay on the screen;
/// `all_clear` takes their place if there are none.
pub fn sections(information: &[String], actions: &[String], all_clear: &str) -> String {
    let mut parts = Vec::new();
    if !information.is_empty() {
        parts.push(format!("For information:\n\n{}", information.join("\n\n")));
    }
    if actions.is_empty() {
        parts.push(all_clear.to_owned());
    } else {
        parts.push(format!("Needs action:\n\n{}", actions.join("\n\n")));
    }
    parts.join("\n\n")
}

/// Collects the results of the rules.
#[derive(Default)]
pub(super) struct Problems {
    details: BTreeMap<Code, Vec<String>>,
    advice: BTreeMap<Code, BTreeSet<String>>,
}

impl Problems {
    pub(super) fn add(&mut self, code: Code, text: impl Into<String>) {
        self.details.entry(code).or_default().push(text.into());
    }

    /// Adds a line before the code's general remedy. It is shown only if there is a problem with that code.
    pub(super) fn advise(&mut self, code: Code, advice: String) {
        self.advice.entry(code).or_default().insert(advice);
    }

    pub(super) fn grouped(mut self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (code, details) in self.details {
            let problem = match details.as_slice() {
                [only] => only.clone(),
                all => format!("{} {}", all.len(), code.plural()),
            };

            let mut remedies = Vec::from_iter(self.advice.remove(&code).unwrap_or_default());
            remedies.push(code.remedy());

            findings.push(Finding {
                code,
                severity: code.severity(),
                check: code.check(),
                problem,
                details,
                remedy: remedies.join("\n"),
            });
        }
        findings
    }
}
