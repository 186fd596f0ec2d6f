//! A network file while it is put together: tables with their keys and comments, and names that the file accepts.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use leasehold_proto::time::Lifetime;
use leasehold_proto::v1;
use leasehold_proto::words::Prefix;

use super::values;
use crate::config::{host_cell, lifetime_text};
use crate::output::harmless;

/// The longest name that leaves room for a number behind it.
const NAME_LEN_MAX: usize = 54;

/// 100::, where a block begins that nobody routes.
const UNROUTED: u128 = 0x100 << 112;

/// One table of the file.
#[derive(Debug, Default)]
pub(super) struct Table {
    /// As `[[pool]]`.
    head: &'static str,
    pub(super) comments: Vec<String>,
    keys: Vec<(&'static str, toml::Value, Vec<String>)>,
    pub(super) options: toml::Table,
    pub(super) option_comments: Vec<String>,
    /// It is written as a comment.
    pub(super) is_struck: bool,
}

impl Table {
    pub(super) fn new(head: &'static str) -> Self {
        Self { head, ..Self::default() }
    }

    pub(super) fn definition(option: &v1::OptionDefinition, comments: Vec<String>) -> Self {
        let mut table = Self { comments, ..Self::new("[[option]]") };
        table.set("name", option.name.as_str());
        option.enterprise.into_iter().for_each(|number| table.set("enterprise", number));
        table.set("code", option.code);
        table.set("type", option.r#type.as_str());
        table
    }

    /// A pool that leases nothing, since only links with a pool are served. `place`: that of the link among all.
    pub(super) fn idle_pool(name: &str, link: &str, on_link: Prefix, place: usize) -> Self {
        let mut table = Self::new("[[pool]]");
        table.comments = vec![
            "Placeholder pool that assigns no leases. A link is served only if it has a pool.".to_owned(),
        ];
        table.set("name", name);
        table.set("link", link);
        if values::is_link_local(on_link) {
            table.set("prefixes", format!("{}/64", Ipv6Addr::from(UNROUTED | (place as u128) << 64)));
            table.set("delegated_length", 64);
        } else {
            table.set(
                "addresses",
                format!("{}/128", Ipv6Addr::from(on_link.last_bits().min(on_link.bits() | 1))),
            );
        }
        table.set("renew_only", true);
        table
    }

    pub(super) fn is_host(&self) -> bool {
        self.head == "[[host]]"
    }

    /// A key of a host, as a cell of CSV.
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
        self.set_with(key, value, Vec::new());
    }

    /// An empty list says nothing, and is left out.
    pub(super) fn set_with(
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
        let strike = if self.is_struck { "# " } else { "" };
        let line = |text: &mut String, line: &str| {
            text.extend(line.lines().map(|line| format!("{strike}{line}\n")));
        };
        if !self.keys.is_empty() {
            line(&mut text, self.head);
        }
        for (key, value, comments) in &self.keys {
            text += &comment(comments);
            line(&mut text, &format!("{key} = {value}"));
        }
        text += &comment(&self.option_comments);
        if !self.options.is_empty() {
            let owner = self.head.trim_matches(['[', ']']);
            line(
                &mut text,
                &if owner == "options" { self.head.to_owned() } else { format!("[{owner}.options]") },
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

/// Widens the bounds of all pools to these lifetimes, since classes may have no others here.
pub(super) fn write_bounds(preferred: &[u32], valid: &[u32], table: &mut Table) {
    let ends = |all: &[u32]| (all.iter().copied().min().unwrap_or(0), all.iter().copied().max().unwrap_or(0));
    let (preferred, valid) = (ends(preferred), ends(valid));
    let why = vec!["These bounds are wide enough for the lifetimes that classes set.".to_owned()];
    table.set_with("preferred_min", lifetime(preferred.0.min(valid.0)), why);
    table.set("preferred_max", lifetime(preferred.1.min(valid.1)));
    table.set("valid_min", lifetime(valid.0));
    table.set("valid_max", lifetime(valid.1));
}

/// Whatever the texts have in them stays inside comments.
pub(super) fn comment(texts: &[String]) -> String {
    let lines = texts.iter().flat_map(|text| text.split('\n')).map(|line| line.replace('\t', "    "));
    lines.map(|line| format!("# {}", harmless(line.trim_end())).trim_end().to_owned() + "\n").collect()
}

/// The names that were given to items of one kind, and how often each was wanted.
#[derive(Debug, Default)]
pub(super) struct Names(BTreeMap<String, usize>);

impl Names {
    /// A name that no other item has, as near to the wanted one as the rules for names allow.
    pub(super) fn give(&mut self, wanted: &str) -> String {
        let fit = |c: char| if c.is_ascii_alphanumeric() || c == '.' { c.to_ascii_lowercase() } else { '-' };
        let fitted: String =
            wanted.chars().map(fit).skip_while(|c| !c.is_ascii_alphanumeric()).take(NAME_LEN_MAX).collect();
        let stem =
            Some(fitted.trim_end_matches(['-', '.'])).filter(|stem| !stem.is_empty()).unwrap_or("unnamed");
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
