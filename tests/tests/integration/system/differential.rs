//! Sends the same messages to Leasehold and Debian's Kea and compares the responses.
//!
//! The differences must match the verdicts, `tests/src/differential/found.md` and
//! `docs/reference/kea-differences.md`. When adding scripts, `LEASEHOLD_SHOW_ANSWERS=1` prints all of Leasehold's
//! responses and `LEASEHOLD_WRITE_DOCS=1` regenerates both files.

use anyhow::{Context as _, ensure};
use leasehold_tests::differential::scripts::GROUPS;
use leasehold_tests::differential::verdicts::TABLE;
use leasehold_tests::differential::{Server, compare, generated, report};
use leasehold_tests::netns::{Lab, in_lab};

use crate::reference::expect_current;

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
                println!("{}: {:#?}", outcome.script, outcome.responses);
            }
        }
        let mismatches = report::mismatches(&outcomes, TABLE);
        ensure!(mismatches.is_empty(), "{} mismatches:\n{}", mismatches.len(), mismatches.join("\n"));
        expect_current("tests/src/differential/found.md", &list);
        expect_current("docs/reference/kea-differences.md", &report::page(TABLE));
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error:?}"));
}

/// `LEASEHOLD_KEA_SEEDS=100..400` runs other configurations. A range of one seed prints its files.
#[test]
#[ignore = "needs root"]
fn imported_configurations_differ_from_kea_only_as_reported() -> anyhow::Result<()> {
    let seeds = std::env::var("LEASEHOLD_KEA_SEEDS").unwrap_or("0..40".to_owned());
    let (first, end) = seeds.split_once("..").context("LEASEHOLD_KEA_SEEDS: expected FIRST..END")?;
    let totals = generated::compare(&(first.parse()?..end.parse()?))?;
    println!("{totals:#?}");
    ensure!(totals.unreported.is_empty(), "unreported differences:\n{}", totals.unreported.join("\n"));
    Ok(())
}
