//! `--only`: merges one relationship's changes from a file into the active configuration.
//!
//! All frontends share one configuration, so the result is an ordinary version. Settings shared between relationships
//! are unchanged.

use std::collections::BTreeMap;

use leasehold_model::options::{OptionValue, Options, stored_options};
use leasehold_proto::types::did_you_mean;
use leasehold_proto::v1;

/// Returns `old` with these parts of `new`: the relationship, its pools, the links on which only it has pools, and
/// added option definitions. Changed global options are written into those links. Neither network has store ids.
pub(super) fn merge(
    name: &str,
    old: &v1::Network,
    new: &v1::Network,
) -> Result<v1::Network, String> {
    if old
        .relationships
        .iter()
        .chain(&new.relationships)
        .all(|r| r.name != name)
    {
        let suggestion = did_you_mean(name, new.relationships.iter().map(|r| r.name.as_str()));
        return Err(format!("there is no [[relationship]] `{name}`{suggestion}"));
    }

    let before = pools_of_others(old, name);
    let after = pools_of_others(new, name);
    if let Some(pool) = before
        .keys()
        .chain(after.keys())
        .find(|pool| before.get(*pool) != after.get(*pool))
    {
        return Err(format!(
            "pool `{pool}` of another relationship would be added, removed, moved or renumbered; apply \
             that change without --only"
        ));
    }

    let is_own = |pool: &String| !before.contains_key(pool);
    let is_own_link = |link: &String| {
        let mut pools = old
            .pools
            .iter()
            .chain(&new.pools)
            .filter(|pool| pool.link == *link)
            .peekable();
        pools.peek().is_some() && pools.all(|pool| is_own(&pool.name))
    };

    let mut merged = old.clone();
    replace_selected(
        &mut merged.relationships,
        &new.relationships,
        |r| &r.name,
        |other| other == name,
    );
    replace_selected(&mut merged.pools, &new.pools, |pool| &pool.name, is_own);
    replace_selected(
        &mut merged.links,
        &new.links,
        |link| &link.name,
        is_own_link,
    );
    replace_selected(
        &mut merged.definitions,
        &new.definitions,
        |d| &d.name,
        |name| old.definitions.iter().all(|d| d.name != *name),
    );

    let old_options = stored_options(old.options.as_ref());
    let new_options = stored_options(new.options.as_ref());
    if old_options.computed != new_options.computed {
        return Err(
            "a computed option in [options] would change; apply that change without --only"
                .to_owned(),
        );
    }

    // Global options also reach other relationships, so the changes go into this one's links instead.
    let changed = changed_options(&old_options, &new_options);
    for link in merged
        .links
        .iter_mut()
        .filter(|link| is_own_link(&link.name))
    {
        let mut options = stored_options(link.options.as_ref())
            .inherit(&changed, old.merge_vendor_options != Some(false));
        options.values.sort_by_key(OptionValue::key);
        link.options = options.to_wire();
    }
    Ok(merged)
}

/// Maps the name of each pool of another relationship to its owner, link and address range.
fn pools_of_others<'n>(
    network: &'n v1::Network,
    name: &str,
) -> BTreeMap<&'n String, impl PartialEq + use<'n>> {
    let owners: BTreeMap<_, _> = network
        .relationships
        .iter()
        .flat_map(|r| r.pools.iter().map(|pool| (pool, r.name.as_str())))
        .collect();

    let mut others = BTreeMap::new();
    for pool in &network.pools {
        let owner = owners.get(&pool.name).copied();
        if owner != Some(name) {
            let placement = (owner, &pool.link, &pool.first, &pool.last, pool.length_bits);
            others.insert(&pool.name, placement);
        }
    }
    others
}

/// Replaces the selected entries of `items` with the selected entries of `new`, keeping their positions.
fn replace_selected<T: Clone>(
    items: &mut Vec<T>,
    new: &[T],
    name: fn(&T) -> &String,
    is_selected: impl Fn(&String) -> bool,
) {
    let mut selected = new.iter().filter(|item| is_selected(name(item))).cloned();
    *items = items
        .drain(..)
        .filter_map(|item| {
            if is_selected(name(&item)) {
                selected.next()
            } else {
                Some(item)
            }
        })
        .collect();
    items.extend(selected);
}

/// The options that are added or changed in `new`, with all their instances.
fn changed_options(old: &Options, new: &Options) -> Options {
    let is_changed = |value: &&OptionValue| {
        let is_same = |other: &&OptionValue| other.key() == value.key();
        old.values
            .iter()
            .filter(is_same)
            .ne(new.values.iter().filter(is_same))
    };
    Options {
        values: new.values.iter().filter(is_changed).cloned().collect(),
        ..Options::NONE
    }
}
