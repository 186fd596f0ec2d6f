//! Diagnostics for duplicate keys and tables.
//!
//! The TOML parser reports neither the key nor its first definition, so this module scans the table headers to find
//! which one is wrong.

use super::source::Source;

/// The arrays of tables, written as `[[name]]`.
const ARRAYS: [&str; 10] = [
    "link",
    "pool",
    "relationship",
    "class",
    "host",
    "option",
    "link.pool",
    "link.select",
    "interface",
    "store.node",
];

/// Returns the offset and message for a duplicate that the parser found at `offset`.
pub(super) fn explain(source: &Source, offset: usize) -> (usize, String) {
    let (start, line) = source.line_at(offset);
    let Some((name, is_array)) = heading(line) else {
        let rest = source.text.get(offset..).unwrap_or_default();
        let end = rest
            .find(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '-'))
            .unwrap_or(rest.len());
        let key = &rest[..end];
        return (
            offset,
            format!("invalid TOML: duplicate key `{key}`; remove one of the definitions"),
        );
    };

    let first = first_heading(&source.text[..start], name);
    match first {
        Some((at, false)) if is_array => {
            let line = source.line(start);
            (
                at,
                format!(
                    "[{name}] conflicts with the array of tables on line {line}; use [[{name}]] here too"
                ),
            )
        }
        _ if ARRAYS.contains(&name) => (
            start,
            format!("duplicate table [{name}]; use [[{name}]] for each entry"),
        ),
        Some((at, _)) => {
            let line = source.line(at);
            (
                start,
                format!("table [{name}] is already defined on line {line}; merge the two tables"),
            )
        }
        None => (
            start,
            format!("invalid TOML: `{name}` is already defined in a different form"),
        ),
    }
}

/// Parses a table header into its name and whether it has double brackets.
fn heading(line: &str) -> Option<(&str, bool)> {
    let inside = line.trim_start().strip_prefix('[')?;
    let (inside, is_array) = match inside.strip_prefix('[') {
        Some(inside) => (inside, true),
        None => (inside, false),
    };
    Some((inside.split(']').next()?.trim(), is_array))
}

/// Where the first table with this name begins, and whether it is in double brackets.
fn first_heading(text: &str, name: &str) -> Option<(usize, bool)> {
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        match heading(line) {
            Some((found, is_array)) if found == name => return Some((at, is_array)),
            _ => at += line.len(),
        }
    }
    None
}
