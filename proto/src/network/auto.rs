//! Relationships left to the store: which frontends are partners of which logical server, and which part of each pool a
//! server has.
//!
//! Pure, and the same on every node. Owns how pools are cut into shards and how partners are chosen. Does not know
//! sessions and time. Input: the network as written, the partners so far, and which frontends may serve. Output: a
//! concrete network, without an `auto` section.
//!
//! Each pool without a relationship is divided into `shards` shards (`parts`). Shard i of every pool belongs to the
//! logical server `auto-i`.
//!
//! So when a frontend comes or goes, no pool and no lease moves: only partners change. As few change as balance allows.
//! One step changes at most one partner of each logical server, so that the other one goes on answering.

mod parts;

use super::check::Item;
use super::{Auto, NetworkError};
use crate::convert;
use crate::pool::Geometry;
use crate::v1;
use crate::words::FrontendId;
use std::collections::BTreeSet;

/// The smallest and the largest number of parts into which a pool may be cut.
pub const SHARDS: std::ops::RangeInclusive<u32> = 2..=16;
/// A shard with at least this many ranges keeps the range size of its pool. A smaller shard gets smaller ranges.
const RANGES_PLENTY: u128 = 256;
/// The cost of one logical server too many for a frontend. It is higher than that of any change of partners: balance
/// comes first.
const UNEVEN: i64 = 1_000;
/// The cost of two or more too many.
const LOPSIDED: i64 = 1_000_000;

/// The name that the file has for a pool, or for the pool of which it is a part.
#[must_use]
pub fn written_name(pool: &str) -> &str {
    pool.split('#').next().unwrap_or(pool)
}

/// Which frontends can be partners.
pub struct Candidates<'a> {
    /// Frontends that may serve: listed, and not being drained.
    pub usable: &'a BTreeSet<String>,
    /// Whether a frontend is up and knows all leases of a logical server. Takes the names of the server and of the
    /// frontend.
    pub up: &'a dyn Fn(&str, &str) -> bool,
}

/// How pools are divided among the logical servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Division {
    /// Each server has about as much as any other, and keeps what it has.
    Even,
    /// As the first release did: by the next power of two. The last servers may get nothing.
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

/// The number of shards for a number of frontends, if none is configured: twice as many. So each frontend is the
/// primary of two shards, and an additional frontend can take a share from each of the others.
#[must_use]
pub fn default_shards(frontends: usize) -> u32 {
    let wanted = u32::try_from(frontends.saturating_mul(2)).unwrap_or(u32::MAX).min(*SHARDS.end());
    wanted.next_power_of_two().clamp(*SHARDS.start(), *SHARDS.end())
}

/// The name of a logical server.
#[must_use]
pub fn server_name(shard: u32) -> String {
    format!("auto-{shard}")
}

fn is_server_name(name: &str) -> bool {
    name.strip_prefix("auto-").is_some_and(|n| !n.is_empty() && n.bytes().all(|b| b.is_ascii_digit()))
}

/// Copies the number of shards from the configuration in force, if a later configuration leaves it out. This number
/// must not change by itself, since it decides how pools are cut.
pub(super) fn keep_shards(wire: &mut v1::Network, in_force: Option<&v1::Network>) {
    if let (Some(auto), Some(old)) = (wire.auto.as_mut(), in_force.and_then(|n| n.auto.as_ref()))
        && auto.shards == 0
    {
        auto.shards = old.shards;
    }
}

/// Checks the `auto` section.
pub(super) fn check(wire: &v1::Network, fail: &mut dyn FnMut(NetworkError)) -> Option<Auto> {
    let raw = wire.auto.as_ref()?;
    let mut complain =
        |field, message: String| fail(NetworkError { item: Item::Auto, field, option: None, message });
    let (mut frontends, mut listed) = (Vec::new(), BTreeSet::new());
    for name in &raw.frontends {
        match FrontendId::new(name) {
            Err(error) => complain("frontends", error.to_string()),
            Ok(frontend) if !listed.insert(frontend.clone()) => {
                complain("frontends", format!("`{name}` is listed twice"));
            }
            Ok(frontend) => frontends.push(frontend),
        }
    }
    if raw.frontends.is_empty() {
        complain("frontends", "must list at least one frontend".to_owned());
    }
    if !SHARDS.contains(&raw.shards) || !raw.shards.is_power_of_two() {
        complain("shards", "must be 2, 4, 8 or 16".to_owned());
    }
    if raw.buckets() == v1::BucketMode::Unspecified {
        complain("buckets", "must be `hot-standby` or `load-balancing`".to_owned());
    }
    if raw.answering() == v1::Answering::Unspecified {
        complain("answering", "must be `buckets` or `any`".to_owned());
    }
    if raw.preference > u32::from(u8::MAX) {
        complain("preference", "must be from 0 to 255".to_owned());
    }
    for (i, relationship) in wire.relationships.iter().enumerate() {
        if is_server_name(&relationship.name) {
            let message = format!(
                "`{}` is reserved for relationships created by [auto]; choose another name",
                relationship.name
            );
            fail(NetworkError { item: Item::Relationship(i), field: "name", option: None, message });
        }
    }
    Some(Auto { frontends, shards: raw.shards })
}

/// Makes a concrete network from the network as written. If that leaves nothing to the store, the two are the same.
/// `before` is the concrete network in force. Its partners stay as far as one step allows.
#[must_use]
pub fn expand(
    written: &v1::Network,
    before: Option<&v1::Network>,
    candidates: &Candidates<'_>,
    division: Division,
) -> v1::Network {
    let mut out = written.clone();
    let Some(auto) = out.auto.take() else { return out };
    let listed: BTreeSet<&String> = written.relationships.iter().flat_map(|r| &r.pools).collect();
    let mut of_shard = vec![Vec::new(); auto.shards as usize];
    let in_force = parts::InForce::of(before, auto.shards);
    out.pools.clear();
    for pool in &written.pools {
        if listed.contains(&pool.name) {
            out.pools.push(pool.clone());
            continue;
        }
        let parts = match division {
            Division::Even => parts::divide(pool, auto.shards, &in_force),
            Division::PowersOfTwo => cut(pool, auto.shards).into_iter().enumerate().collect(),
        };
        for (shard, part) in parts {
            of_shard[shard].push(part.name.clone());
            out.pools.push(part);
        }
    }
    let servers: Vec<String> = (0..auto.shards).map(server_name).collect();
    let before: Vec<Option<Partners>> =
        servers.iter().map(|name| before.and_then(|n| partners_of(n, name))).collect();
    let partners = steps(&servers, &before, &auto.frontends, candidates);
    for ((name, partners), pools) in servers.into_iter().zip(partners).zip(of_shard) {
        out.relationships.push(v1::Relationship {
            id: 0,
            name,
            server_duid: Vec::new(),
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

/// The next step from the concrete network in force towards balance. None if there is no step to take now.
#[must_use]
pub fn next_step(
    written: &v1::Network,
    concrete: &v1::Network,
    candidates: &Candidates<'_>,
) -> Option<v1::Network> {
    let auto = written.auto.as_ref()?;
    let servers: Vec<String> = (0..auto.shards).map(server_name).collect();
    let before: Vec<Option<Partners>> = servers.iter().map(|name| partners_of(concrete, name)).collect();
    let after = steps(&servers, &before, &auto.frontends, candidates);
    if before.iter().zip(&after).all(|(before, after)| before.as_ref() == Some(after)) {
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
    Some(Partners { primary: r.primary.clone(), secondary })
}

/// [`Division::PowersOfTwo`]: the parts of a pool, in order. There are fewer than `shards` if the pool is too small.
fn cut(pool: &v1::Pool, shards: u32) -> Vec<v1::Pool> {
    let Ok((first, last)) = convert::ends(pool) else { return Vec::new() };
    let range_bits = pool.range_bits.unwrap_or(0);
    let Ok(geometry) = Geometry::new(first, last, pool.length_bits, range_bits) else { return Vec::new() };
    let slots = u128::from(geometry.last_slot()) + 1;
    let size = slots.div_ceil(u128::from(shards)).next_power_of_two();
    let plenty = size >> range_bits >= RANGES_PLENTY;
    let range_bits = if plenty { range_bits } else { range_bits.saturating_sub(shards.ilog2()) };
    (0..shards)
        .map(|shard| (shard, u128::from(shard) * size))
        .take_while(|(_, from)| *from < slots)
        .map(|(shard, from)| {
            let to = (from + size).min(slots) - 1;
            let unit = 128 - pool.length_bits;
            v1::Pool {
                id: 0,
                name: format!("{}#{shard}", pool.name),
                first: (first + (from << unit)).to_be_bytes().to_vec(),
                last: (first + (to << unit)).to_be_bytes().to_vec(),
                range_bits: Some(range_bits),
                ..pool.clone()
            }
        })
        .collect()
}

/// One step of every logical server towards balance.
fn steps(
    servers: &[String],
    before: &[Option<Partners>],
    listed: &[String],
    candidates: &Candidates<'_>,
) -> Vec<Partners> {
    let mut usable: Vec<&String> = listed.iter().filter(|f| candidates.usable.contains(*f)).collect();
    if usable.is_empty() {
        // All frontends are being drained. Those that serve go on.
        usable = listed.iter().collect();
        if before.iter().all(Option::is_some) {
            return before.iter().flatten().cloned().collect();
        }
    }
    usable.sort_unstable();
    let wanted = balanced(before, &usable);
    let each = servers.iter().zip(before).zip(wanted);
    each.map(|((server, before), wanted)| match before {
        None => wanted,
        Some(before) => step(before, &wanted, &|frontend| (candidates.up)(server, frontend)),
    })
    .collect()
}

/// One step from the present partners towards the wanted ones. At most one partner is new, and one that is up stays.
fn step(before: &Partners, wanted: &Partners, up: &dyn Fn(&str) -> bool) -> Partners {
    if before.same_frontends(wanted) {
        return wanted.clone();
    }
    let anyone_up = before.all().any(|f| up(f));
    let keeps = |next: &Partners| before.all().any(|f| next.has(f) && (up(f) || !anyone_up));
    if keeps(wanted) {
        return wanted.clone();
    }
    // A partner that is up stays as the secondary until the new one is up too. If both are up, the present secondary
    // stays.
    let stays = before.all().filter(|f| up(f) || !anyone_up).last().unwrap_or(&before.primary);
    let Some(comes) = wanted.all().find(|f| *f != stays) else { return before.clone() };
    let next = Partners { primary: comes.clone(), secondary: Some(stays.clone()) };
    if next.same_frontends(before) { before.clone() } else { next }
}

/// Balanced partners, with as few changes as possible. Each frontend is the primary of as many logical servers as any
/// other, give or take one. The same holds for secondaries.
fn balanced(before: &[Option<Partners>], usable: &[&String]) -> Vec<Partners> {
    let count = usable.len();
    let was = |shard: usize| before.get(shard).and_then(Option::as_ref);
    let primaries = assign(before.len(), count, &|shard, f| {
        let name = usable[f];
        Some(match was(shard) {
            Some(b) if b.primary == *name => 0,
            Some(b) if b.has(name) => 1,
            _ => 3,
        })
    });
    if count < 2 {
        return primaries.iter().map(|f| Partners { primary: usable[*f].clone(), secondary: None }).collect();
    }
    let secondaries = assign(before.len(), count, &|shard, f| {
        let name = usable[f];
        // If there is nothing to keep, logical servers with the same primary get different secondaries, which share its
        // load.
        let fresh = (primaries[shard] + 1 + (shard / count) % (count - 1)) % count;
        match was(shard) {
            _ if primaries[shard] == f => None,
            Some(b) if b.secondary.as_ref() == Some(name) => Some(0),
            Some(b) if b.has(name) => Some(1),
            _ if f == fresh => Some(3),
            _ => Some(4),
        }
    });
    let pairs = primaries.iter().zip(&secondaries);
    pairs
        .map(|(p, s)| Partners { primary: usable[*p].clone(), secondary: Some(usable[*s].clone()) })
        .collect()
}

/// Assigns each of `items` to one of `bins`. An even distribution comes first, low cost second. Uses one shortest
/// augmenting path for each item. `cost` is below 5, and None if the pair is not allowed. If no bin is allowed, the
/// first one is used.
fn assign(items: usize, bins: usize, cost: &dyn Fn(usize, usize) -> Option<i64>) -> Vec<usize> {
    let floor = items / bins.max(1);
    let price = |load: usize| match load.checked_sub(floor) {
        None => 0,
        Some(0) => UNEVEN,
        Some(_) => LOPSIDED,
    };
    let mut given: Vec<usize> = Vec::with_capacity(items);
    for item in 0..items {
        // For each bin: the cost of giving it one more item, and which item would move there from which bin.
        let mut reach: Vec<Option<(i64, usize, Option<usize>)>> =
            (0..bins).map(|bin| cost(item, bin).map(|c| (c, item, None))).collect();
        for _ in 0..bins {
            for (moved, from) in given.iter().copied().enumerate() {
                let (Some((base, ..)), Some(now)) = (reach[from], cost(moved, from)) else { continue };
                for to in (0..bins).filter(|to| *to != from) {
                    let Some(c) = cost(moved, to) else { continue };
                    let total = base - now + c;
                    if reach[to].is_none_or(|(best, ..)| total < best) {
                        reach[to] = Some((total, moved, Some(from)));
                    }
                }
            }
        }
        let load = |bin: usize| given.iter().filter(|b| **b == bin).count();
        let end = (0..bins).filter_map(|bin| Some((reach[bin]?.0 + price(load(bin)), bin))).min();
        let mut bin = end.map_or(0, |(_, bin)| bin);
        given.push(bin);
        while let Some((_, moved, from)) = reach[bin] {
            given[moved] = bin;
            let Some(from) = from else { break };
            bin = from;
        }
    }
    given
}

#[cfg(test)]
mod tests;
