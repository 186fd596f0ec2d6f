//! Random operator changes to the network configuration.
//!
//! Each change leaves it valid. They cover all of docs/design/safety.md#configuration-changes: pools are removed,
//! repartitioned, grown at either end, shrunk, renamed, closed, emptied and moved; durations are raised and lowered; partners
//! are swapped and replaced; and the frontends and shard count of `[auto]` change.

use super::clock::START_UNIX_MS;
use leasehold_proto::v1;
use rand::RngExt;
use rand::rngs::SmallRng;

/// Makes one random change and returns its description.
pub(super) fn change(
    network: &mut v1::Network,
    frontends: &[&'static str],
    rng: &mut SmallRng,
) -> &'static str {
    let pool = rng.random_range(0..network.pools.len().max(1));
    let relationship = rng.random_range(0..network.relationships.len().max(1));
    if network.pools.len() < 2 {
        return "nothing";
    }
    let choice = rng.random_range(0..14);
    if let (Some(auto), 4..=7) = (&mut network.auto, choice) {
        return change_auto(auto, frontends, rng);
    }
    match choice {
        0 => {
            let removed = network.pools.remove(pool).name;
            for r in &mut network.relationships {
                r.pools.retain(|p| *p != removed);
            }
            "a pool is removed"
        }
        1 => {
            let pool = &mut network.pools[pool];
            pool.range_bits = Some((pool.range_bits.unwrap_or(0) + rng.random_range(1..3)) % 4);
            "a pool's range size is changed"
        }
        2 => {
            resize(&mut network.pools[pool], rng.random_range(1..=3), true);
            "a pool is shrunk"
        }
        3 => {
            resize(&mut network.pools[pool], rng.random_range(1..=3), false);
            "a pool is grown"
        }
        4 if network.relationships.len() > 1 => {
            let name = network.pools[pool].name.clone();
            for r in &mut network.relationships {
                r.pools.retain(|p| *p != name);
            }
            network.relationships[relationship].pools.push(name);
            "a pool is moved"
        }
        5 if !network.relationships[relationship].secondary.is_empty() => {
            let r = &mut network.relationships[relationship];
            std::mem::swap(&mut r.primary, &mut r.secondary);
            "partners are swapped"
        }
        6 if frontends.len() > 2 => {
            let r = &mut network.relationships[relationship];
            let other = frontends[rng.random_range(0..frontends.len())];
            if r.primary != other {
                other.clone_into(&mut r.secondary);
            }
            "a partner is replaced"
        }
        7 => {
            let r = &mut network.relationships[relationship];
            r.secondary.clear();
            "a relationship is standalone"
        }
        8 => {
            let pool = &mut network.pools[pool];
            pool.decline_quarantine_secs = rng.random_range(10..200);
            "a quarantine is changed"
        }
        9 => {
            let old = network.pools[pool].name.clone();
            let new = old
                .strip_suffix("-new")
                .map_or_else(|| format!("{old}-new"), str::to_owned);
            let listed = network.relationships.iter_mut().flat_map(|r| &mut r.pools);
            for name in listed.filter(|name| **name == old) {
                name.clone_from(&new);
            }
            network.pools[pool].name = new;
            "a pool is renamed"
        }
        10 => {
            let pool = &mut network.pools[pool];
            let step = rng.random_range(1u128..=3) << (128 - pool.length_bits);
            pool.first = (bound(&pool.first) - step).to_be_bytes().to_vec();
            "a pool begins earlier"
        }
        11 => {
            let pool = &mut network.pools[pool];
            pool.renew_only ^= true;
            pool.empty_by_unix_ms = 0;
            if pool.renew_only && pool.valid_lifetime_secs != u32::MAX && rng.random() {
                pool.empty_by_unix_ms = START_UNIX_MS + rng.random_range(0..1_200_000);
                return "a pool is to be emptied";
            }
            "a pool is closed to new clients, or opened again"
        }
        _ => {
            change_durations(&mut network.pools[pool], rng);
            // Simulated packet delays stay below the smaller value.
            if let Some(timing) = &mut network.timing {
                timing.flight_ms = if timing.flight_ms == 5000 { 7000 } else { 5000 };
            }
            "durations are changed"
        }
    }
}

fn change_auto(
    auto: &mut v1::Auto,
    frontends: &[&'static str],
    rng: &mut SmallRng,
) -> &'static str {
    if rng.random_bool(0.5) {
        auto.shards = if auto.shards == 2 { 4 } else { 2 };
        return "the number of shards is changed";
    }
    auto.frontends = frontends.iter().map(|name| (*name).to_owned()).collect();
    if rng.random_bool(0.5) {
        auto.frontends.remove(rng.random_range(0..frontends.len()));
    }
    "[auto] lists other frontends"
}

/// One end of a pool, as a number.
pub(super) fn bound(bytes: &[u8]) -> u128 {
    bytes
        .try_into()
        .map(u128::from_be_bytes)
        .unwrap_or_default()
}

/// Raises or lowers lifetimes, MCLT or autonomy, within limits that fit the length of a run.
fn change_durations(pool: &mut v1::Pool, rng: &mut SmallRng) {
    let valid_secs: u32 = rng.random_range(60..300);
    if pool.valid_lifetime_secs != u32::MAX {
        pool.valid_lifetime_secs = valid_secs;
    }
    pool.preferred_lifetime_secs = rng.random_range(valid_secs / 2..=valid_secs);
    pool.mclt_secs = rng.random_range(20..=60);
    if pool.autonomy_ms != u64::MAX {
        pool.autonomy_ms = rng.random_range(40..300) * 1000;
    }
}

/// Moves the end of a pool by `by` leases; the pool keeps at least one.
fn resize(pool: &mut v1::Pool, by: u32, down: bool) {
    let step = u128::from(by) << (128 - pool.length_bits);
    let first = bound(&pool.first);
    let last = bound(&pool.last);
    let moved = if down {
        last.saturating_sub(step).max(first)
    } else {
        last + step
    };
    pool.last = moved.to_be_bytes().to_vec();
}
