//! A configuration as its difference from an earlier one, so that an edit of one link is small in the log and on the
//! way to the frontends.

use hashbrown::HashMap;
use leasehold_proto::v1;

/// A difference refers to items that its base does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a change to the network does not fit version {0}, on which it is based")]
pub struct WrongBase(pub u64);

/// Describes `new` by its difference from `base`.
#[must_use]
pub fn between(base: &v1::Network, new: &v1::Network) -> v1::NetworkDifference {
    let mut changed = without_lists(new);
    let links = subtract(
        &base.links,
        &new.links,
        |link| &link.name,
        &mut changed.links,
    );
    let pools = subtract(
        &base.pools,
        &new.pools,
        |pool| &pool.name,
        &mut changed.pools,
    );
    let hosts = subtract(
        &base.hosts,
        &new.hosts,
        |host| &host.name,
        &mut changed.hosts,
    );

    let mut relationship_pools = Vec::new();
    for (at, relationship) in changed.relationships.iter_mut().enumerate() {
        let names = &new.relationships[at].pools;
        let kept = subtract(
            pools_of(base, at),
            names,
            |name| name,
            &mut relationship.pools,
        );
        relationship_pools.push(kept);
    }

    v1::NetworkDifference {
        base_version: base.version,
        changed: Some(changed),
        links: Some(links),
        pools: Some(pools),
        hosts: Some(hosts),
        relationship_pools,
    }
}

/// The configuration that a difference from `base` describes.
///
/// # Errors
/// The difference was made for another configuration. This is not always detected, so the caller must check its version.
pub fn apply(
    base: &v1::Network,
    difference: &v1::NetworkDifference,
) -> Result<v1::Network, WrongBase> {
    let mut new = difference.changed.clone().unwrap_or_default();
    let mut fits = restore(&base.links, difference.links.as_ref(), &mut new.links)
        && restore(&base.pools, difference.pools.as_ref(), &mut new.pools)
        && restore(&base.hosts, difference.hosts.as_ref(), &mut new.hosts);

    for (at, relationship) in new.relationships.iter_mut().enumerate() {
        let kept = difference.relationship_pools.get(at);
        fits &= restore(pools_of(base, at), kept, &mut relationship.pools);
    }

    fits.then_some(new)
        .ok_or(WrongBase(difference.base_version))
}

/// A copy without the lists that grow with a site: links, pools, hosts, and the relationships' pool names.
#[must_use]
pub fn without_lists(network: &v1::Network) -> v1::Network {
    let relationships = network
        .relationships
        .iter()
        .map(|relationship| v1::Relationship {
            name: relationship.name.clone(),
            server_duid: relationship.server_duid.clone(),
            former_server_duids: relationship.former_server_duids.clone(),
            primary: relationship.primary.clone(),
            secondary: relationship.secondary.clone(),
            pools: Vec::new(),
            ..*relationship
        });

    v1::Network {
        links: Vec::new(),
        pools: Vec::new(),
        hosts: Vec::new(),
        relationships: relationships.collect(),
        options: network.options.clone(),
        auto: network.auto.clone(),
        classes: network.classes.clone(),
        definitions: network.definitions.clone(),
        relays: network.relays.clone(),
        relay_supplied: network.relay_supplied.clone(),
        names: network.names.clone(),
        zones: network.zones.clone(),
        ..*network
    }
}

fn pools_of(network: &v1::Network, relationship: usize) -> &[String] {
    let found = network.relationships.get(relationship);
    found.map_or(&[], |relationship| &relationship.pools)
}

/// Returns the items of `new` that `base` has, and adds the others to `changed`.
fn subtract<T: Clone + PartialEq>(
    base: &[T],
    new: &[T],
    name_of: fn(&T) -> &String,
    changed: &mut Vec<T>,
) -> v1::KeptItems {
    let mut by_name: Option<HashMap<&String, usize>> = None;
    let mut runs: Vec<v1::KeptRun> = Vec::new();

    // Most items follow the same item as before, so the index is seldom needed.
    let mut expected = 0;
    for (position, item) in (0..).zip(new) {
        let at = if base.get(expected).map(name_of) == Some(name_of(item)) {
            Some(expected)
        } else {
            let index = by_name.get_or_insert_with(|| base.iter().map(name_of).zip(0..).collect());
            index.get(name_of(item)).copied()
        };
        expected = at.map_or(expected, |at| at + 1);

        let Some(base_position) = at.filter(|at| base[*at] == *item).map(|at| at as u64) else {
            changed.push(item.clone());
            continue;
        };
        match runs.last_mut() {
            Some(run)
                if (run.position + run.count, run.base_position + run.count)
                    == (position, base_position) =>
            {
                run.count += 1;
            }
            _ => runs.push(v1::KeptRun {
                position,
                base_position,
                count: 1,
            }),
        }
    }
    v1::KeptItems { runs }
}

/// Puts the kept items back between the changed ones in `list`. Returns false if a position is out of bounds.
fn restore<T: Clone>(base: &[T], kept: Option<&v1::KeptItems>, list: &mut Vec<T>) -> bool {
    let mut changed = std::mem::take(list).into_iter();
    list.reserve_exact(base.len() + changed.len());

    for run in kept.iter().flat_map(|kept| &kept.runs) {
        let [position, from, count] = [run.position, run.base_position, run.count]
            .map(|number| usize::try_from(number).unwrap_or(usize::MAX));
        list.extend(changed.by_ref().take(position.saturating_sub(list.len())));

        match base.get(from..from.saturating_add(count)) {
            Some(items) if list.len() == position => list.extend_from_slice(items),
            _ => return false,
        }
    }

    list.extend(changed);
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use prost::Message;

    /// A network with one link, pool and host for each pair of a name and a setting.
    fn network(items: &[(u16, bool)], relationships: usize) -> v1::Network {
        let mut network = v1::Network {
            relationships: vec![v1::Relationship::default(); relationships],
            answer_octets: items.len().try_into().unwrap(),
            ..Default::default()
        };
        for &(number, is_set) in items {
            let name = number.to_string();
            network.links.push(v1::Link {
                name: name.clone(),
                rapid_commit: is_set,
                ..Default::default()
            });
            network.pools.push(v1::Pool {
                name: name.clone(),
                renew_only: is_set,
                ..Default::default()
            });
            network.hosts.push(v1::Host {
                name: name.clone(),
                ..Default::default()
            });
            network.relationships[usize::from(number) % relationships]
                .pools
                .push(name);
        }
        network
    }

    fn any_network() -> impl Strategy<Value = v1::Network> {
        let items = prop::collection::vec((0..8u16, any::<bool>()), 0..10);
        (items, 1..4usize).prop_map(|(items, relationships)| network(&items, relationships))
    }

    proptest! {
        #[test]
        fn a_difference_restores_the_new_network(base in any_network(), new in any_network()) {
            prop_assert_eq!(apply(&base, &between(&base, &new)), Ok(new));
        }
    }

    #[test]
    fn an_edit_of_a_large_network_is_small() {
        let mut items = Vec::from_iter((0..8000).map(|number| (number, false)));
        let base = network(&items, 2);
        items[10].1 = true;
        items.remove(500);
        items.insert(4000, (9000, false));
        items.swap(20, 7000);

        let difference = between(&base, &network(&items, 2));
        assert!(difference.encoded_len() < 500, "{difference:?}");
    }

    #[test]
    fn a_base_without_the_kept_items_is_refused() {
        let base = network(&[(1, false), (2, false)], 1);
        let other = network(&[(1, false)], 1);
        assert_eq!(apply(&other, &between(&base, &base)), Err(WrongBase(0)));
    }
}
