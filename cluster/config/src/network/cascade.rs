//! Suppresses cascading errors.
//!
//! Validation runs even if some fields failed to parse. Errors that may merely follow from those fields are dropped,
//! and the rest are reported with the parse errors.

use std::collections::BTreeSet;

use super::hosts::IDENTIFIER_KEYS;
use crate::parser::{Problems, without_indices};

/// The keys that together determine a pool's geometry.
const SHAPE: [&str; 6] = [
    "addresses",
    "prefixes",
    "delegated_length",
    "range_size",
    "exclude_length",
    "exclude_subnet",
];

/// For each key, the fields of other items whose errors can cascade to it. A table name without a key means that the
/// file has no such item.
const CAUSES: [((&str, &str), &[&str]); 12] = [
    (("host", "link"), &["link", "link.name"]),
    (("host", "classes"), &["class", "class.name"]),
    (
        ("host", "addresses"),
        &["link", "link.prefixes", "pool.addresses", "host.link"],
    ),
    (
        ("host", "prefixes"),
        &[
            "link",
            "pool.prefixes",
            "pool.delegated_length",
            "host.link",
        ],
    ),
    (("pool", "link"), &["link", "link.name"]),
    (
        ("pool", "addresses"),
        &["link.prefixes", "pool.addresses", "pool.prefixes"],
    ),
    (
        ("pool", "prefixes"),
        &[
            "pool_defaults.delegated_length",
            "link.prefixes",
            "pool.addresses",
            "pool.prefixes",
        ],
    ),
    (
        ("pool", "name"),
        &[
            "relationship",
            "relationship.pools",
            "relationship.name",
            "auto",
            "frontends",
            "link.relationship",
        ],
    ),
    (("pool", "classes"), &["class", "class.name"]),
    (("pool", "commit_wait"), &["timing.send"]),
    (("link", "classes"), &["class", "class.name"]),
    (
        ("relationship", "pools"),
        &["pool", "pool.name", "link.name"],
    ),
];

/// The fields that failed to parse.
pub(super) struct InvalidFields {
    paths: BTreeSet<String>,
    /// The same paths without indices, such as `pool.link`.
    kinds: BTreeSet<String>,
}

impl InvalidFields {
    /// The fields with errors so far.
    pub(super) fn new(problems: &Problems<'_>) -> Self {
        let paths = problems.fields();
        let kinds = paths.iter().map(|path| kind(path)).collect();
        Self { paths, kinds }
    }

    /// Whether a validation error at `path` may follow from, or duplicate, a parse error.
    pub(super) fn explains(&self, path: &str) -> bool {
        if self.paths.is_empty() {
            return false;
        }

        let (item, key) = path.rsplit_once('.').unwrap_or(("", path));
        let same_item = |keys: &[&str]| {
            keys.iter()
                .any(|key| self.paths.contains(&format!("{item}.{key}")))
        };
        let is_time =
            |key: &str| key.contains("lifetime") || key.ends_with(".t1") || key.ends_with(".t2");
        let kind = kind(path);
        let causes = CAUSES
            .iter()
            .find(|((table, key), _)| kind == format!("{table}.{key}"));

        self.paths.contains(path)
            || (SHAPE.contains(&key) && same_item(&SHAPE))
            || (kind.starts_with("host.")
                && IDENTIFIER_KEYS.contains(&key)
                && same_item(&IDENTIFIER_KEYS))
            || (is_time(&kind) && self.kinds.iter().any(|kind| is_time(kind)))
            || causes.is_some_and(|(_, keys)| keys.iter().any(|cause| self.kinds.contains(*cause)))
    }
}

/// The path without indices. Pools inside links count as pools.
fn kind(path: &str) -> String {
    without_indices(path).replace("link.pool", "pool")
}
