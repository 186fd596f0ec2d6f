//! Sends the same messages to Leasehold and Kea 3 and compares the responses.
//!
//! The differences must match the verdicts, `tests/src/differential/found.md` and
//! `docs/reference/kea-differences.md`. When adding scripts, `LEASEHOLD_SHOW_ANSWERS=1` prints all of Leasehold's
//! responses and `LEASEHOLD_WRITE_DOCS=1` regenerates both files.

use anyhow::{Context as _, ensure};
use leasehold_tests::differential::scripts::GROUPS;
use leasehold_tests::differential::verdicts::TABLE;
use leasehold_tests::differential::{Release, Server, compare, generated, hook_calls, report};
use leasehold_tests::netns::{Lab, in_lab};

use crate::reference::expect_current;

#[test]
#[ignore = "suite: interop"]
fn every_difference_to_kea_has_a_verdict() {
    let result = in_lab("every_difference_to_kea_has_a_verdict", |lab| {
        let second = Lab::build()?;
        let mut ours = Server::ours(lab)?;
        let outcomes = compare(&mut ours, &second, GROUPS)?;
        println!("{}", report::summary(&outcomes, TABLE));
        let list = report::list(&outcomes, TABLE);
        println!("{list}");
        if std::env::var_os("LEASEHOLD_SHOW_ANSWERS").is_some() {
            for outcome in &outcomes {
                println!("{}: {:#?}", outcome.script, outcome.responses);
            }
        }
        let mismatches = report::mismatches(&outcomes, TABLE);
        ensure!(
            mismatches.is_empty(),
            "{} mismatches:\n{}",
            mismatches.len(),
            mismatches.join("\n")
        );
        expect_current("tests/src/differential/found.md", &list);
        expect_current("docs/reference/kea-differences.md", &report::page(TABLE));
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error:?}"));
}

#[test]
#[ignore = "suite: interop"]
fn imported_configurations_differ_from_kea_2_only_as_reported() -> anyhow::Result<()> {
    compare_imported(Release::Kea2)
}

#[test]
#[ignore = "suite: interop"]
fn imported_configurations_differ_from_kea_3_only_as_reported() -> anyhow::Result<()> {
    compare_imported(Release::Kea3)
}

/// `LEASEHOLD_KEA_SEEDS=100..400` runs other configurations. A range of one seed prints its files.
fn compare_imported(release: Release) -> anyhow::Result<()> {
    let seeds = std::env::var("LEASEHOLD_KEA_SEEDS").unwrap_or("0..40".to_owned());
    let (first, end) = seeds
        .split_once("..")
        .context("LEASEHOLD_KEA_SEEDS: expected FIRST..END")?;
    let totals = generated::compare(release, &(first.parse()?..end.parse()?))?;
    println!("{totals:#?}");
    ensure!(
        totals.unreported.is_empty(),
        "unreported differences:\n{}",
        totals.unreported.join("\n")
    );
    Ok(())
}

#[test]
#[ignore = "suite: interop"]
fn a_script_gets_the_same_calls_as_under_kea_3() -> anyhow::Result<()> {
    let mut all = Vec::new();
    for is_kea in [true, false] {
        in_lab("a_script_gets_the_same_calls_as_under_kea_3", |lab| {
            let mut calls = hook_calls::record(lab, is_kea)?;
            println!(
                "{}:\n{}",
                if is_kea { "Kea" } else { "Leasehold" },
                calls.join("\n")
            );
            // Kea does not wait for one call before it makes the next.
            calls.sort();
            all.push(calls);
            Ok(())
        })?;
    }
    assert_eq!(all[0], all[1]);
    Ok(())
}
