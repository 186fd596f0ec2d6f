//! Combines a file and the files that it includes into one document.
//!
//! Offsets run through all the files as if they were concatenated, so readers need not track files.

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::problems::Problems;
use super::syntax::parse_file;

/// Like [`super::parse`], with the files that [`super::read_includes`] has added.
pub fn parse_merged<'s>(problems: &Problems<'s>) -> Option<Spanned<DeTable<'s>>> {
    let source = problems.source;
    let mut merged = DeTable::new();
    let mut is_complete = true;
    for file in std::iter::once(source).chain(source.included()) {
        let Some(mut table) = parse_file(problems, file, file.start).map(Spanned::into_inner)
        else {
            is_complete = false;
            continue;
        };
        table.remove("include");
        merge(&mut merged, shift_table(table, file.start), "", problems);
    }

    is_complete.then(|| Spanned::new(0..0, merged))
}

/// Appends top-level arrays of tables and merges tables. No file overrides another.
fn merge<'s>(into: &mut DeTable<'s>, from: DeTable<'s>, path: &str, problems: &Problems<'_>) {
    for (key, value) in from {
        let Some(old) = into.get_mut(&key) else {
            into.insert(key, value);
            continue;
        };

        let field = format!("{path}{}", key.get_ref());
        let (file, line) = problems.source.locate(old.span().start);
        let remedy = match (old.get_mut(), value.into_inner()) {
            (DeValue::Table(old), DeValue::Table(new)) => {
                merge(old, new, &format!("{field}."), problems);
                continue;
            }
            (DeValue::Array(old), DeValue::Array(new))
                if path.is_empty() && new.iter().all(|item| item.get_ref().is_table()) =>
            {
                for item in new {
                    old.push(item);
                }
                continue;
            }
            (DeValue::Array(_), DeValue::Table(_)) | (DeValue::Table(_), DeValue::Array(_)) => {
                "use the same brackets in both files"
            }
            _ => "remove one of the definitions",
        };

        problems.add(
            key.span().start,
            field,
            format!("is already defined at {}:{line}; {remedy}", file.display()),
        );
    }
}

fn shift_table(table: DeTable<'_>, by: usize) -> DeTable<'_> {
    if by == 0 {
        return table;
    }
    table
        .into_iter()
        .map(|(key, value)| (shift(key, by, |key| key), shift_value(value, by)))
        .collect()
}

fn shift_value(value: Spanned<DeValue<'_>>, by: usize) -> Spanned<DeValue<'_>> {
    shift(value, by, |value| match value {
        DeValue::Table(table) => DeValue::Table(shift_table(table, by)),
        DeValue::Array(items) => DeValue::Array(
            items
                .into_iter()
                .map(|item| shift_value(item, by))
                .collect(),
        ),
        other => other,
    })
}

fn shift<T>(item: Spanned<T>, by: usize, inside: impl FnOnce(T) -> T) -> Spanned<T> {
    let span = item.span();
    Spanned::new(span.start + by..span.end + by, inside(item.into_inner()))
}
