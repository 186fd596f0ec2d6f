//! Errors about keys and tables that a file has twice.
//!
//! The parser names neither the key nor the first line. So this looks at the lines that begin with a bracket, and finds
//! out which of the two is wrong and what was meant.

use super::source::Source;

/// Tables of which a file may have any number, each in two brackets.
const ARRAYS: [&str; 9] =
    ["link", "pool", "relationship", "class", "host", "option", "link.select", "interface", "store.node"];

/// The place and text of the error, if the parser found a duplicate at `offset`.
pub(super) fn explain(source: &Source, offset: usize) -> (usize, String) {
    let (begin, line) = source.line_at(offset);
    let Some((name, is_array)) = heading(line) else {
        let rest = source.text.get(offset..).unwrap_or_default();
        let end = rest.find(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '-')).unwrap_or(rest.len());
        let key = &rest[..end];
        return (offset, format!("invalid TOML: duplicate key `{key}`; remove one of the definitions"));
    };
    let first = first_heading(&source.text[..begin], name);
    match first {
        Some((at, false)) if is_array => {
            let line = source.line(begin);
            (
                at,
                format!(
                    "[{name}] conflicts with the array of tables on line {line}; use [[{name}]] here too"
                ),
            )
        }
        _ if ARRAYS.contains(&name) => {
            (begin, format!("duplicate table [{name}]; use [[{name}]] for each entry"))
        }
        Some((at, _)) => {
            let line = source.line(at);
            (begin, format!("table [{name}] is already defined on line {line}; merge the two tables"))
        }
        None => (begin, format!("invalid TOML: `{name}` is already defined in a different form")),
    }
}

/// The name in the heading of a table, and whether it stands in double brackets.
fn heading(line: &str) -> Option<(&str, bool)> {
    let inside = line.trim_start().strip_prefix('[')?;
    let (inside, is_array) = inside.strip_prefix('[').map_or((inside, false), |inside| (inside, true));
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
