//! Sends the same messages to Leasehold and to Debian's Kea, and compares the content of the answers.
//!
//! Prints what it found, and compares it with the
//! verdicts, with `tests/src/differential/found.md` and with `docs/reference/kea-differences.md`. If you add scripts:
//! `LEASEHOLD_SHOW_ANSWERS=1` prints all our answers, and `LEASEHOLD_WRITE_DOCS=1` writes both files.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use leasehold_tests::differential::scripts::GROUPS;
use leasehold_tests::differential::verdicts::TABLE;
use leasehold_tests::differential::{Server, compare, report};
use leasehold_tests::netns::{Lab, in_lab};

#[test]
#[ignore = "needs root"]
fn every_difference_to_kea_has_a_verdict() {
    let result = in_lab("every_difference_to_kea_has_a_verdict", |lab| {
        let second = Lab::build()?;
        let mut ours = Server::ours(lab)?;
        let mut kea = Server::kea(&second).with_context(|| second.log_tails(60))?;
        let outcomes = compare(&mut ours, &mut kea, GROUPS)?;
        println!("{}", report::summary(&outcomes, TABLE));
        let list = report::list(&outcomes, TABLE);
        println!("{list}");
        if std::env::var_os("LEASEHOLD_SHOW_ANSWERS").is_some() {
            for outcome in &outcomes {
                println!("{}: {:#?}", outcome.script, outcome.answers);
            }
        }
        let faults = report::faults(&outcomes, TABLE);
        ensure!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));
        agrees("src/differential/found.md", &list)?;
        agrees("../docs/reference/kea-differences.md", &report::page(TABLE))
    });
    result.unwrap_or_else(|error| panic!("{error:?}"));
}

/// Checks that a file of this package has this text. With `LEASEHOLD_WRITE_DOCS`, writes it instead.
fn agrees(file: &str, found: &str) -> Result<()> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    if std::env::var_os("LEASEHOLD_WRITE_DOCS").is_some() {
        return fs::write(&path, found).with_context(|| format!("cannot write {}", path.display()));
    }
    let written = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let unlike = written.lines().zip(found.lines()).find(|(written, found)| written != found);
    if let Some((written, found)) = unlike {
        anyhow::bail!("{file} says\n  {written}\nand found was\n  {found}");
    }
    ensure!(written.len() == found.len(), "{file} has lines too many, or too few");
    Ok(())
}
