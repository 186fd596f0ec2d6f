//! Fills in the defaults of the network configuration. Defaults that follow from other values are here, with a reason
//! for each. `keys` has the others.

use super::check::{Item, MCLT_SECS_MAX, NetworkError};
use super::keys::{self, fill, missing};
use crate::convert;
use crate::pool::{Geometry, LARGE_SLOTS};
use crate::v1;
use crate::words::IaKind;
use std::collections::BTreeMap;
use std::ops::Range;

/// Preferred lifetime: one day. This is long enough to keep renewals cheap, and short enough to change an option within
/// a day.
const PREFERRED_SECS: u32 = 86_400;
/// Valid lifetime: two days. A client that is off for a weekend loses nothing.
const VALID_SECS: u32 = 2 * 86_400;
/// MCLT of small address pools and of prefix pools (R3).
const MCLT_SCARCE_SECS: u32 = 3600;
/// Autonomy of address pools: 24 h (R4).
const AUTONOMY_ADDRESS_MS: u64 = 24 * 3_600_000;
/// Autonomy of prefix pools: 4 h, since prefixes are scarce (FO-115).
const AUTONOMY_PREFIX_MS: u64 = 4 * 3_600_000;
/// The largest range size, as a power of two, for pools that give leases in order. A frontend keeps a map of each
/// range's slots, so that it can find the lowest free one.
pub(super) const IN_ORDER_RANGE_BITS_MAX: u32 = 16;
/// A pool whose size changes keeps its range size only if the number of its last range is in these bounds. With fewer
/// ranges, one partner could own them all. With more, the store has too much to do, since it grants and records each by
/// itself.
const KEPT_RANGES: Range<u64> = 15..1 << 16;
/// The options that relays may supply: only the ERP local domain name (RFC 6422 §6, SV-176).
const RELAY_SUPPLIED: [u32; 1] = [65];

/// Fills in what a new configuration leaves out. Shards and range sizes stay as they are in force; all else gets its
/// default.
pub fn complete(wire: &mut v1::Network, in_force: Option<&v1::Network>) {
    super::auto::keep_shards(wire, in_force);
    keep_range_sizes(wire, in_force);
    fill_defaults(wire);
}

/// Writes every default into a configuration where a value is zero or absent. What cannot be valid, such as a pool
/// without bounds, is left as it is, and the check reports it.
pub fn fill_defaults(wire: &mut v1::Network) {
    fill(keys::TIMING, wire.timing.get_or_insert_default());
    fill(keys::SERVER, wire);
    if wire.relay_supplied.is_empty() && !wire.no_relay_supplied {
        wire.relay_supplied = RELAY_SUPPLIED.to_vec();
    }
    let mut of_links = BTreeMap::new();
    for link in &wire.links {
        of_links.entry(link.name.as_str()).or_insert(link.lifetimes);
    }
    for pool in &mut wire.pools {
        let link = of_links.get(pool.link.as_str()).copied().flatten();
        inherit_lifetimes(pool, [link, wire.lifetimes]);
        fill_pool(pool);
    }
    if let Some(auto) = &mut wire.auto {
        set(&mut auto.shards, super::auto::default_shards(auto.frontends.len()));
        fill(keys::AUTO, auto);
    }
    for relationship in &mut wire.relationships {
        fill(keys::RELATIONSHIP, relationship);
    }
}

/// Copies the range sizes of the configuration in force to pools that leave theirs out and may keep their leases. Why:
/// the default range size follows the size of the pool, and a pool with another range size is a new generation. Its
/// leases would all be written again, and its ranges granted anew.
pub(super) fn keep_range_sizes(wire: &mut v1::Network, in_force: Option<&v1::Network>) {
    let in_force = in_force.map_or(&[][..], |network| &network.pools);
    for pool in wire.pools.iter_mut().filter(|pool| pool.range_bits.is_none()) {
        let is_like = |old: &&v1::Pool| {
            (old.kind, old.length_bits, &old.link) == (pool.kind, pool.length_bits, &pool.link)
                && old.first <= pool.last
                && pool.first <= old.last
        };
        // A pool that was renamed, or that absorbs another one, gets the range size of the old pool with its addresses.
        let namesake = in_force.iter().filter(is_like).find(|old| old.name == pool.name);
        let Some(old) = namesake.or_else(|| in_force.iter().find(is_like)) else { continue };
        let is_in_order = pool.allocator == i32::from(v1::Allocator::InOrder);
        let last_range = |pool, bits| last_slot(pool).map_or(0, |last| last.checked_shr(bits).unwrap_or(0));
        pool.range_bits = old.range_bits.filter(|bits| {
            let least = last_range(old, *bits).min(KEPT_RANGES.start);
            (least..KEPT_RANGES.end).contains(&last_range(pool, *bits))
                && !(is_in_order && *bits > IN_ORDER_RANGE_BITS_MAX)
        });
    }
}

/// Writes out the defaults that a stored configuration may leave open, for people who read it. Links go on inheriting
/// limits, each by itself.
pub fn spell_out(wire: &mut v1::Network) {
    keys::spell_out(keys::LIMITS, wire.limits.get_or_insert_default());
    for pool in &mut wire.pools {
        keys::spell_out(keys::POOL, pool);
    }
}

/// Refuses a configuration in which values are missing. A stored configuration must mean the same to every release,
/// whatever the defaults are.
///
/// # Errors
/// Every field that has no value.
pub fn check_complete(wire: &v1::Network) -> Result<(), Vec<NetworkError>> {
    // Keys reach their fields through `&mut` only.
    let mut wire = wire.clone();
    let mut errors = Vec::new();
    let mut complain = |item, fields: Vec<&'static str>| {
        errors.extend(fields.into_iter().map(|field| {
            let message =
                "has no value; set it explicitly, because the store does not apply defaults".to_owned();
            NetworkError { item, field, option: None, message }
        }));
    };
    complain(Item::Global, missing(keys::TIMING, wire.timing.get_or_insert_default()));
    complain(Item::Global, missing(keys::SERVER, &mut wire));
    for (i, pool) in wire.pools.iter_mut().enumerate() {
        complain(Item::Pool(i), missing(keys::POOL, pool));
    }
    for (i, relationship) in wire.relationships.iter_mut().enumerate() {
        complain(Item::Relationship(i), missing(keys::RELATIONSHIP, relationship));
    }
    if let Some(auto) = &mut wire.auto {
        complain(Item::Auto, missing(keys::AUTO, auto));
    }
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

/// Fills in the lifetimes that a pool does not set: from its link first, then from the network. Each bound and each
/// default is inherited by itself.
fn inherit_lifetimes(pool: &mut v1::Pool, from: [Option<v1::Lifetimes>; 2]) {
    let mut bounds = pool.lifetimes.unwrap_or_default();
    for above in from.into_iter().flatten() {
        set(&mut bounds.preferred_min_secs, above.preferred_min_secs);
        set(&mut bounds.preferred_max_secs, above.preferred_max_secs);
        set(&mut bounds.valid_min_secs, above.valid_min_secs);
        set(&mut bounds.valid_max_secs, above.valid_max_secs);
        set(&mut bounds.t1_permille, above.t1_permille);
        set(&mut bounds.t2_permille, above.t2_permille);
        set(&mut pool.preferred_lifetime_secs, above.preferred_secs);
        set(&mut pool.valid_lifetime_secs, above.valid_secs);
    }
    pool.lifetimes = (bounds != v1::Lifetimes::default()).then_some(bounds);
}

/// A pool with only inherited and default values, for the times of fixed leases on a link without pools. The store uses
/// these times when it applies an entry, so changing the defaults for lifetimes or autonomy needs a new format.
pub(super) fn silent_pool(kind: IaKind, above: [Option<v1::Lifetimes>; 2]) -> v1::Pool {
    let mut pool = v1::Pool { kind: v1::IaKind::from(kind).into(), ..Default::default() };
    inherit_lifetimes(&mut pool, above);
    fill_pool(&mut pool);
    pool
}

fn fill_pool(pool: &mut v1::Pool) {
    let is_prefix = pool.kind == i32::from(v1::IaKind::Pd);
    let bounds = pool.lifetimes.unwrap_or_default();
    let within = |secs: u32, min: u32, max: u32| secs.max(min).min(if max == 0 { u32::MAX } else { max });
    if pool.valid_lifetime_secs == 0 {
        let wanted = VALID_SECS.max(pool.preferred_lifetime_secs);
        pool.valid_lifetime_secs = within(wanted, bounds.valid_min_secs, bounds.valid_max_secs);
    }
    if pool.preferred_lifetime_secs == 0 {
        let wanted = PREFERRED_SECS.min(pool.valid_lifetime_secs / 2).max(1);
        pool.preferred_lifetime_secs = within(wanted, bounds.preferred_min_secs, bounds.preferred_max_secs);
    }
    set(&mut pool.autonomy_ms, if is_prefix { AUTONOMY_PREFIX_MS } else { AUTONOMY_ADDRESS_MS });
    fill(keys::POOL, pool);
    if pool.mclt_secs == 0 {
        let plenty = !is_prefix && last_slot(pool).is_some_and(|last| last >= LARGE_SLOTS - 1);
        pool.mclt_secs = if plenty && pool.valid_lifetime_secs != u32::MAX {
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
        pool.range_bits = Some(if in_order { bits.min(IN_ORDER_RANGE_BITS_MAX) } else { bits });
    }
}

fn last_slot(pool: &v1::Pool) -> Option<u64> {
    let (first, last) = convert::ends(pool).ok()?;
    Some(Geometry::new(first, last, pool.length_bits, 0).ok()?.last_slot())
}

fn set<T: Default + PartialEq>(field: &mut T, value: T) {
    if *field == T::default() {
        *field = value;
    }
}
