//! Reads TOML tables key by key, reporting wrong types and missing or unknown keys with their lines.
//!
//! serde is not used because it stops at the first error. Whenever a reader returns `None` for a required key, it has
//! recorded an error.

use std::collections::BTreeMap;

use leasehold_model::options::catalogue::by_name;
use leasehold_proto::types::nearest;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::outline::{KnownKey, Shape};
use super::problems::Problems;

/// Tables that identify a kind of file, with a description of that kind.
const KINDS: [(&str, &str); 4] = [
    ("store", "a store node file"),
    ("frontend", "a frontend node file"),
    ("admin", "an admin profile"),
    ("link", "a network file"),
];

/// Maximum entries in an array of tables. Each takes several KiB to validate, and a valid network has fewer.
const ENTRIES_MAX: usize = 500_000;

/// A value and its position in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Located<T> {
    pub value: T,
    /// Offset in the file's text.
    pub at: usize,
}

/// One table of the document.
pub struct Table<'d> {
    path: String,
    /// Byte offset of the table.
    pub at: usize,
    entries: BTreeMap<&'d str, (usize, &'d Spanned<DeValue<'d>>)>,
    known: Vec<KnownKey>,
    problems: &'d Problems<'d>,
}

impl<'d> Table<'d> {
    /// The root of a document.
    pub fn root(document: &'d Spanned<DeTable<'d>>, problems: &'d Problems<'d>) -> Self {
        Self::new(String::new(), 0, document.get_ref(), problems)
    }

    fn new(path: String, at: usize, table: &'d DeTable<'d>, problems: &'d Problems<'d>) -> Self {
        let entries = table
            .iter()
            .map(|(key, value)| (key.get_ref().as_ref(), (key.span().start, value)))
            .collect();
        Self {
            path,
            at,
            entries,
            known: Vec::new(),
            problems,
        }
    }

    /// The full name of a key.
    pub fn field(&self, key: &str) -> String {
        if self.path.is_empty() {
            key.to_owned()
        } else {
            format!("{}.{key}", self.path)
        }
    }

    /// Records an error for a key of this table.
    pub fn problem(&self, at: usize, key: &str, message: impl Into<String>) {
        self.problems.add(at, self.field(key), message);
    }

    /// Records a warning for a key of this table.
    pub fn warning(&self, at: usize, key: &str, message: impl Into<String>) {
        self.problems.warn(at, self.field(key), message);
    }

    pub fn has(&self, key: &str) -> bool {
        self.entries.contains_key(key)
    }

    /// The unread keys and their offsets.
    pub fn keys(&self) -> impl Iterator<Item = (&'d str, usize)> {
        self.entries.iter().map(|(key, (at, _))| (*key, *at))
    }

    /// The offset of a key, or of the table if the key is missing.
    pub fn offset(&self, key: &str) -> usize {
        self.entries.get(key).map_or(self.at, |(at, _)| *at)
    }

    fn take(
        &mut self,
        key: &'static str,
        shape: Shape,
    ) -> Option<(usize, &'d Spanned<DeValue<'d>>)> {
        self.declare(key, shape, false);
        self.entries.remove(key)
    }

    /// Declares a key's type. The first declaration wins, so a caller can declare a more specific type before reading
    /// the key.
    pub fn declare(&mut self, key: &'static str, shape: Shape, is_required: bool) {
        if self.known.iter().all(|known| known.key != key) {
            self.known.push(KnownKey {
                key,
                shape,
                is_required,
            });
        }
    }

    fn shape_of(&self, key: &str) -> Option<&Shape> {
        self.known
            .iter()
            .find(|known| known.key == key)
            .map(|known| &known.shape)
    }

    fn wrong_type(&self, at: usize, key: &str, expected: &str, found: &DeValue<'_>) {
        let written = found.as_str().unwrap_or_default();
        // A number or a boolean in quotes.
        let is_quoted = match self.shape_of(key) {
            Some(Shape::Number(..) | Shape::NumberOrNumbers(..)) => written.parse::<u64>().is_ok(),
            Some(Shape::Flag) => written.parse::<bool>().is_ok(),
            _ => false,
        };
        let remedy = if is_quoted {
            format!("; write {written} without quotes")
        } else {
            String::new()
        };

        self.problem(
            at,
            key,
            format!("must be {expected}, not {}{remedy}", type_name(found)),
        );
    }

    /// Reports a key that belongs elsewhere, if it is present.
    pub(crate) fn refuse(&mut self, key: &str, message: String) {
        if let Some((at, _)) = self.entries.remove(key) {
            self.problem(at, key, message);
        }
    }

    /// Reports a missing key. `remedy` explains what to add.
    pub fn missing(&self, key: &str, remedy: &str) {
        let other = KINDS
            .iter()
            .find(|(other, _)| self.path.is_empty() && *other != key && self.has(other));
        let is_kind = KINDS.iter().any(|(kind, _)| *kind == key);

        match other {
            Some((other, description)) if is_kind => {
                self.problem(
                    self.at,
                    key,
                    format!(
                        "missing; this file contains [{other}], so it appears to be {description}"
                    ),
                );
            }
            _ => self.problem(self.at, key, format!("missing; {remedy}")),
        }
    }

    pub(crate) fn string(&mut self, key: &'static str) -> Option<Located<String>> {
        let (at, value) = self.take(key, Shape::Text)?;
        match value.get_ref().as_str() {
            Some(text) => Some(Located {
                value: text.to_owned(),
                at,
            }),
            None => {
                let is_duration = matches!(self.shape_of(key), Some(Shape::Duration(_)));
                let expected = if is_duration {
                    "a duration with a unit, such as \"3600s\""
                } else {
                    "a quoted string"
                };
                self.wrong_type(at, key, expected, value.get_ref());
                None
            }
        }
    }

    /// Reads a string and converts it with `parse`.
    pub fn parsed<T>(
        &mut self,
        key: &'static str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<Located<T>> {
        let text = self.string(key)?;
        if self.problems.is_full() {
            return None;
        }

        match parse(&text.value) {
            Ok(value) => Some(Located { value, at: text.at }),
            Err(message) => {
                self.problem(text.at, key, message);
                None
            }
        }
    }

    /// Like [`Self::parsed`], but reports a missing key.
    pub fn required<T>(
        &mut self,
        key: &'static str,
        remedy: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<Located<T>> {
        self.declare(key, Shape::Text, true);
        if !self.has(key) {
            self.missing(key, remedy);
            return None;
        }
        self.parsed(key, parse)
    }

    pub fn bool(&mut self, key: &'static str) -> Option<Located<bool>> {
        let (at, value) = self.take(key, Shape::Flag)?;
        let found = value.get_ref().as_bool();
        if found.is_none() {
            self.wrong_type(at, key, "`true` or `false`", value.get_ref());
        }
        found.map(|value| Located { value, at })
    }

    /// Reads an integer in `min..=max`.
    pub fn number(&mut self, key: &'static str, min: u64, max: u64) -> Option<Located<u64>> {
        let (at, value) = self.take(key, Shape::Number(min, max))?;
        let Some(integer) = value.get_ref().as_integer() else {
            self.wrong_type(at, key, "an integer", value.get_ref());
            return None;
        };

        match as_u64(value.get_ref()).filter(|n| (min..=max).contains(n)) {
            Some(value) => Some(Located { value, at }),
            None => {
                self.problem(
                    at,
                    key,
                    format!("must be from {min} to {max}, not {}", integer.as_str()),
                );
                None
            }
        }
    }

    /// Reads a fraction as thousandths, in `min..=1000`. `meaning` is used in the error message.
    pub(crate) fn thousandths(
        &mut self,
        key: &'static str,
        meaning: &str,
        min: u32,
    ) -> Option<Located<u32>> {
        let (at, value) = self.take(key, Shape::Thousandths(min))?;
        let value = value.get_ref();

        let text = value
            .as_float()
            .map(|float| float.as_str())
            .or(value.as_integer().map(|n| n.as_str()));
        let thousandths = text
            .and_then(|text| text.parse::<f64>().ok())
            .map(|part| part * 1000.0);

        // Refuse more than three decimal places, but allow for floating-point error.
        let part = thousandths.and_then(|exact| {
            let part: u32 = format!("{exact:.0}").parse().ok()?;
            ((min..=1000).contains(&part) && (exact - f64::from(part)).abs() < 1e-6).then_some(part)
        });

        if part.is_none() {
            let found = text.unwrap_or(type_name(value));
            let message = format!(
                "must be {meaning} (from {} to 1, with at most three decimal places), not {found}",
                f64::from(min) / 1000.0
            );
            self.problem(at, key, message);
        }
        part.map(|value| Located { value, at })
    }

    /// Reads an array of strings and converts each with `parse`. Empty if the key is absent.
    pub fn list<T>(
        &mut self,
        key: &'static str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Vec<Located<T>> {
        let Some((at, value)) = self.take(key, Shape::Texts) else {
            return Vec::new();
        };
        let Some(array) = value.get_ref().as_array() else {
            self.wrong_type(at, key, "an array ([\"…\", \"…\"])", value.get_ref());
            return Vec::new();
        };

        let mut out = Vec::new();
        for item in array.iter() {
            if self.problems.is_full() {
                break;
            }

            let at = item.span().start;
            let Some(text) = item.get_ref().as_str() else {
                self.wrong_type(at, key, "an array of quoted strings", item.get_ref());
                continue;
            };
            match parse(text) {
                Ok(value) => out.push(Located { value, at }),
                Err(message) => self.problem(at, key, message),
            }
        }
        out
    }

    /// Like [`Self::list`], but also accepts a single string.
    pub(crate) fn one_or_list<T>(
        &mut self,
        key: &'static str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Vec<Located<T>> {
        self.declare(key, Shape::TextOrTexts, false);
        match self.entries.get(key) {
            Some((_, value)) if value.get_ref().as_str().is_some() => {
                self.parsed(key, parse).into_iter().collect()
            }
            _ => self.list(key, parse),
        }
    }

    /// Reads an integer or an array of integers in `min..=max`. Empty if the key is absent.
    pub fn numbers(&mut self, key: &'static str, min: u64, max: u64) -> Vec<Located<u64>> {
        let shape = Shape::NumberOrNumbers(min, max);
        self.declare(key, shape, false);
        let is_array =
            |entry: &(usize, &'d Spanned<DeValue<'d>>)| entry.1.get_ref().as_array().is_some();
        if !self.entries.get(key).is_some_and(is_array) {
            return self.number(key, min, max).into_iter().collect();
        }
        let Some((at, value)) = self.take(key, shape) else {
            return Vec::new();
        };

        let mut out = Vec::new();
        for item in value
            .get_ref()
            .as_array()
            .into_iter()
            .flat_map(|array| array.iter())
        {
            match as_u64(item.get_ref()).filter(|number| (min..=max).contains(number)) {
                Some(value) => out.push(Located {
                    value,
                    at: item.span().start,
                }),
                None => self.problem(at, key, format!("must be integers from {min} to {max}")),
            }
        }
        out
    }

    /// Reads an integer in `min..=max`, or `keyword`, which yields `None`.
    pub(crate) fn number_or(
        &mut self,
        key: &'static str,
        keyword: &'static str,
        min: u64,
        max: u64,
    ) -> Option<Located<Option<u64>>> {
        let (at, value) = self.take(key, Shape::NumberOr(keyword, min, max))?;
        let value = value.get_ref();
        if value.as_str() == Some(keyword) {
            return Some(Located { value: None, at });
        }

        if let Some(number) = as_u64(value).filter(|n| (min..=max).contains(n)) {
            return Some(Located {
                value: Some(number),
                at,
            });
        }

        let found = match (value.as_str(), value.as_integer()) {
            (Some(text), _) => format!("\"{text}\""),
            (None, Some(integer)) => integer.as_str().to_owned(),
            (None, None) => type_name(value).to_owned(),
        };
        let message =
            format!("must be an integer from {min} to {max}, or \"{keyword}\", not {found}");
        self.problem(at, key, message);
        None
    }

    pub fn is_empty_list(&self, key: &str) -> bool {
        let array = self
            .entries
            .get(key)
            .and_then(|(_, value)| value.get_ref().as_array());
        array.is_some_and(|array| array.is_empty())
    }

    pub(crate) fn is_string(&self, key: &str) -> bool {
        self.entries
            .get(key)
            .is_some_and(|(_, value)| value.get_ref().as_str().is_some())
    }

    pub(crate) fn is_table(&self, key: &str) -> bool {
        self.entries
            .get(key)
            .is_some_and(|(_, value)| value.get_ref().as_table().is_some())
    }

    /// Takes all keys that are left, in the order of the file. For tables whose keys are not fixed.
    /// The keys end early once the file has too many errors, since each error costs a search for similar names.
    pub fn rest(&mut self) -> impl Iterator<Item = (&'d str, usize, &'d DeValue<'d>)> + use<'d> {
        self.problems.outline(&self.path, &self.known, true);
        let entries = std::mem::take(&mut self.entries);
        let mut rest: Vec<_> = entries
            .into_iter()
            .map(|(key, (at, value))| (key, at, value.get_ref()))
            .collect();
        rest.sort_by_key(|(_, at, _)| *at);
        let problems = self.problems;
        rest.into_iter().take_while(move |_| !problems.is_full())
    }

    /// A table inside this one.
    pub fn table(&mut self, key: &'static str) -> Option<Self> {
        let (at, value) = self.take(key, Shape::Table)?;
        match value.get_ref().as_table() {
            Some(table) => Some(Self::new(self.field(key), at, table, self.problems)),
            None => {
                self.wrong_type(
                    at,
                    key,
                    &format!("a table ([{}])", self.field(key)),
                    value.get_ref(),
                );
                None
            }
        }
    }

    /// An array of tables inside this one; an absent one is empty.
    pub fn tables(&mut self, key: &'static str) -> Vec<Self> {
        let Some((at, value)) = self.take(key, Shape::Tables) else {
            return Vec::new();
        };
        let mut expected = format!(
            "an array of tables ([[{}]])",
            without_indices(&self.field(key))
        );
        if key == "option" {
            expected.push_str(" of option definitions (option values belong in [options])");
        }

        let Some(array) = value.get_ref().as_array() else {
            self.wrong_type(at, key, &expected, value.get_ref());
            return Vec::new();
        };
        if array.len() > ENTRIES_MAX {
            self.problem(
                at,
                key,
                format!("has {} entries; the limit is {ENTRIES_MAX}", array.len()),
            );
            return Vec::new();
        }

        let mut out = Vec::new();
        // Each included file numbers its own entries.
        let mut previous = None;
        let mut number = 0;
        for item in array.iter() {
            let at = item.span().start;
            let (file, _) = self.problems.source.locate(at);
            number = if previous.replace(file) == Some(file) {
                number + 1
            } else {
                1
            };

            match item.get_ref().as_table() {
                Some(table) => {
                    let path = format!("{}[{number}]", self.field(key));
                    out.push(Self::new(path, at, table, self.problems));
                }
                None => self.wrong_type(at, key, &expected, item.get_ref()),
            }
        }
        out
    }

    /// Accepts a key that has no meaning, without suggesting it to users.
    pub fn discard(&mut self, key: &str) {
        self.entries.remove(key);
    }

    /// Reports all unread keys as unknown.
    pub fn finish(self) {
        self.problems.outline(&self.path, &self.known, false);

        let keys = || self.known.iter().map(|known| known.key);
        let known = || {
            keys()
                .map(|key| format!("`{key}`"))
                .collect::<Vec<_>>()
                .join(", ")
        };

        for (key, (at, _)) in &self.entries {
            if self.problems.is_full() {
                break;
            }

            let has_options = keys().any(|key| key == "options");
            let message = match nearest(key, keys()) {
                _ if !self.path.is_empty() && ["include", "frontends"].contains(key) => {
                    "unknown key in this table; it belongs at the top of the file".to_owned()
                }
                None if has_options && by_name(key).is_some() => {
                    format!("this is a DHCPv6 option; set it as `options.{key}`")
                }
                Some(suggestion) => {
                    format!(
                        "unknown key; did you mean `{suggestion}`? (valid keys: {})",
                        known()
                    )
                }
                None => format!("unknown key; valid keys: {}", known()),
            };
            self.problem(*at, key, message);
        }
    }
}

/// Strips the item indices from a path.
pub(crate) fn without_indices(path: &str) -> String {
    path.split(['[', ']']).step_by(2).collect()
}

fn as_u64(value: &DeValue<'_>) -> Option<u64> {
    let integer = value.as_integer()?;
    u64::from_str_radix(integer.as_str(), integer.radix()).ok()
}

/// The type of a value, for error messages.
pub(crate) fn type_name(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "a string",
        DeValue::Integer(_) => "an integer",
        DeValue::Float(_) => "a floating-point number",
        DeValue::Boolean(_) => "a boolean",
        DeValue::Datetime(_) => "a date or time",
        DeValue::Array(_) => "an array",
        DeValue::Table(_) => "a table",
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::error::ERRORS_MAX;
    use crate::parser::{Source, parse};

    #[test]
    fn open_tables_are_not_read_beyond_the_error_limit() {
        let text: String = (0..3 * ERRORS_MAX)
            .map(|number| format!("key{number} = 1\n"))
            .collect();
        let source = Source::new(Path::new("test.toml"), &text);
        let problems = Problems::new(&source);
        let document = parse(&problems).unwrap();
        let mut table = Table::root(&document, &problems);
        assert_eq!(
            table
                .rest()
                .map(|(key, at, _)| table.problem(at, key, "unknown"))
                .count(),
            ERRORS_MAX
        );
    }
}
