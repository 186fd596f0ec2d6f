//! Divides a pool among the logical servers.
//!
//! Existing parts are preserved, so that leases stay with their servers, and new addresses go to the servers with the
//! fewest. A pool is repartitioned if there is nothing to preserve or a server would get too little.

use crate::pool::Geometry;
use leasehold_proto::convert;
use leasehold_proto::v1;
use std::collections::BTreeMap;

/// A shard with at least this many ranges keeps the range size of its pool. A smaller shard gets smaller ranges.
const AMPLE_RANGES: u128 = 256;
/// Repartition a pool that has more than this many parts per server.
const PARTS_MAX: usize = 4;
/// Repartition a pool if a server would get less than its fair share divided by this.
const MIN_SHARE_DIVISOR: u128 = 4;

/// A run of consecutive slots in one shard.
#[derive(Clone, Copy)]
struct Part {
    from: u128,
    to: u128,
    shard: usize,
    range_bits: u32,
}

impl Part {
    fn slots(&self) -> u128 {
        self.to - self.from + 1
    }
}

/// Returns a pool's parts in address order, each with its shard number.
pub(super) fn divide(
    pool: &v1::Pool,
    shards: u32,
    before: &ActiveParts<'_>,
) -> Vec<(usize, v1::Pool)> {
    let Ok((first, last)) = convert::pool_bounds(pool) else {
        return Vec::new();
    };
    let range_bits = pool.range_bits.unwrap_or(0);
    let Ok(geometry) = Geometry::new(first, last, pool.length_bits, range_bits) else {
        return Vec::new();
    };

    let slots = u128::from(geometry.last_slot()) + 1;
    let has_ample_ranges = (slots / u128::from(shards)) >> range_bits >= AMPLE_RANGES;
    let smaller = range_bits.saturating_sub(shards.ilog2());
    let range_bits = if has_ample_ranges {
        range_bits
    } else {
        smaller
    };

    let servers = shards as usize;
    let sizes = [pool.range_bits.unwrap_or(0), smaller];
    let mut parts = before.parts_of(pool, &sizes);
    fill(&mut parts, slots, servers, range_bits);

    let share = |shard| {
        parts
            .iter()
            .filter(|p| p.shard == shard)
            .map(Part::slots)
            .sum::<u128>()
    };
    let is_lopsided = || {
        let smallest = (0..servers).map(share).min().unwrap_or(0);
        smallest * MIN_SHARE_DIVISOR < slots / u128::from(shards)
    };
    if parts.len() > PARTS_MAX * servers || is_lopsided() {
        parts = split_evenly(slots, servers, range_bits);
    }

    let unit = 128 - pool.length_bits;
    let to_pool = |(number, part): (usize, Part)| {
        let concrete = v1::Pool {
            id: 0,
            name: format!("{}#{number}", pool.name),
            first: (first + (part.from << unit)).to_be_bytes().to_vec(),
            last: (first + (part.to << unit)).to_be_bytes().to_vec(),
            range_bits: Some(part.range_bits),
            ..pool.clone()
        };
        (part.shard, concrete)
    };
    parts.into_iter().enumerate().map(to_pool).collect()
}

/// One equal part per server, or fewer if there are not enough ranges.
fn split_evenly(slots: u128, servers: usize, range_bits: u32) -> Vec<Part> {
    let ranges = slots.div_ceil(1 << range_bits);
    let end = |shard: usize| ((shard as u128 * ranges / servers as u128) << range_bits).min(slots);

    let mut parts = Vec::new();
    for shard in 0..servers {
        if end(shard) < end(shard + 1) {
            parts.push(Part {
                from: end(shard),
                to: end(shard + 1) - 1,
                shard,
                range_bits,
            });
        }
    }
    parts
}

/// The active configuration's parts, by link, kind and prefix length. Built once for all pools.
pub(super) struct ActiveParts<'n>(BTreeMap<(&'n str, i32, u32), Vec<OldPart>>);

/// An active part, given by its first and last address.
struct OldPart {
    first: u128,
    last: u128,
    shard: usize,
    range_bits: u32,
}

impl<'n> ActiveParts<'n> {
    /// Empty if the number of servers has changed.
    pub(super) fn new(before: Option<&'n v1::Network>, servers: u32) -> Self {
        let relationships = before.map_or(&[][..], |network| &network.relationships);
        let names: BTreeMap<String, usize> = (0..servers).map(server_name).zip(0..).collect();
        let mut shards = BTreeMap::new();
        for (server, shard) in relationships
            .iter()
            .filter_map(|r| Some((r, *names.get(&r.name)?)))
        {
            shards.extend(server.pools.iter().map(|pool| (pool.as_str(), shard)));
        }

        let count = relationships
            .iter()
            .filter(|r| is_server_name(&r.name))
            .count();
        let mut parts: BTreeMap<_, Vec<OldPart>> = BTreeMap::new();
        let old_pools = match before {
            Some(network) if count == names.len() => &network.pools[..],
            _ => &[],
        };
        for old in old_pools {
            if let (Ok((first, last)), Some(shard)) =
                (convert::pool_bounds(old), shards.get(old.name.as_str()))
            {
                let range_bits = old.range_bits.unwrap_or(0);
                let part = OldPart {
                    first,
                    last,
                    shard: *shard,
                    range_bits,
                };
                parts
                    .entry((old.link.as_str(), old.kind, old.length_bits))
                    .or_default()
                    .push(part);
            }
        }
        Self(parts)
    }

    /// The active parts, clipped to `pool` and in address order. Skips those whose range size is not in `range_bits`.
    fn parts_of(&self, pool: &v1::Pool, range_bits: &[u32]) -> Vec<Part> {
        let Ok((first, last)) = convert::pool_bounds(pool) else {
            return Vec::new();
        };

        let unit = 128 - pool.length_bits;
        let part = |old: &OldPart| {
            let from = old.first.max(first);
            let to = old.last.min(last);
            (from <= to && range_bits.contains(&old.range_bits)).then(|| Part {
                from: (from - first) >> unit,
                to: (to - first) >> unit,
                shard: old.shard,
                range_bits: old.range_bits,
            })
        };

        let compatible = self
            .0
            .get(&(pool.link.as_str(), pool.kind, pool.length_bits));
        let mut parts: Vec<Part> = compatible.into_iter().flatten().filter_map(part).collect();
        parts.sort_unstable_by_key(|part| part.from);
        parts
    }
}

/// Assigns uncovered slots to the servers that have the fewest.
fn fill(parts: &mut Vec<Part>, slots: u128, servers: usize, range_bits: u32) {
    let fair_share = slots.div_ceil(servers as u128);
    let mut sizes = vec![0; servers];
    for part in parts.iter() {
        sizes[part.shard] += part.slots();
    }

    let mut all = Vec::new();
    let mut next = 0;
    // The loop fills the gap before each part, so an extra part stands for the end of the pool.
    let end = Part {
        from: slots,
        to: slots,
        shard: 0,
        range_bits,
    };
    for part in parts.iter().copied().chain([end]) {
        while next < part.from {
            // Prefer extending the previous part, which preserves its pool generation.
            let before = all
                .last()
                .map(|last: &Part| last.shard)
                .filter(|shard| sizes[*shard] < fair_share);
            let smallest = || (0..servers).min_by_key(|shard| sizes[*shard]).unwrap_or(0);
            let shard = before.unwrap_or_else(smallest);

            let wanted = fair_share
                .saturating_sub(sizes[shard])
                .max(1)
                .div_ceil(1 << range_bits)
                << range_bits;
            let to = (next + wanted).min(part.from) - 1;
            sizes[shard] += to - next + 1;

            match all
                .last_mut()
                .filter(|last: &&mut Part| last.shard == shard)
            {
                Some(last) => last.to = to,
                None => all.push(Part {
                    from: next,
                    to,
                    shard,
                    range_bits,
                }),
            }
            next = to + 1;
        }

        if part.from < slots {
            all.push(part);
            next = part.to + 1;
        }
    }
    *parts = all;
}

/// The scheme of log format 2: the parts of a pool, in order. There are fewer than `shards` if the pool is too small.
pub(super) fn split_by_power_of_two(pool: &v1::Pool, shards: u32) -> Vec<v1::Pool> {
    let Ok((first, last)) = convert::pool_bounds(pool) else {
        return Vec::new();
    };
    let range_bits = pool.range_bits.unwrap_or(0);
    let Ok(geometry) = Geometry::new(first, last, pool.length_bits, range_bits) else {
        return Vec::new();
    };

    let slots = u128::from(geometry.last_slot()) + 1;
    let size = slots.div_ceil(u128::from(shards)).next_power_of_two();
    let has_ample_ranges = size >> range_bits >= AMPLE_RANGES;
    let range_bits = if has_ample_ranges {
        range_bits
    } else {
        range_bits.saturating_sub(shards.ilog2())
    };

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

/// The name of a logical server.
#[must_use]
pub fn server_name(shard: u32) -> String {
    format!("auto-{shard}")
}

#[must_use]
pub fn is_server_name(name: &str) -> bool {
    name.strip_prefix("auto-")
        .is_some_and(|n| !n.is_empty() && n.bytes().all(|b| b.is_ascii_digit()))
}
