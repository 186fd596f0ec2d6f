//! Parses TOML, with extra diagnostics for syntax errors that are hard to spot.

use std::collections::BTreeMap;
use std::path::Path;

use leasehold_common::output::PRINTED_MAX;
use toml::Spanned;
use toml::de::{DeTable, DeValue};
use toml_parser::lexer::TokenKind;

use super::problems::{Problems, Size};
use super::source::Source;
use super::{confusables, duplicates, json};

/// The TOML parser needs about 100 bytes of memory per token and 1 KiB per table. The largest valid network, with
/// 400,000 minimal hosts, stays below these limits.
const TOKENS_MAX: usize = 10_000_000;
const TABLES_MAX: usize = 1_000_000;
/// Uploads are parsed in a store node, which must not run out of memory.
const UPLOAD_TOKENS_MAX: usize = 1_000_000;
const UPLOAD_TABLES_MAX: usize = 50_000;
/// In larger files only the first syntax error is reported, because the parser may store one for every byte.
const RECOVERY_BYTES_MAX: usize = 2 << 20;

/// A syntax error's message. Uploads are checked for invalid UTF-8 before other errors are reported.
enum SyntaxError {
    NotUtf8(String),
    Other(String),
}

/// Adds the size of `text` to `counted`, without storing the tokens. Fails with the offset at which a limit is
/// exceeded.
fn check_size(text: &str, counted: Size) -> Result<Size, (usize, String)> {
    let Size {
        mut tokens,
        mut tables,
    } = counted;
    let mut previous = TokenKind::Newline;
    for token in toml_parser::Source::new(text).lex() {
        tokens += 1;
        match token.kind() {
            TokenKind::Whitespace => continue,
            TokenKind::Dot | TokenKind::LeftCurlyBracket => tables += 1,
            TokenKind::LeftSquareBracket if previous == TokenKind::Newline => tables += 1,
            _ => {}
        }

        if tokens > TOKENS_MAX || tables > TABLES_MAX {
            let message = format!(
                "the file exceeds the limit of {TOKENS_MAX} TOML tokens or {TABLES_MAX} tables; load large \
                 numbers of reservations with `leasehold hosts import`"
            );
            return Err((token.span().start(), message));
        }
        previous = token.kind();
    }

    Ok(Size { tokens, tables })
}

/// Refuses uploaded files that would together take too much memory to parse.
pub fn check_upload_size<'t>(texts: impl IntoIterator<Item = &'t str>) -> Result<(), String> {
    match texts
        .into_iter()
        .try_fold(Size::default(), |counted, text| check_size(text, counted))
    {
        Ok(size) if size.tokens <= UPLOAD_TOKENS_MAX && size.tables <= UPLOAD_TABLES_MAX => Ok(()),
        _ => Err(format!(
            "the upload exceeds the limit of {UPLOAD_TOKENS_MAX} tokens or {UPLOAD_TABLES_MAX} tables; use \
             `leasehold network apply`"
        )),
    }
}

/// Parses the source and records syntax errors.
pub fn parse<'s>(problems: &Problems<'s>) -> Option<Spanned<DeTable<'s>>> {
    parse_file(problems, problems.source, 0)
}

/// Parses one file, whose offsets begin at `start` in `problems`.
pub(super) fn parse_file<'s>(
    problems: &Problems<'_>,
    source: &'s Source,
    start: usize,
) -> Option<Spanned<DeTable<'s>>> {
    let report = |at: usize, error: SyntaxError| match error {
        SyntaxError::NotUtf8(message) => problems.add_undecoded(start + at, message),
        SyntaxError::Other(message) => problems.add(start + at, "", message),
    };

    match check_size(&source.text, problems.parsed.get()) {
        Ok(size) => problems.parsed.set(size),
        Err((at, message)) => {
            report(at, SyntaxError::Other(message));
            return None;
        }
    }

    let table = if json::is_json(&source.text) {
        match json::parse(&source.text) {
            Ok(table) => table,
            Err((at, message)) => {
                report(
                    at,
                    cause(source, at, "JSON").unwrap_or(SyntaxError::Other(message)),
                );
                return None;
            }
        }
    } else {
        parse_toml(source, report)?
    };

    for at in undecoded_values(source, table.get_ref())
        .into_iter()
        .take(PRINTED_MAX)
    {
        report(at, SyntaxError::NotUtf8(source.undecoded_message(at)));
    }
    Some(table)
}

fn parse_toml(
    source: &Source,
    report: impl Fn(usize, SyntaxError),
) -> Option<Spanned<DeTable<'_>>> {
    let (table, errors) = if source.text.len() <= RECOVERY_BYTES_MAX {
        let (table, errors) = DeTable::parse_recoverable(&source.text);
        (errors.is_empty().then_some(table), errors)
    } else {
        match DeTable::parse(&source.text) {
            Ok(table) => (Some(table), Vec::new()),
            Err(error) => (None, vec![error]),
        }
    };

    let mut causes = BTreeMap::new();
    for (index, error) in errors.iter().enumerate() {
        let offset = error.span().map_or(0, |span| span.start);
        // One message for a line is enough: its other errors follow from this cause.
        let explain = || cause(source, offset, "TOML").map(|cause| report(offset, cause));
        match causes.entry(source.line(offset)).or_insert_with(explain) {
            Some(()) => {}
            // Only errors that will be printed are explained, because each explanation scans the file.
            None if index < PRINTED_MAX && error.message() == "duplicate key" => {
                let (at, message) = duplicates::explain(source, offset);
                report(at, SyntaxError::Other(message));
            }
            None => report(
                offset,
                SyntaxError::Other(format!("invalid TOML: {}", error.message())),
            ),
        }
    }
    table
}

/// Looks for invalid UTF-8, a Markdown fence or a confusable character in the line.
fn cause(source: &Source, offset: usize, format: &str) -> Option<SyntaxError> {
    let (start, line) = source.line_at(offset);
    let first = source.undecoded.partition_point(|at| *at < start);
    if let Some(at) = source
        .undecoded
        .get(first)
        .filter(|at| **at <= start + line.len())
    {
        return Some(SyntaxError::NotUtf8(source.undecoded_message(*at)));
    }

    if line.trim_start().starts_with("```") {
        return Some(SyntaxError::Other(
            "unexpected Markdown code fence; delete this line".to_owned(),
        ));
    }

    let (column, confusable) = confusables::find_in_line(line)?;
    Some(SyntaxError::Other(format!(
        "invalid {format}: column {column} contains {confusable}"
    )))
}

/// Finds invalid UTF-8 in keys and values. It is harmless in comments.
fn undecoded_values(source: &Source, root: &DeTable<'_>) -> Vec<usize> {
    let mut found = Vec::new();
    if source.undecoded.is_empty() {
        return found;
    }

    let mut scan = |text: &str, span: std::ops::Range<usize>| {
        let first = source.undecoded.partition_point(|at| *at < span.start);
        if let Some(&at) = source.undecoded.get(first)
            && span.contains(&at)
            && text.contains(char::REPLACEMENT_CHARACTER)
        {
            found.push(at);
        }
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

/// Decodes an uploaded file. As with [`Source::read`], invalid UTF-8 is tolerated only in comments.
pub fn uploaded_text(bytes: &[u8]) -> Result<String, String> {
    let source = Source::decode(Path::new(""), bytes).map_err(|error| error.to_string())?;
    check_upload_size([source.text.as_str()])?;
    if source.undecoded.is_empty() {
        return Ok(source.text);
    }

    let problems = Problems::new(&source);
    parse(&problems);
    match problems.first_undecoded() {
        Some(error) => Err(format!("line {}: {}", error.line, error.message)),
        None => Ok(source.text),
    }
}
