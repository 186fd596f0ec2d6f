//! Checks that `docs/reference/options.md` matches the catalogue.

use crate::options::catalogue::{CATALOGUE, Multiplicity, NEWLY_RESERVED, RESERVED};

const DOCUMENT: &str = include_str!("../../../../../docs/reference/options.md");

#[test]
fn docs_table_matches_catalogue() {
    let row = |entry: &crate::options::catalogue::Entry| {
        let multiplicity = match entry.multiplicity {
            Multiplicity::Once => "",
            Multiplicity::Repeated => " (repeatable)",
            Multiplicity::ByEnterprise => " (per-enterprise)",
        };
        let ty = entry.ty;
        let rfc = entry.source.trim_start_matches("RFC ");
        format!(
            "| {} | `{}`{multiplicity} | `{ty}` | {rfc} |",
            entry.code, entry.name
        )
    };
    let expected: Vec<String> = CATALOGUE.iter().map(row).collect();
    let is_row = |line: &&str| {
        line.strip_prefix("| ")
            .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
            && line.contains(" | `")
            && line.matches(" | ").count() == 3
    };
    let found: Vec<&str> = DOCUMENT.lines().filter(is_row).collect();
    assert_eq!(
        found,
        expected,
        "the table should read:\n{}",
        expected.join("\n")
    );
}

#[test]
fn docs_list_all_reserved_codes() {
    let (_, rest) = DOCUMENT
        .split_once("even under `raw`:")
        .expect("the list of reserved codes");
    let (listed, _) = rest.split_once('.').expect("the end of the list");
    for row in RESERVED
        .iter()
        .chain(NEWLY_RESERVED)
        .filter(|row| row.first > 0)
    {
        let codes = if row.first == row.last {
            row.first.to_string()
        } else {
            format!("{}-{}", row.first, row.last)
        };
        assert!(
            listed.split(',').any(|item| item.trim() == codes),
            "docs/reference/options.md does not list {codes}"
        );
    }
}
