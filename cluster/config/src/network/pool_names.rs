//! The names of pools that the file does not name.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;

use leasehold_proto::types::FrontendId;
use leasehold_proto::{convert, v1};

/// `LINK-addresses` or `LINK-prefixes`.
pub(super) fn plain(pool: &v1::Pool) -> String {
    let kind = if pool.kind() == v1::IaKind::Pd {
        "prefixes"
    } else {
        "addresses"
    };
    format!("{}-{kind}", pool.link)
}

/// A name made of the link and the address `first`. `pool` replaces the link if the name would be invalid.
pub(super) fn by_address(pool: &v1::Pool, first: u128) -> String {
    let address = Ipv6Addr::from_bits(first)
        .to_string()
        .trim_end_matches(':')
        .replace(':', "-");
    let name = format!("{}-{address}", pool.link);
    if FrontendId::new(&name).is_ok() {
        name
    } else {
        format!("pool-{address}")
    }
}

/// Whether the pool's name has the form of [`plain`] or [`by_address`].
fn is_generated(pool: &v1::Pool) -> bool {
    // The pool may have been resized since it was named after its address.
    let suffix = pool
        .name
        .strip_prefix(&pool.link)
        .or_else(|| pool.name.strip_prefix("pool"));
    let groups = suffix
        .and_then(|suffix| suffix.strip_prefix('-'))
        .unwrap_or_default()
        .replace('-', ":");
    let is_address =
        groups.parse::<Ipv6Addr>().is_ok() || format!("{groups}::").parse::<Ipv6Addr>().is_ok();
    pool.name == plain(pool) || groups.contains(':') && is_address
}

/// Gives each of the `unnamed` pools the generated name that its addresses have in the `active` network, so that adding
/// or removing one pool does not rename another.
pub(super) fn keep(file: &mut v1::Network, unnamed: &BTreeSet<String>, active: &v1::Network) {
    let before: Vec<String> = file.pools.iter().map(|pool| pool.name.clone()).collect();
    rename(&mut file.pools, unnamed, &active.pools);

    let names: BTreeMap<_, _> = before
        .iter()
        .zip(file.pools.iter().map(|pool| &pool.name))
        .collect();
    for name in file
        .relationships
        .iter_mut()
        .flat_map(|relationship| &mut relationship.pools)
    {
        if let Some(new) = names.get(name) {
            name.clone_from(new);
        }
    }
}

fn rename(pools: &mut [v1::Pool], unnamed: &BTreeSet<String>, active: &[v1::Pool]) {
    // The last address and name of each active pool with a generated name, by link, kind and first
    // address.
    let mut old = BTreeMap::new();
    for pool in active.iter().filter(|pool| is_generated(pool)) {
        if let Ok((first, last)) = convert::pool_bounds(pool) {
            old.insert((pool.link.as_str(), pool.kind, first), (last, &pool.name));
        }
    }

    let mut taken: BTreeSet<String> = pools
        .iter()
        .map(|pool| &pool.name)
        .filter(|name| !unnamed.contains(*name))
        .cloned()
        .collect();

    // Each pool takes the name of the lowest active pool that it overlaps, if that name is still
    // free.
    let mut new_pools = Vec::new();
    for pool in pools.iter_mut().filter(|pool| unnamed.contains(&pool.name)) {
        let Ok((first, last)) = convert::pool_bounds(pool) else {
            continue;
        };
        let link = pool.link.clone();
        let below = old
            .range((link.as_str(), pool.kind, 0)..=(link.as_str(), pool.kind, last))
            .rev();
        let overlapping = below
            .map(|(_, pool)| pool)
            .take_while(|(old_last, _)| *old_last >= first);

        match overlapping
            .filter(|(_, name)| !taken.contains(*name))
            .last()
        {
            Some((_, name)) => {
                pool.name.clone_from(name);
                taken.insert(pool.name.clone());
            }
            None => new_pools.push((pool, first)),
        }
    }

    // The rest keep their names if those are free, and are otherwise named after their address.
    for (pool, first) in new_pools {
        let stem = by_address(pool, first);
        let mut others =
            std::iter::once(stem.clone()).chain((2..).map(|number| format!("{stem}-{number}")));
        while !taken.insert(pool.name.clone()) {
            pool.name = others.next().unwrap_or_default();
        }
    }
}
