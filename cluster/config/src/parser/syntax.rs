//! Parses TOML, with extra diagnostics for syntax errors that are hard to spot.

use std::collections::BTreeSet;
use std::path::Path;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::problems::Problems;
use super::source::{NOT_UTF_8, Source, decode};
use super::{confusables, duplicates};

/// Parses the source and records syntax errors.
pub fn parse<'s>(problems: &Problems<'s>) -> Option<Spanned<DeTable<'s>>> {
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
                let (at, message) = duplicates::explain(source, offset);
                problems.add(at, "", message);
            }
            None => problems.add(offset, "", format!("invalid TOML: {}", error.message())),
        }
    }
    if !errors.is_empty() {
        return None;
    }
    for (at, byte) in undecoded_values(source, table.get_ref()) {
        problems.add(at, "", source.undecoded_message(at, byte));
    }
    Some(table)
}

/// Looks for invalid UTF-8, a Markdown fence or a confusable character in the line.
fn cause(source: &Source, offset: usize) -> Option<String> {
    let (start, line) = source.line_at(offset);
    let in_line = |(at, _): &&(usize, u8)| (start..=start + line.len()).contains(at);
    if let Some((at, byte)) = source.undecoded.iter().find(in_line) {
        return Some(source.undecoded_message(*at, *byte));
    }
    if line.trim_start().starts_with("```") {
        return Some("unexpected Markdown code fence; delete this line".to_owned());
    }
    let (column, confusable) = confusables::find_in_line(line)?;
    Some(format!("invalid TOML: column {column} contains {confusable}"))
}

/// Finds invalid UTF-8 in keys and values. It is harmless in comments.
fn undecoded_values(source: &Source, root: &DeTable<'_>) -> Vec<(usize, u8)> {
    let mut found = Vec::new();
    if source.undecoded.is_empty() {
        return found;
    }
    let mut scan = |text: &str, span: std::ops::Range<usize>| {
        let first = source.undecoded.partition_point(|(at, _)| *at < span.start);
        let inside = source.undecoded.get(first).filter(|(at, _)| span.contains(at));
        found.extend(inside.filter(|_| text.contains(char::REPLACEMENT_CHARACTER)));
    };
    let mut tables = vec![root];
    let mut values = Vec::new();
    while let Some(table) = tables.pop() {
        for (key, value) in table.iter() {
            scan(key.get_ref(), key.span());
            values.push(value);
        }
        while let Some(value) = values.pop() {
            match value.get_ref() {
                DeValue::String(text) => scan(text, value.span()),
                DeValue::Array(items) => values.extend(items.iter()),
                DeValue::Table(table) => tables.push(table),
                _ => {}
            }
        }
    }
    found
}

/// Decodes a file for the editor. As with [`Source::read`], invalid UTF-8 is tolerated only in comments.
pub fn editable_text(bytes: &[u8]) -> Result<String, String> {
    let (text, undecoded) = decode(bytes)?;
    let mut source = Source::new(Path::new(""), &text);
    source.undecoded = undecoded;
    let problems = Problems::new(&source);
    parse(&problems);
    let errors = problems.finish(Some(())).err().into_iter().flat_map(|errors| errors.0);
    match errors.into_iter().find(|error| error.message.starts_with(NOT_UTF_8)) {
        Some(error) => Err(format!("line {}: {}", error.line, error.message)),
        None => Ok(text),
    }
}
