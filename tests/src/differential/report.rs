//! Checks the observed differences against the verdicts, and renders them as Markdown.
//!
//! Generates the text of `docs/reference/kea-differences.md` (the reasons, for operators) and of `found.md` in this
//! directory (each script that differs). Performs no I/O.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::verdicts::{Entry, Verdict};
use super::{Difference, Outcome};

/// Lists differences without an entry in `table`, and entries whose difference did not occur.
#[must_use]
pub fn mismatches(outcomes: &[Outcome], table: &[Entry]) -> Vec<String> {
    let explained: BTreeSet<&str> = table
        .iter()
        .flat_map(|entry| entry.scripts)
        .copied()
        .collect();
    let mut mismatches = Vec::new();
    for outcome in outcomes {
        let has_verdict = explained.contains(outcome.script);
        if !outcome.differences.is_empty() && !has_verdict {
            mismatches.push(format!(
                "`{}` differs and has no verdict:\n{}",
                outcome.script,
                format_differences(&outcome.differences)
            ));
        }
        for entry in table
            .iter()
            .filter(|entry| has_verdict && entry.scripts.contains(&outcome.script))
        {
            if !contains_marker(&outcome.differences, entry.marker) {
                mismatches.push(format!(
                    "`{}` does not show the difference `{}`",
                    outcome.script, entry.reason.title
                ));
            }
        }
        if outcome.aborted {
            mismatches.push(format!("`{}` aborted against both servers", outcome.script));
        }
    }
    let known: BTreeSet<&str> = outcomes.iter().map(|outcome| outcome.script).collect();
    mismatches.extend(
        explained
            .difference(&known)
            .map(|name| format!("no script is called `{name}`")),
    );
    mismatches
}

/// Whether any differing line contains `marker`. An empty marker matches any line.
fn contains_marker(differences: &[Difference], marker: &str) -> bool {
    differences.iter().any(|Difference { ours, kea, .. }| {
        let ours = ours.iter().map(|line| format!("ours: {line}"));
        ours.chain(kea.iter().map(|line| format!("Kea: {line}")))
            .any(|line| line.contains(marker))
    })
}

/// A one-line summary of the counts.
#[must_use]
pub fn summary(outcomes: &[Outcome], table: &[Entry]) -> String {
    let messages: usize = outcomes.iter().map(|outcome| outcome.messages).sum();
    let identical = outcomes
        .iter()
        .filter(|outcome| outcome.differences.is_empty())
        .count();
    let verdicts = |wanted| {
        let entries = table.iter().filter(|entry| entry.reason.verdict == wanted);
        let scripts: BTreeSet<&str> = entries
            .clone()
            .flat_map(|entry| entry.scripts)
            .copied()
            .collect();
        format!("{} (reasons: {})", scripts.len(), entries.count())
    };
    format!(
        "{} scripts, {messages} messages compared: {identical} identical, {} with intentional differences, {} with known defects",
        outcomes.len(),
        verdicts(Verdict::Intentional),
        verdicts(Verdict::Defect)
    )
}

/// At most this many lines of one difference are shown.
const CELL_LINES_MAX: usize = 12;

const PAGE_HEAD: &str = "# Differences from Kea

This page lists the cases in which Leasehold and Kea respond differently to the same message. It is generated from a test
that runs Leasehold and Kea 3.0 with equivalent configurations. Other Kea versions may behave differently.
To replace a Kea server, follow the [migration guide](../guides/migration.md).

IDs such as SV-202 refer to `tests/requirements.md` in the repository. `tests/src/differential/found.md` shows both
servers' responses for each case.
";

/// `docs/reference/kea-differences.md`.
#[must_use]
pub fn page(table: &[Entry]) -> String {
    let mut text = PAGE_HEAD.to_owned();
    for (verdict, title) in [
        (Verdict::Intentional, "Intentional differences"),
        (Verdict::Defect, "Known defects"),
    ] {
        if table.iter().all(|entry| entry.reason.verdict != verdict) {
            continue;
        }
        text +=
            &format!("\n## {title}\n\n| Leasehold | Details | Reference |\n| --- | --- | --- |\n");
        for Entry { reason, .. } in table.iter().filter(|entry| entry.reason.verdict == verdict) {
            text += &format!(
                "| {} | {} | {} |\n",
                reason.title, reason.explanation, reason.references
            );
        }
    }
    text
}

const LIST_HEAD: &str = "# Scripts to which Leasehold and Kea respond differently

The `differential` test fails if its results differ from this file. Run it with `LEASEHOLD_WRITE_DOCS=1` to regenerate
the file. The scripts are in `scripts`, and the reasons in `verdicts.rs`.

The comparison covers the message type, identifiers, status codes and their positions, T1 and T2, all other options and all
relay levels. Leases are compared by count, pool, lifetimes and whether the client requested them. Option order, status
messages and the choice among free leases are ignored. Lines common to both responses are omitted.

The configuration is chosen to make the servers comparable. Kea selects a subnet by interface or by Interface-Id, never
both, so only the link without an interface has an Interface-Id. Kea has no MCLT, so lifetimes stay below Leasehold's MCLT.
A frontend assigns only from its own ranges, so the single frontend is granted each pool in full. Kea keeps its leases in
memory and runs on one thread, so that it responds in order.
";

/// `found.md`.
#[must_use]
pub fn list(outcomes: &[Outcome], table: &[Entry]) -> String {
    let mut text = LIST_HEAD.to_owned();
    let mut line = |content: &str| {
        text += content;
        text.push('\n');
    };
    line(&format!("\n{}.\n", summary(outcomes, table)));
    line("| Group | Scripts | Messages | Different |\n| --- | --- | --- | --- |");
    let mut groups: Vec<&str> = outcomes.iter().map(|outcome| outcome.group).collect();
    groups.dedup();
    for group in groups {
        let own = || outcomes.iter().filter(|outcome| outcome.group == group);
        let messages: usize = own().map(|outcome| outcome.messages).sum();
        let differ = own()
            .filter(|outcome| !outcome.differences.is_empty())
            .count();
        line(&format!(
            "| {group} | {} | {messages} | {differ} |",
            own().count()
        ));
    }
    let mut group = "";
    for outcome in outcomes
        .iter()
        .filter(|outcome| !outcome.differences.is_empty())
    {
        if outcome.group != group {
            group = outcome.group;
            line(&format!(
                "\n## {group}\n\n| Script | Message | Leasehold only | Kea only | Reasons |\n| --- | --- | --- | --- | --- |"
            ));
        }
        let reasons = reasons_of(outcome.script, table);
        for (at, Difference { message, ours, kea }) in outcome.differences.iter().enumerate() {
            let (name, reasons) = if at == 0 {
                (outcome.script, reasons.as_str())
            } else {
                ("", "")
            };
            let ours = cell(ours);
            let kea = cell(kea);
            line(&format!(
                "| {name} | {message} | {ours} | {kea} | {reasons} |"
            ));
        }
    }
    text
}

/// Joins lines into one table cell, truncated to [`CELL_LINES_MAX`].
fn cell(lines: &[String]) -> String {
    let (shown, rest) = lines.split_at(lines.len().min(CELL_LINES_MAX));
    let mut text = shown.join("<br>");
    if !rest.is_empty() {
        text += &format!("<br>and {} more lines", rest.len());
    }
    text
}

/// The titles of the reasons for which a script differs.
fn reasons_of(script: &str, table: &[Entry]) -> String {
    let entries = table.iter().filter(|entry| entry.scripts.contains(&script));
    entries
        .map(|entry| entry.reason.title)
        .collect::<Vec<_>>()
        .join("<br>")
}

fn format_differences(differences: &[Difference]) -> String {
    differences.iter().fold(
        String::new(),
        |mut text, Difference { message, ours, kea }| {
            // Writing into a String cannot fail.
            let _ = writeln!(text, "  {message}");
            for (server, lines) in [("ours", ours), ("Kea", kea)] {
                for line in lines {
                    let _ = writeln!(text, "    {server:<4} {line}");
                }
            }
            text
        },
    )
}

#[cfg(test)]
mod tests {
    use super::super::verdicts::Reason;
    use super::*;

    const TABLE: &[Entry] = &[Entry {
        reason: Reason {
            title: "t",
            verdict: Verdict::Defect,
            references: "SV-1",
            explanation: "w",
        },
        scripts: &["known"],
        marker: "ours: silence",
    }];

    fn outcome(script: &'static str, differs: bool) -> Outcome {
        let difference = Difference {
            message: "1 Solicit".into(),
            ours: vec!["silence".into()],
            kea: vec!["Reply".into()],
        };
        let differences = if differs {
            vec![difference]
        } else {
            Vec::new()
        };
        Outcome {
            group: "g",
            script,
            responses: Vec::new(),
            messages: 1,
            aborted: false,
            differences,
        }
    }

    #[test]
    fn missing_and_stale_verdicts_are_mismatches() {
        assert!(mismatches(&[outcome("known", true), outcome("alike", false)], TABLE).is_empty());
        assert_eq!(mismatches(&[outcome("known", false)], TABLE).len(), 1);
        assert_eq!(
            mismatches(&[outcome("known", true), outcome("new", true)], TABLE).len(),
            1
        );
        assert_eq!(mismatches(&[outcome("other", false)], TABLE).len(), 1);
        let mut changed = outcome("known", true);
        changed.differences[0].ours = vec!["Advertise".into()];
        assert_eq!(
            mismatches(&[changed], TABLE).len(),
            1,
            "the reason is gone, though the script differs"
        );
    }

    #[test]
    fn list_shows_scripts_and_page_shows_only_reasons() {
        let text = list(&[outcome("known", true), outcome("alike", false)], TABLE);
        assert!(
            text.contains("| known | 1 Solicit | silence | Reply | t |"),
            "{text}"
        );
        assert!(!text.contains("| alike"));
        let text = page(TABLE);
        assert!(
            text.contains("| t | w | SV-1 |") && !text.contains("known"),
            "{text}"
        );
    }
}
