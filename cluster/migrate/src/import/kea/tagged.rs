//! Collects options with `client-classes`, each value of which becomes a class.
//!
//! A class can test only earlier classes, and the first one that sets an option wins. These classes therefore come last,
//! in Kea's order of precedence, and the values that they compete with in other classes and in hosts move among them.

use std::collections::{BTreeMap, BTreeSet};

use super::options::{OptionKey, Setting};
use crate::import::report::HasVerdict;

/// Where an option is set, in Kea's order of precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    Host,
    /// A host's value for clients that match none of its tags.
    HostDefault,
    Pool,
    Link,
    /// With its position in the network file.
    Class(usize),
    Global,
}

/// One value of an option. Scopes with equal values share a class.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Value<'k> {
    pub(super) level: Level,
    /// How many values of the option take precedence in its scope.
    rank: usize,
    pub(super) key: OptionKey,
    pub(super) tags: Vec<&'k str>,
    /// The data of each instance, and whether it is forced.
    instances: Vec<(Option<Vec<u8>>, bool)>,
}

/// Where a value is used.
pub(super) struct Uses<'k> {
    pub(super) settings: Vec<Setting<'k>>,
    /// Tests for the scopes that set it.
    pub(super) scopes: Vec<String>,
    /// The class of the hosts that set it.
    pub(super) marker: Option<String>,
}

#[derive(Default)]
pub(super) struct TaggedOptions<'k> {
    /// The options that have a tagged value anywhere.
    pub(super) keys: BTreeSet<OptionKey>,
    pub(super) values: BTreeMap<Value<'k>, Uses<'k>>,
}

impl<'k> TaggedOptions<'k> {
    /// Adds one scope's settings, which are in order of precedence, and calls `add_scope` for each value. Tagged values
    /// beyond the first `values_max` are skipped.
    pub(super) fn add(
        &mut self,
        level: Level,
        mut settings: Vec<Setting<'k>>,
        values_max: usize,
        mut add_scope: impl FnMut(&mut Uses<'k>),
    ) {
        let mut ranks = BTreeMap::new();
        while let Some(first) = settings.first() {
            let key = first.key;
            let tags = first.tags.clone();
            let own = Vec::from_iter(
                settings.extract_if(.., |other| other.key == key && other.tags == tags),
            );
            let value = Value {
                level,
                rank: *ranks.entry(key).and_modify(|rank| *rank += 1).or_insert(0),
                key,
                tags,
                instances: own
                    .iter()
                    .map(|setting| (setting.data.clone(), setting.is_forced))
                    .collect(),
            };

            if !value.tags.is_empty()
                && self.values.len() >= values_max
                && !self.values.contains_key(&value)
            {
                for setting in own {
                    setting.node.mark_skipped(
                        "each value with `client-classes` needs a class, and there are too many",
                    );
                }
                continue;
            }

            add_scope(self.values.entry(value).or_insert(Uses {
                settings: own,
                scopes: Vec::new(),
                marker: None,
            }));
        }
    }
}
