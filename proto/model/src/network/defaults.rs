//! Network configuration defaults that depend on other values. Constant defaults are in `keys`.

use super::difference::without_lists;
use super::error::{Item, NetworkError};
use super::keys::{self, fill, missing};
use crate::pool::{Geometry, LARGE_SLOTS};
use hashbrown::HashMap;
use leasehold_proto::convert;
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::IaKind;
use leasehold_proto::v1;
use std::ops::Range;

/// Preferred lifetime: one day. This is long enough to keep renewals cheap, and short enough to change an option within
/// a day.
const PREFERRED_SECS: u32 = 86_400;
/// Valid lifetime: two days. A client that is off for a weekend loses nothing.
const VALID_SECS: u32 = 2 * 86_400;
/// MCLT of small address pools and of prefix pools (R3).
const MCLT_SCARCE_SECS: u32 = 3600;
/// The largest sensible MCLT: a year. This catches typing errors and keeps the arithmetic safe.
pub(super) const MCLT_SECS_MAX: u32 = 366 * 86_400;
/// Autonomy of address pools: 24 h (R4).
const AUTONOMY_ADDRESS_MS: u64 = 24 * 3_600_000;
/// Autonomy of prefix pools: 4 h, since prefixes are scarce (FO-115).
const AUTONOMY_PREFIX_MS: u64 = 4 * 3_600_000;
/// Maximum range size (log2) for the in-order allocator, which keeps a map of each range's slots to find the lowest
/// free one.
pub(super) const IN_ORDER_RANGE_BITS_MAX: u32 = 16;
/// A resized pool keeps its range size only if its last range index stays within these bounds. With fewer ranges, one
/// partner could own them all. More would overload the store, which grants and records each one separately.
const KEPT_RANGES: Range<u64> = 15..1 << 16;
/// The options that relays may supply: only the ERP local domain name (RFC 6422 §6, SV-176).
const RELAY_SUPPLIED: [u32; 1] = [65];

/// Fills in unset values. Shard counts and range sizes come from the active configuration, and the rest from
/// defaults.
pub fn complete(wire: &mut v1::Network, active: Option<&v1::Network>) {
    super::auto::keep_shards(wire, active);
    keep_range_sizes(wire, active);
    fill_defaults(wire);
}

/// Replaces zero or absent values with defaults. Invalid items, such as a pool without bounds, are left for
/// validation to report.
pub fn fill_defaults(wire: &mut v1::Network) {
    fill(keys::TIMING, wire.timing.get_or_insert_default());
    fill(keys::SERVER, wire);
    if wire.relay_supplied.is_empty() && !wire.no_relay_supplied {
        wire.relay_supplied = RELAY_SUPPLIED.to_vec();
    }

    let mut link_lifetimes = HashMap::new();
    for link in &wire.links {
        link_lifetimes
            .entry(link.name.as_str())
            .or_insert(link.lifetimes);
    }
    for pool in &mut wire.pools {
        let link = link_lifetimes.get(pool.link.as_str()).copied().flatten();
        inherit_lifetimes(pool, [link, wire.lifetimes]);
        fill_pool(pool);
    }

    if let Some(auto) = &mut wire.auto {
        set_if_unset(
            &mut auto.shards,
            super::auto::default_shards(auto.frontends.len()),
        );
        fill(keys::AUTO, auto);
    }
    for relationship in &mut wire.relationships {
        fill(keys::RELATIONSHIP, relationship);
    }
}

/// Inherits unset range sizes from matching pools in the active configuration.
///
/// The default range size depends on the pool's size. Changing it creates a new pool generation, which rewrites every
/// lease and regrants every range.
pub(super) fn keep_range_sizes(wire: &mut v1::Network, active: Option<&v1::Network>) {
    let mut by_link: HashMap<&str, Vec<&v1::Pool>> = HashMap::new();
    for old in active.iter().flat_map(|network| &network.pools) {
        by_link.entry(&old.link).or_default().push(old);
    }

    for pool in wire
        .pools
        .iter_mut()
        .filter(|pool| pool.range_bits.is_none())
    {
        let Some(on_link) = by_link.get(pool.link.as_str()) else {
            continue;
        };

        let is_compatible = |old: &&v1::Pool| {
            (old.kind, old.length_bits) == (pool.kind, pool.length_bits)
                && old.first <= pool.last
                && pool.first <= old.last
        };

        // A renamed or merged pool inherits from an old pool that it overlaps.
        let same_name = on_link
            .iter()
            .copied()
            .filter(is_compatible)
            .find(|old| old.name == pool.name);
        let Some(old) = same_name.or_else(|| on_link.iter().copied().find(is_compatible)) else {
            continue;
        };

        let is_in_order = pool.allocator == i32::from(v1::Allocator::InOrder);
        let last_range =
            |pool, bits| last_slot(pool).map_or(0, |last| last.checked_shr(bits).unwrap_or(0));
        pool.range_bits = old.range_bits.filter(|bits| {
            let min = last_range(old, *bits).min(KEPT_RANGES.start);
            (min..KEPT_RANGES.end).contains(&last_range(pool, *bits))
                && !(is_in_order && *bits > IN_ORDER_RANGE_BITS_MAX)
        });
    }
}

/// Makes implicit defaults explicit, for display. Links still inherit each limit individually.
pub fn fill_implicit_defaults(wire: &mut v1::Network) {
    keys::fill_implicit(keys::LIMITS, wire.limits.get_or_insert_default());
    for pool in &mut wire.pools {
        keys::fill_implicit(keys::POOL, pool);
    }
}

/// Reports every required field that has no value. A stored configuration must mean the same to every release, even
/// if defaults change.
pub fn check_complete(whole: &v1::Network) -> Result<(), Vec<NetworkError>> {
    // Key accessors require `&mut`.
    let mut wire = without_lists(whole);
    let mut errors = Vec::new();
    let mut report = |item, fields: Vec<&'static str>| {
        errors.extend(fields.into_iter().map(|field| {
            let message =
                "has no value; set it explicitly, because the store does not apply defaults"
                    .to_owned();
            NetworkError {
                item,
                field,
                option: None,
                message,
            }
        }));
    };

    report(
        Item::Global,
        missing(keys::TIMING, wire.timing.get_or_insert_default()),
    );
    report(Item::Global, missing(keys::SERVER, &mut wire));
    for (i, pool) in whole.pools.iter().enumerate() {
        report(Item::Pool(i), missing(keys::POOL, &mut pool.clone()));
    }
    for (i, relationship) in wire.relationships.iter_mut().enumerate() {
        report(
            Item::Relationship(i),
            missing(keys::RELATIONSHIP, relationship),
        );
    }
    if let Some(auto) = &mut wire.auto {
        report(Item::Auto, missing(keys::AUTO, auto));
    }

    if errors.is_empty() {
        Ok(())
    } else {
        Err(errors)
    }
}

/// Inherits each unset lifetime and bound individually, first from the link and then from the network.
fn inherit_lifetimes(pool: &mut v1::Pool, from: [Option<v1::Lifetimes>; 2]) {
    let mut bounds = pool.lifetimes.unwrap_or_default();
    for inherited in from.into_iter().flatten() {
        set_if_unset(&mut bounds.preferred_min_secs, inherited.preferred_min_secs);
        set_if_unset(&mut bounds.preferred_max_secs, inherited.preferred_max_secs);
        set_if_unset(&mut bounds.valid_min_secs, inherited.valid_min_secs);
        set_if_unset(&mut bounds.valid_max_secs, inherited.valid_max_secs);
        if (bounds.t1_permille, bounds.t1_secs) == (0, 0) {
            (bounds.t1_permille, bounds.t1_secs) = (inherited.t1_permille, inherited.t1_secs);
        }
        if (bounds.t2_permille, bounds.t2_secs) == (0, 0) {
            (bounds.t2_permille, bounds.t2_secs) = (inherited.t2_permille, inherited.t2_secs);
        }
        set_if_unset(&mut pool.preferred_lifetime_secs, inherited.preferred_secs);
        set_if_unset(&mut pool.valid_lifetime_secs, inherited.valid_secs);
    }
    pool.lifetimes = (bounds != v1::Lifetimes::default()).then_some(bounds);
}

/// A pool with only inherited and default values, for fixed leases on a link without pools. The store uses it when
/// applying entries, so changing the default lifetimes or autonomy requires a new log format.
pub(super) fn default_pool(kind: IaKind, inherited: [Option<v1::Lifetimes>; 2]) -> v1::Pool {
    let mut pool = v1::Pool {
        kind: v1::IaKind::from(kind).into(),
        ..Default::default()
    };
    inherit_lifetimes(&mut pool, inherited);
    fill_pool(&mut pool);
    pool
}

fn fill_pool(pool: &mut v1::Pool) {
    let is_prefix = pool.kind == i32::from(v1::IaKind::Pd);
    let bounds = pool.lifetimes.unwrap_or_default();
    let clamp =
        |secs: u32, min: u32, max: u32| secs.max(min).min(if max == 0 { u32::MAX } else { max });

    if pool.valid_lifetime_secs == 0 {
        let wanted = VALID_SECS.max(pool.preferred_lifetime_secs);
        pool.valid_lifetime_secs = clamp(wanted, bounds.valid_min_secs, bounds.valid_max_secs);
    }
    if pool.preferred_lifetime_secs == 0 {
        let wanted = PREFERRED_SECS.min(pool.valid_lifetime_secs / 2).max(1);
        pool.preferred_lifetime_secs =
            clamp(wanted, bounds.preferred_min_secs, bounds.preferred_max_secs);
    }

    set_if_unset(
        &mut pool.autonomy_ms,
        if is_prefix {
            AUTONOMY_PREFIX_MS
        } else {
            AUTONOMY_ADDRESS_MS
        },
    );
    fill(keys::POOL, pool);

    if pool.mclt_secs == 0 {
        let is_large = !is_prefix && last_slot(pool).is_some_and(|last| last >= LARGE_SLOTS - 1);
        pool.mclt_secs = if is_large && pool.valid_lifetime_secs != u32::MAX {
            pool.valid_lifetime_secs.min(MCLT_SECS_MAX)
        } else {
            MCLT_SCARCE_SECS
        };
    }

    if pool.range_bits.is_none()
        && let (Some(last), Ok(kind)) = (last_slot(pool), IaKind::try_from(pool.kind))
    {
        let bits = Geometry::default_range_bits(kind, last);
        let in_order = pool.allocator == i32::from(v1::Allocator::InOrder);
        pool.range_bits = Some(if in_order {
            bits.min(IN_ORDER_RANGE_BITS_MAX)
        } else {
            bits
        });
    }
}

fn last_slot(pool: &v1::Pool) -> Option<u64> {
    let (first, last) = convert::pool_bounds(pool).ok()?;
    let geometry = Geometry::new(first, last, pool.length_bits, 0).ok()?;
    Some(geometry.last_slot())
}

fn set_if_unset<T: Default + PartialEq>(field: &mut T, value: T) {
    if *field == T::default() {
        *field = value;
    }
}

/// The minimum and maximum lifetime that a class may request. An unset bound equals the default lifetime.
pub(super) fn lifetime_bounds(
    default_secs: u32,
    min_secs: u32,
    max_secs: u32,
) -> (Lifetime, Lifetime) {
    let or_default = |secs: u32| Lifetime::from_wire(if secs == 0 { default_secs } else { secs });
    (or_default(min_secs), or_default(max_secs))
}
