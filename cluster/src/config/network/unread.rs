//! Fields of the network file that could not be read. The rules are checked all the same.
//!
//! The error of a rule is left out if it may only follow from such a field. All others are reported together with the
//! errors of reading.

use std::collections::BTreeSet;

use super::hosts::KNOWN_BY;
use crate::config::error::Problems;

/// The keys that decide the shape of a pool together.
const SHAPE: [&str; 6] =
    ["addresses", "prefixes", "delegated_length", "range_size", "exclude_length", "exclude_subnet"];

/// For a key: which keys of other items an error about it may follow from. A kind without a key means that the file has
/// no such item.
const CAUSES: [((&str, &str), &[&str]); 12] = [
    (("host", "link"), &["link", "link.name"]),
    (("host", "classes"), &["class", "class.name"]),
    (("host", "addresses"), &["link", "link.prefixes", "pool.addresses", "host.link"]),
    (("host", "prefixes"), &["link", "pool.prefixes", "pool.delegated_length", "host.link"]),
    (("pool", "link"), &["link", "link.name"]),
    (("pool", "addresses"), &["link.prefixes", "pool.addresses", "pool.prefixes"]),
    (("pool", "prefixes"), &["link.prefixes", "pool.addresses", "pool.prefixes"]),
    (("pool", "name"), &["relationship", "relationship.pools", "relationship.name", "auto"]),
    (("pool", "classes"), &["class", "class.name"]),
    (("pool", "commit_wait"), &["timing.send"]),
    (("link", "classes"), &["class", "class.name"]),
    (("relationship", "pools"), &["pool", "pool.name"]),
];

/// The fields that could not be read.
pub(super) struct Unread {
    paths: BTreeSet<String>,
    /// The same without the numbers of the items, as `pool.link`.
    kinds: BTreeSet<String>,
}

impl Unread {
    /// The fields with errors so far.
    pub(super) fn of(problems: &Problems<'_>) -> Self {
        let paths = problems.fields();
        let kinds = paths.iter().map(|path| kind(path)).collect();
        Self { paths, kinds }
    }

    /// Whether the error of a rule may follow from a field that could not be read, or repeats its error.
    pub(super) fn explains(&self, path: &str) -> bool {
        if self.paths.is_empty() {
            return false;
        }
        let (item, key) = path.split_once('.').unwrap_or(("", path));
        let same_item = |keys: &[&str]| keys.iter().any(|key| self.paths.contains(&format!("{item}.{key}")));
        let is_time = |key: &str| key.contains("lifetime") || key.ends_with(".t1") || key.ends_with(".t2");
        let kind = kind(path);
        let causes = CAUSES.iter().find(|((table, key), _)| kind == format!("{table}.{key}"));
        self.paths.contains(path)
            || (SHAPE.contains(&key) && same_item(&SHAPE))
            || (kind.starts_with("host.") && KNOWN_BY.contains(&key) && same_item(&KNOWN_BY))
            || (is_time(&kind) && self.kinds.iter().any(|kind| is_time(kind)))
            || causes.is_some_and(|(_, keys)| keys.iter().any(|cause| self.kinds.contains(*cause)))
    }
}

/// A path without the numbers of items.
pub(super) fn kind(path: &str) -> String {
    path.split('[').enumerate().fold(String::new(), |kind, (i, part)| {
        kind + if i == 0 { part } else { part.split_once(']').map_or("", |(_, rest)| rest) }
    })
}
