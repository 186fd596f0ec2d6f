//! Parses TOML text, and explains syntax errors whose cause the author cannot see.

use std::collections::BTreeSet;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::error::Problems;
use super::source::Source;
use super::{odd, twice};

/// Parses a file's text, and notes syntax errors.
pub(crate) fn parse<'s>(problems: &Problems<'s>) -> Option<Spanned<DeTable<'s>>> {
    let source = problems.source;
    let (table, errors) = DeTable::parse_recoverable(&source.text);
    let mut explained = BTreeSet::new();
    for error in &errors {
        let offset = error.span().map_or(0, |span| span.start);
        match cause(source, offset) {
            // One message for a line is enough: its other errors follow from this cause.
            Some(cause) => {
                if explained.insert(source.line(offset)) {
                    problems.add(offset, "", cause);
                }
            }
            None if error.message() == "duplicate key" => {
                let (at, message) = twice::explain(source, offset);
                problems.add(at, "", message);
            }
            None => problems.add(offset, "", format!("invalid TOML: {}", error.message())),
        }
    }
    if !errors.is_empty() {
        return None;
    }
    for (at, octet) in undecoded_values(source, table.get_ref()) {
        problems.add(at, "", source.undecoded_message(at, octet));
    }
    Some(table)
}

/// The cause of a syntax error that its author cannot see in the line.
fn cause(source: &Source, offset: usize) -> Option<String> {
    let (begin, line) = source.line_at(offset);
    let in_line = |(at, _): &&(usize, u8)| (begin..=begin + line.len()).contains(at);
    if let Some((at, octet)) = source.undecoded.iter().find(in_line) {
        return Some(source.undecoded_message(*at, *octet));
    }
    if line.trim_start().starts_with("```") {
        return Some("unexpected Markdown code fence; delete this line".to_owned());
    }
    let (column, odd) = odd::in_line(line)?;
    Some(format!("invalid TOML: column {column} contains {odd}"))
}

/// Octets inside keys and values that are not UTF-8. In comments they do no harm.
fn undecoded_values(source: &Source, root: &DeTable<'_>) -> Vec<(usize, u8)> {
    let mut found = Vec::new();
    if source.undecoded.is_empty() {
        return found;
    }
    let mut look = |text: &str, span: std::ops::Range<usize>| {
        let first = source.undecoded.partition_point(|(at, _)| *at < span.start);
        let inside = source.undecoded.get(first).filter(|(at, _)| span.contains(at));
        found.extend(inside.filter(|_| text.contains(char::REPLACEMENT_CHARACTER)));
    };
    let mut tables = vec![root];
    let mut values = Vec::new();
    while let Some(table) = tables.pop() {
        for (key, value) in table.iter() {
            look(key.get_ref(), key.span());
            values.push(value);
        }
        while let Some(value) = values.pop() {
            match value.get_ref() {
                DeValue::String(text) => look(text, value.span()),
                DeValue::Array(items) => values.extend(items.iter()),
                DeValue::Table(table) => tables.push(table),
                _ => {}
            }
        }
    }
    found
}
