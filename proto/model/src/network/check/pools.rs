//! Validates pool geometry, lifetimes and addresses.

use super::checker::{Checker, check_name, id_or_position};
use super::clients::check_class_names;
use super::lifetimes;
use super::options::options;
use super::overlaps::{any_contains, outermost};
use super::relationships::PoolOwner;
use crate::network::defaults::{IN_ORDER_RANGE_BITS_MAX, MCLT_SECS_MAX, lifetime_bounds};
use crate::network::error::Item;
use crate::network::model::Link;
use crate::options::stored_options;
use crate::pool::{Exclude, Geometry, Pool};
use hashbrown::{HashMap, HashSet};
use leasehold_proto::convert;
use leasehold_proto::time::Lifetime;
use leasehold_proto::timers::TimerSettings;
use leasehold_proto::types::{FrontendId, IaKind, LinkId, PoolId, RelationshipId};
use leasehold_proto::v1;
use std::time::Duration;

/// Pools with at most this many addresses or prefixes have a reserve if none is configured.
const DEFAULT_RESERVE_SLOTS_MAX: u64 = 65_536;
/// A third for each of the two partners. The store keeps the last third for the partner that needs it.
const RESERVE_PERMILLE: u16 = 333;

pub(super) fn check_pools(
    c: &mut Checker,
    wire: &v1::Network,
    links: &[Link],
    owner: &PoolOwner<'_>,
) -> Vec<(usize, Pool)> {
    let mut names = HashSet::with_capacity(wire.pools.len());
    let mut pools = Vec::with_capacity(wire.pools.len());
    let tables = lifetimes::Tables::new(wire);
    let mut by_name = HashMap::with_capacity(links.len());
    for link in links {
        by_name
            .entry(link.name.as_str())
            .or_insert_with(|| (link, outermost(&link.prefixes)));
    }

    for (i, p) in wire.pools.iter().enumerate() {
        let item = Item::Pool(i);
        // Shards created by the store are named `POOL#NUMBER`.
        let is_shard = |(pool, shard): &(&str, &str)| {
            wire.auto.is_none() && FrontendId::new(pool).is_ok() && shard.parse::<u8>().is_ok()
        };
        match p.name.split_once('#').filter(is_shard) {
            Some(_) if names.insert(p.name.as_str()) => {}
            _ => check_name(c, item, &p.name, &mut names),
        }

        let link = by_name.get(p.link.as_str());
        if link.is_none() {
            let known = links.iter().map(|link| link.name.as_str());
            c.unknown(item, "link", ("link", &p.link), known);
        }

        let auto_assigned = wire.auto.is_some().then_some(RelationshipId(0));
        let relationship = owner.get(p.name.as_str()).copied().or(auto_assigned);
        if relationship.is_none() {
            c.fail(
                item,
                "name",
                format!(
                    "pool `{}` is not in any relationship; set `relationship` on its link, add it to a \
                     relationship's `pools`, or add [auto]",
                    p.name
                ),
            );
        }

        lifetimes::check_pool(c, item, &tables, p);
        check_times(c, item, p);
        let kind = IaKind::try_from(p.kind)
            .map_err(|e| c.fail(item, "kind", e.to_string()))
            .ok();
        let geometry = geometry(c, item, p);
        let (Some((link, prefixes)), Some(relationship), Some(kind), Some(geometry)) =
            (link, relationship, kind, geometry)
        else {
            continue;
        };

        if kind == IaKind::Na && geometry.length_bits() != 128 {
            c.fail(
                item,
                "addresses",
                "an address pool must have a prefix length of 128",
            );
        }
        if kind == IaKind::Na
            && !any_contains(prefixes, geometry.first_bits(), geometry.last_bits())
        {
            c.fail(
                item,
                "addresses",
                format!(
                    "is not within a prefix of link `{}`, so clients could not use these addresses",
                    link.name
                ),
            );
        }

        options(c, item, p.options.as_ref());
        check_class_names(c, item, &p.classes);
        check_exclude(c, item, p, kind);
        if p.allocator() == v1::Allocator::InOrder
            && u32::from(geometry.range_bits()) > IN_ORDER_RANGE_BITS_MAX
        {
            let max = 1u32 << IN_ORDER_RANGE_BITS_MAX;
            c.fail(
                item,
                "range_size",
                format!("must be at most {max} with the `in-order` allocator"),
            );
        }

        pools.push((
            i,
            pool(
                p,
                id_or_position(p.id, i),
                link.id,
                relationship,
                kind,
                geometry,
            ),
        ));
    }
    pools
}

fn pool(
    wire: &v1::Pool,
    id: u32,
    link: LinkId,
    relationship: RelationshipId,
    kind: IaKind,
    geometry: Geometry,
) -> Pool {
    let unlimited = wire.autonomy_ms == u64::MAX;
    let lifetimes = wire.lifetimes.unwrap_or_default();
    let renew_only = wire.renew_only || wire.empty_by_unix_ms != 0;

    Pool {
        id: PoolId(id),
        name: wire.name.clone(),
        link,
        relationship,
        kind,
        geometry,
        preferred: Lifetime::from_wire(wire.preferred_lifetime_secs),
        valid: Lifetime::from_wire(wire.valid_lifetime_secs),
        mclt: Lifetime::from_wire(wire.mclt_secs),
        autonomy: if unlimited {
            Duration::MAX
        } else {
            Duration::from_millis(wire.autonomy_ms)
        },
        commit_wait_ms: wire.commit_wait_ms,
        decline_quarantine: Duration::from_secs(u64::from(wire.decline_quarantine_secs)),
        preferred_bounds: lifetime_bounds(
            wire.preferred_lifetime_secs,
            lifetimes.preferred_min_secs,
            lifetimes.preferred_max_secs,
        ),
        valid_bounds: lifetime_bounds(
            wire.valid_lifetime_secs,
            lifetimes.valid_min_secs,
            lifetimes.valid_max_secs,
        ),
        timers: TimerSettings::from_wire(&lifetimes),
        options: stored_options(wire.options.as_ref()),
        classes: wire.classes.clone(),
        reserve_permille: match wire.reserve_permille {
            _ if renew_only => 0,
            Some(permille) => u16::try_from(permille).unwrap_or(1000),
            None if geometry.last_slot() < DEFAULT_RESERVE_SLOTS_MAX => RESERVE_PERMILLE,
            None => 0,
        },
        renew_only,
        empty_by_unix_ms: (wire.empty_by_unix_ms != 0).then_some(wire.empty_by_unix_ms),
        in_order: wire.allocator() == v1::Allocator::InOrder,
        affinity: Duration::from_secs(u64::from(wire.affinity_secs.unwrap_or(0))),
        free_leases_kept: wire.free_leases_kept,
        cache_permille: wire.cache_permille.unwrap_or(0).min(1000),
        exclude: exclude(wire),
    }
}

fn exclude(wire: &v1::Pool) -> Option<Exclude> {
    let raw = wire.exclude?;
    Some(Exclude {
        len_bits: u8::try_from(raw.length_bits).ok()?,
        subnet: raw.subnet,
    })
}

/// Converts a stored pool generation, which may no longer be in the configuration.
///
/// # Errors
/// Fails if its bounds, geometry or kind are invalid.
pub fn stored_pool(
    wire: &v1::Pool,
    link: LinkId,
    relationship: RelationshipId,
) -> Result<Pool, convert::ConvertError> {
    let (first, last) = convert::pool_bounds(wire)?;
    let geometry = Geometry::new(first, last, wire.length_bits, wire.range_bits.unwrap_or(0))
        .map_err(|e| convert::ConvertError::Network(e.to_string()))?;
    Ok(pool(
        wire,
        wire.id,
        link,
        relationship,
        wire.kind.try_into()?,
        geometry,
    ))
}

fn check_times(c: &mut Checker, item: Item, p: &v1::Pool) {
    if p.mclt_secs == 0 || p.mclt_secs > MCLT_SECS_MAX {
        c.fail(item, "mclt", "must be from 1s to 366d");
    }
    if p.reserve_permille.is_some_and(|permille| permille > 1000) {
        c.fail(item, "reserve", "must be from 0 to 1 (the whole pool)");
    }
    if p.empty_by_unix_ms != 0
        && Lifetime::from_wire(p.valid_lifetime_secs)
            .finite_secs()
            .is_none()
    {
        c.fail(
            item,
            "empty_by",
            "needs a finite valid lifetime, because clients with infinite leases never renew",
        );
    }
    if p.autonomy_ms == 0 {
        c.fail(
            item,
            "autonomy",
            "must be greater than 0, or frontends could not assign any leases",
        );
    }
}

/// PD-08: the excluded prefix must be longer than the delegated one and lie in it.
fn check_exclude(c: &mut Checker, item: Item, p: &v1::Pool, kind: IaKind) {
    let Some(exclude) = p.exclude else { return };
    if kind != IaKind::Pd {
        c.fail(
            item,
            "exclude_length",
            "applies only to pools with `prefixes`; remove it",
        );
        return;
    }

    let Some(subnet_bits) = exclude
        .length_bits
        .checked_sub(p.length_bits)
        .filter(|bits| *bits > 0)
    else {
        c.fail(
            item,
            "exclude_length",
            "must be greater than the delegated length",
        );
        return;
    };

    if exclude.length_bits > 128 {
        c.fail(item, "exclude_length", "must be at most 128");
    } else if exclude.subnet.checked_shr(subnet_bits).unwrap_or(0) != 0 {
        let message = format!(
            "must be less than 2^{subnet_bits}, the number of subnets of that length in a delegated prefix"
        );
        c.fail(item, "exclude_subnet", message);
    }
}

fn geometry(c: &mut Checker, item: Item, p: &v1::Pool) -> Option<Geometry> {
    let field = if p.kind == i32::from(v1::IaKind::Pd) {
        "prefixes"
    } else {
        "addresses"
    };
    let Ok((first, last)) = convert::pool_bounds(p) else {
        c.fail(item, field, "is missing; expected a prefix or `first-last`");
        return None;
    };
    Geometry::new(first, last, p.length_bits, p.range_bits.unwrap_or(0))
        .map_err(|e| c.fail(item, field, e.to_string()))
        .ok()
}
