//! Checks that the tables in `docs/reference/options.md` are those of the catalogue.

use crate::options::catalogue::{CATALOGUE, Form, RESERVED, RESERVED_SINCE};

const DOCUMENT: &str = include_str!("../../../../docs/reference/options.md");

#[test]
fn the_table_in_the_documents_is_the_catalogue() {
    let row = |entry: &crate::options::catalogue::Entry| {
        let often = match entry.form {
            Form::Once => "",
            Form::Repeated => " (repeatable)",
            Form::ByEnterprise => " (per-enterprise)",
        };
        let asked = if entry.requestable { "" } else { " (needs `force`)" };
        let ty = entry.ty;
        let rfc = entry.source.trim_start_matches("RFC ");
        format!("| {} | `{}`{often}{asked} | `{ty}` | {rfc} |", entry.code, entry.name)
    };
    let expected: Vec<String> = CATALOGUE.iter().map(row).collect();
    let is_row = |line: &&str| {
        line.strip_prefix("| ").is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
            && line.contains(" | `")
            && line.matches(" | ").count() == 3
    };
    let found: Vec<&str> = DOCUMENT.lines().filter(is_row).collect();
    assert_eq!(found, expected, "the table should read:\n{}", expected.join("\n"));
}

#[test]
fn the_codes_that_may_not_be_configured_are_told() {
    let (_, rest) = DOCUMENT.split_once("even under `raw`:").expect("the list of reserved codes");
    let (listed, _) = rest.split_once('.').expect("the end of the list");
    for row in RESERVED.iter().chain(RESERVED_SINCE).filter(|row| row.first > 0) {
        let codes =
            if row.first == row.last { row.first.to_string() } else { format!("{}-{}", row.first, row.last) };
        assert!(
            listed.split(',').any(|item| item.trim() == codes),
            "docs/reference/options.md does not list {codes}"
        );
    }
}
