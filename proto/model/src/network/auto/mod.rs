//! Expands `[auto]` into concrete relationships by sharding pools and choosing partners.
//!
//! The result depends only on the configured network, the current partners and the available frontends, so it is the
//! same on every node.
//!
//! Each unassigned pool is split into `shards` shards (see `parts`), and shard i belongs to the logical server
//! `auto-i`. Adding or removing a frontend therefore moves no pools or leases, and changes only as many partners as
//! balance requires. Each step replaces at most one partner per server, so that the other keeps answering.

mod parts;

pub use parts::{is_server_name, server_name};

use leasehold_proto::v1;
use std::collections::BTreeSet;

/// Allowed number of shards per pool.
pub const SHARDS: std::ops::RangeInclusive<u32> = 2..=16;
/// Cost of assigning a frontend one server above its share. Exceeds the cost of any partner change, so balance takes
/// priority.
const UNEVEN_COST: i64 = 1_000;
/// Cost of each further server above that.
const LOPSIDED_COST: i64 = 1_000_000;

/// The pool's name in the network file, without any shard suffix.
#[must_use]
pub fn configured_name(pool: &str) -> &str {
    pool.split('#').next().unwrap_or(pool)
}

/// Which frontends can be partners.
pub struct Candidates<'a> {
    /// Frontends that may serve: listed, and not being drained.
    pub usable: &'a BTreeSet<String>,
    /// `up(server, frontend)`: whether the frontend is up and has loaded all of that server's leases.
    pub up: &'a dyn Fn(&str, &str) -> bool,
}

/// How pools are divided among the logical servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Division {
    /// Roughly equal shares, preserving existing assignments.
    Even,
    /// The scheme of log format 2: shard sizes round up to a power of two, so the last servers may get nothing.
    PowersOfTwo,
}

/// The partners of one logical server.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Partners {
    primary: String,
    secondary: Option<String>,
}

impl Partners {
    fn has(&self, frontend: &str) -> bool {
        self.all().any(|f| f == frontend)
    }

    fn all(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.primary).chain(&self.secondary)
    }

    fn same_frontends(&self, other: &Self) -> bool {
        self.all().all(|f| other.has(f)) && other.all().all(|f| self.has(f))
    }
}

/// Twice the number of frontends, rounded up to a power of two within [`SHARDS`]. With two shards per primary, a new
/// frontend can take load from each of the others.
#[must_use]
pub fn default_shards(frontends: usize) -> u32 {
    let wanted = u32::try_from(frontends.saturating_mul(2))
        .unwrap_or(u32::MAX)
        .min(*SHARDS.end());
    wanted
        .next_power_of_two()
        .clamp(*SHARDS.start(), *SHARDS.end())
}

/// Inherits the shard count from the active configuration if it is unset. The count determines how pools are split,
/// so it must not change implicitly.
pub(super) fn keep_shards(wire: &mut v1::Network, active: Option<&v1::Network>) {
    if let (Some(auto), Some(old)) = (wire.auto.as_mut(), active.and_then(|n| n.auto.as_ref()))
        && auto.shards == 0
    {
        auto.shards = old.shards;
    }
}

/// Expands `[auto]`, if present. `before` is the active expanded network, whose partners change by at most one step.
#[must_use]
pub fn expand(
    configured: &v1::Network,
    before: Option<&v1::Network>,
    candidates: &Candidates<'_>,
    division: Division,
) -> v1::Network {
    let mut out = configured.clone();
    let Some(auto) = out.auto.take() else {
        return out;
    };

    let listed: BTreeSet<&String> = configured
        .relationships
        .iter()
        .flat_map(|r| &r.pools)
        .collect();
    let mut shard_pools = vec![Vec::new(); auto.shards as usize];
    let active = parts::ActiveParts::new(before, auto.shards);
    out.pools.clear();

    for pool in &configured.pools {
        if listed.contains(&pool.name) {
            out.pools.push(pool.clone());
            continue;
        }
        let parts = match division {
            Division::Even => parts::divide(pool, auto.shards, &active),
            Division::PowersOfTwo => parts::split_by_power_of_two(pool, auto.shards)
                .into_iter()
                .enumerate()
                .collect(),
        };
        for (shard, part) in parts {
            shard_pools[shard].push(part.name.clone());
            out.pools.push(part);
        }
    }

    let servers: Vec<String> = (0..auto.shards).map(server_name).collect();
    let before: Vec<Option<Partners>> = servers
        .iter()
        .map(|name| before.and_then(|n| partners_of(n, name)))
        .collect();
    let partners = step_all(&servers, &before, &auto.frontends, candidates);
    for ((name, partners), pools) in servers.into_iter().zip(partners).zip(shard_pools) {
        out.relationships.push(v1::Relationship {
            id: 0,
            name,
            server_duid: Vec::new(),
            former_server_duids: Vec::new(),
            primary: partners.primary,
            secondary: partners.secondary.unwrap_or_default(),
            pools,
            buckets: auto.buckets,
            answering: auto.answering,
            takeover_after_ms: auto.takeover_after_ms,
            preference: auto.preference,
        });
    }
    out
}

/// The next rebalancing step from the active expanded network, if one is possible now.
#[must_use]
pub fn next_step(
    configured: &v1::Network,
    concrete: &v1::Network,
    candidates: &Candidates<'_>,
) -> Option<v1::Network> {
    let auto = configured.auto.as_ref()?;
    let servers: Vec<String> = (0..auto.shards).map(server_name).collect();
    let before: Vec<Option<Partners>> = servers
        .iter()
        .map(|name| partners_of(concrete, name))
        .collect();
    let after = step_all(&servers, &before, &auto.frontends, candidates);
    if before
        .iter()
        .zip(&after)
        .all(|(before, after)| before.as_ref() == Some(after))
    {
        return None;
    }

    let mut out = concrete.clone();
    for (name, partners) in servers.iter().zip(after) {
        if let Some(relationship) = out.relationships.iter_mut().find(|r| r.name == *name) {
            relationship.primary = partners.primary;
            relationship.secondary = partners.secondary.unwrap_or_default();
        }
    }
    Some(out)
}

fn partners_of(concrete: &v1::Network, server: &str) -> Option<Partners> {
    let r = concrete.relationships.iter().find(|r| r.name == server)?;
    let secondary = (!r.secondary.is_empty()).then(|| r.secondary.clone());
    Some(Partners {
        primary: r.primary.clone(),
        secondary,
    })
}

/// One step of every logical server towards balance.
fn step_all(
    servers: &[String],
    before: &[Option<Partners>],
    listed: &[String],
    candidates: &Candidates<'_>,
) -> Vec<Partners> {
    let mut usable: Vec<&String> = listed
        .iter()
        .filter(|f| candidates.usable.contains(*f))
        .collect();
    if usable.is_empty() {
        // All frontends are draining, so keep the current partners.
        usable = listed.iter().collect();
        if before.iter().all(Option::is_some) {
            return before.iter().flatten().cloned().collect();
        }
    }

    usable.sort_unstable();

    let wanted = balanced(before, &usable);
    let mut next = Vec::with_capacity(servers.len());
    for ((server, before), wanted) in servers.iter().zip(before).zip(wanted) {
        next.push(match before {
            None => wanted,
            Some(before) => step(before, &wanted, &|frontend| {
                (candidates.up)(server, frontend)
            }),
        });
    }
    next
}

/// Moves one step towards `wanted`: adds at most one new partner, and keeps one that is up.
fn step(before: &Partners, wanted: &Partners, up: &dyn Fn(&str) -> bool) -> Partners {
    if before.same_frontends(wanted) {
        return wanted.clone();
    }

    let anyone_up = before.all().any(|f| up(f));
    let keeps = |next: &Partners| before.all().any(|f| next.has(f) && (up(f) || !anyone_up));
    if keeps(wanted) {
        return wanted.clone();
    }

    // Keep a partner that is up as secondary until the new one is up too. If both are up, keep the current secondary.
    let retained = before
        .all()
        .filter(|f| up(f) || !anyone_up)
        .last()
        .unwrap_or(&before.primary);
    let Some(incoming) = wanted.all().find(|f| *f != retained) else {
        return before.clone();
    };

    let next = Partners {
        primary: incoming.clone(),
        secondary: Some(retained.clone()),
    };
    if next.same_frontends(before) {
        before.clone()
    } else {
        next
    }
}

/// Balances partners with the fewest changes. Frontends differ by at most one in their number of primary roles, and
/// likewise of secondary roles.
fn balanced(before: &[Option<Partners>], usable: &[&String]) -> Vec<Partners> {
    let count = usable.len();
    let previous = |shard: usize| before.get(shard).and_then(Option::as_ref);
    let primaries = assign(before.len(), count, &|shard, f| {
        let name = usable[f];
        Some(match previous(shard) {
            Some(b) if b.primary == *name => 0,
            Some(b) if b.has(name) => 1,
            _ => 3,
        })
    });
    if count < 2 {
        return primaries
            .iter()
            .map(|f| Partners {
                primary: usable[*f].clone(),
                secondary: None,
            })
            .collect();
    }

    let secondaries = assign(before.len(), count, &|shard, f| {
        let name = usable[f];
        // By default, servers with the same primary get different secondaries, to spread its load on failover.
        let fresh = (primaries[shard] + 1 + (shard / count) % (count - 1)) % count;
        match previous(shard) {
            _ if primaries[shard] == f => None,
            Some(b) if b.secondary.as_ref() == Some(name) => Some(0),
            Some(b) if b.has(name) => Some(1),
            _ if f == fresh => Some(3),
            _ => Some(4),
        }
    });

    let pairs = primaries.iter().zip(&secondaries);
    pairs
        .map(|(p, s)| Partners {
            primary: usable[*p].clone(),
            secondary: Some(usable[*s].clone()),
        })
        .collect()
}

/// The last move in the cheapest known way to add an item to a bin.
#[derive(Clone, Copy)]
struct Move {
    /// The cost of this move and of those that lead to it.
    cost: i64,
    item: usize,
    /// The bin that the item leaves. `None` for the new item.
    from: Option<usize>,
}

/// Assigns each of `items` to one of `bins`. An even distribution comes first, low cost second. Uses one shortest
/// augmenting path for each item. `cost` is below 5, and None if the pair is not allowed. If no bin is allowed, the
/// first one is used.
fn assign(items: usize, bins: usize, cost: &dyn Fn(usize, usize) -> Option<i64>) -> Vec<usize> {
    let floor = items / bins.max(1);
    let load_cost = |load: usize| match load.checked_sub(floor) {
        None => 0,
        Some(0) => UNEVEN_COST,
        Some(_) => LOPSIDED_COST,
    };

    let mut assigned: Vec<usize> = Vec::with_capacity(items);
    for item in 0..items {
        let mut paths: Vec<Option<Move>> = (0..bins)
            .map(|bin| {
                cost(item, bin).map(|cost| Move {
                    cost,
                    item,
                    from: None,
                })
            })
            .collect();

        // An item that is already assigned may move on, to make room for one that enters its bin.
        for _ in 0..bins {
            for (moved, from) in assigned.iter().copied().enumerate() {
                let (Some(path), Some(now)) = (paths[from], cost(moved, from)) else {
                    continue;
                };
                for to in (0..bins).filter(|to| *to != from) {
                    let Some(c) = cost(moved, to) else { continue };
                    let total = path.cost - now + c;
                    if paths[to].is_none_or(|best| total < best.cost) {
                        paths[to] = Some(Move {
                            cost: total,
                            item: moved,
                            from: Some(from),
                        });
                    }
                }
            }
        }

        // Choose the bin that grows, then make the moves that lead to it, from last to first.
        let load = |bin: usize| assigned.iter().filter(|b| **b == bin).count();
        let end = (0..bins)
            .filter_map(|bin| Some((paths[bin]?.cost + load_cost(load(bin)), bin)))
            .min();
        let mut bin = end.map_or(0, |(_, bin)| bin);
        assigned.push(bin);
        while let Some(last) = paths[bin] {
            assigned[last.item] = bin;
            let Some(from) = last.from else { break };
            bin = from;
        }
    }
    assigned
}

#[cfg(test)]
mod tests;
