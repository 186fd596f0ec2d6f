//! Reads a node file together with the files that it includes.

use leasehold_config::ConfigErrors;
use leasehold_config::parser::{Problems, Shape, Source, Table, parse_merged, read_includes};

/// Passes the merged document to `read`.
pub(super) fn read_merged<T>(
    source: &Source,
    read: impl for<'d> FnOnce(Table<'d>, &'d Problems<'d>) -> Option<T>,
) -> Result<T, ConfigErrors> {
    read_includes(source)?;

    let problems = Problems::new(source);
    let value = parse_merged(&problems).and_then(|document| {
        let mut root = Table::root(&document, &problems);
        // Merging has consumed the key, but a misspelling of it should get a suggestion.
        root.declare("include", Shape::TextOrTexts, false);
        read(root, &problems)
    });
    problems.finish(value)
}
