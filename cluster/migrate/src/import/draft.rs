//! Building blocks for a generated network file: commented TOML tables and valid, unique names.

use std::cell::RefCell;
use std::collections::BTreeMap;

use leasehold_common::output::sanitize;
use leasehold_config::{host_cell, lifetime_text};
use leasehold_proto::time::Lifetime;
use leasehold_proto::v1;

use super::report::{HasVerdict, Verdict};

/// Maximum name length, leaving room for a numeric suffix.
const NAME_LEN_MAX: usize = 54;

/// A TOML table in the network file.
#[derive(Debug, Default)]
pub(super) struct Table {
    /// For example, `[[pool]]`.
    pub(super) header: &'static str,
    /// An index into [`Origins`].
    origin: Option<usize>,
    pub(super) comments: Vec<String>,
    keys: Vec<(&'static str, toml::Value, Vec<String>)>,
    pub(super) options: toml::Table,
    pub(super) option_comments: Vec<String>,
    pub(super) is_commented_out: bool,
}

/// The parameters that tables were converted from, so that an invalid table is reported at its source.
#[derive(Default)]
pub(super) struct Origins<'s>(Vec<&'s RefCell<Option<Verdict>>>);

impl<'s> Origins<'s> {
    /// Starts the table for `parameter`.
    pub(super) fn table(&mut self, header: &'static str, parameter: &'s impl HasVerdict) -> Table {
        self.0.push(parameter.verdict_cell());
        Table {
            origin: Some(self.0.len() - 1),
            ..Table::new(header)
        }
    }

    pub(super) fn of(&self, table: &Table) -> Option<&'s RefCell<Option<Verdict>>> {
        self.0.get(table.origin?).copied()
    }
}

impl Table {
    pub(super) fn new(header: &'static str) -> Self {
        Self {
            header,
            ..Self::default()
        }
    }

    pub(super) fn definition(option: &v1::OptionDefinition, comments: Vec<String>) -> Self {
        let mut table = Self {
            comments,
            ..Self::new("[[option]]")
        };
        table.set("name", option.name.as_str());
        if let Some(number) = option.enterprise {
            table.set("enterprise", number);
        }
        table.set("code", option.code);
        table.set("type", option.r#type.as_str());
        table
    }

    pub(super) fn is_host(&self) -> bool {
        self.header == "[[host]]"
    }

    /// The header without brackets.
    pub(super) fn kind(&self) -> &'static str {
        self.header.trim_matches(['[', ']'])
    }

    pub(super) fn name(&self) -> &str {
        self.keys
            .iter()
            .find(|(key, ..)| *key == "name")
            .and_then(|(_, name, _)| name.as_str())
            .unwrap_or("")
    }

    /// Appends the items that the array under `key` lacks.
    pub(super) fn extend(
        &mut self,
        key: &'static str,
        items: impl IntoIterator<Item = toml::Value>,
    ) {
        let mut all = match self.remove(key) {
            Some(toml::Value::Array(all)) => all,
            only => Vec::from_iter(only),
        };
        for item in items {
            if !all.contains(&item) {
                all.push(item);
            }
        }
        self.set(key, all);
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.keys.iter().any(|(known, ..)| *known == key)
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<toml::Value> {
        let (_, value, comments) = self
            .keys
            .remove(self.keys.iter().position(|(known, ..)| *known == key)?);
        self.comments.extend(comments);
        Some(value)
    }

    /// Formats one of a host's keys as a CSV cell.
    pub(super) fn cell(&self, key: &str) -> String {
        match self.keys.iter().find(|(known, ..)| *known == key) {
            Some((_, value, _)) => host_cell(key, value),
            None if key == "options" && !self.options.is_empty() => {
                host_cell(key, &self.options.clone().into())
            }
            None => String::new(),
        }
    }

    pub(super) fn set(&mut self, key: &'static str, value: impl Into<toml::Value>) {
        self.set_with_comments(key, value, Vec::new());
    }

    /// Sets a key with comments. Empty arrays are omitted.
    pub(super) fn set_with_comments(
        &mut self,
        key: &'static str,
        value: impl Into<toml::Value>,
        comments: Vec<String>,
    ) {
        match value.into() {
            toml::Value::Array(items) if items.is_empty() => self.comments.extend(comments),
            value => self.keys.push((key, value, comments)),
        }
    }

    pub(super) fn text(&self) -> String {
        let mut text = comment(&self.comments);
        let marker = if self.is_commented_out { "# " } else { "" };
        let line = |text: &mut String, line: &str| {
            text.extend(line.lines().map(|line| format!("{marker}{line}\n")));
        };

        if !self.keys.is_empty() {
            line(&mut text, self.header);
        }
        for (key, value, comments) in &self.keys {
            text += &comment(comments);
            line(&mut text, &format!("{key} = {value}"));
        }

        text += &comment(&self.option_comments);
        if !self.options.is_empty() {
            let owner = self.kind();
            line(
                &mut text,
                &if owner == "options" {
                    self.header.to_owned()
                } else {
                    format!("[{owner}.options]")
                },
            );
        }
        for (key, value) in &self.options {
            line(&mut text, &format!("{key} = {value}"));
        }
        if text.is_empty() { text } else { text + "\n" }
    }
}

pub(crate) fn lifetime(secs: u32) -> String {
    lifetime_text(Lifetime::from_wire(secs))
}

/// Widens the global lifetime bounds to cover these values, because class lifetimes must lie within the bounds.
pub(super) fn write_bounds(preferred: &[u32], valid: &[u32], table: &mut Table) {
    let min = |all: &[u32]| all.iter().copied().min().unwrap_or(0);
    let max = |all: &[u32]| all.iter().copied().max().unwrap_or(0);

    // A preferred lifetime cannot exceed the valid one.
    let preferred_min = min(preferred).min(min(valid));
    let preferred_max = max(preferred).min(max(valid));

    let comments =
        vec!["These bounds are wide enough for the lifetimes that classes set.".to_owned()];
    table.set_with_comments("preferred_min", lifetime(preferred_min), comments);
    table.set("preferred_max", lifetime(preferred_max));
    table.set("valid_min", lifetime(min(valid)));
    table.set("valid_max", lifetime(max(valid)));
}

/// Formats `texts` as TOML comments, sanitised so that no input can escape the comment.
pub(super) fn comment(texts: &[String]) -> String {
    let lines = texts
        .iter()
        .flat_map(|text| text.split('\n'))
        .map(|line| line.replace('\t', "    "));
    lines
        .map(|line| {
            format!("# {}", sanitize(without_secret(&line).trim_end()))
                .trim_end()
                .to_owned()
                + "\n"
        })
        .collect()
}

/// Cuts off a secret or password, because network files and reports are not confidential.
pub(super) fn without_secret(line: &str) -> &str {
    let lower = line.to_ascii_lowercase();
    let ends = ["secret", "password"]
        .into_iter()
        .flat_map(|word| lower.match_indices(word))
        .map(|(at, word)| at + word.len());

    // Cut after the first whole keyword, but only if a value seems to follow it.
    let end = ends
        .filter(|end| !line[*end..].starts_with(char::is_alphabetic))
        .min();
    end.filter(|end| line[*end..].contains(['"', ':', ';', '=']))
        .map_or(line, |end| &line[..end])
}

/// Allocates unique names for one kind of item. Maps each name to the number of times it was requested.
#[derive(Debug, Default)]
pub(crate) struct NameAllocator(BTreeMap<String, usize>);

impl NameAllocator {
    /// Returns a valid, unique name that is as close as possible to `preferred`.
    pub(crate) fn allocate(&mut self, preferred: &str) -> String {
        let sanitise = |c: char| {
            if c.is_ascii_alphanumeric() || c == '.' {
                c.to_ascii_lowercase()
            } else {
                '-'
            }
        };
        let sanitised: String = preferred
            .chars()
            .map(sanitise)
            .skip_while(|c| !c.is_ascii_alphanumeric())
            .take(NAME_LEN_MAX)
            .collect();

        let stem = Some(sanitised.trim_end_matches(['-', '.']))
            .filter(|stem| !stem.is_empty())
            .unwrap_or("unnamed");
        let mut name = stem.to_owned();
        while self.0.contains_key(&name) {
            let count = self.0.entry(stem.to_owned()).or_default();
            *count += 1;
            name = format!("{stem}-{count}");
        }
        self.0.insert(name.clone(), 1);
        name
    }
}
