//! A pool and its usage.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use leasehold_model::network::auto::configured_name;
use leasehold_proto::types::Prefix;
use leasehold_proto::{convert, v1};
use leasehold_store_formats::history::format_timestamp;
use schemars::JsonSchema;
use serde::Serialize;

use crate::view::non_empty;

/// A pool. Counts are of addresses or delegated prefixes, as decimal text, since a pool may have 2^64.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Pool {
    /// The name from the network file or, if `auto` has split the pool, that of a part, such as `lan#0`.
    pub name: String,
    /// The name of its link. `null` if the link has been removed.
    pub link: Option<String>,
    /// The addresses that it covers, as a prefix or as `FIRST-LAST`.
    pub addresses: Option<String>,
    /// The length of its delegated prefixes. `null` for an address pool.
    pub delegated_length: Option<u8>,
    /// How many addresses or prefixes it offers.
    pub size: String,
    /// How many are leased, reserved, or waiting to be freed.
    pub in_use: String,
    /// `size` minus `in_use`. This includes space that is closed.
    pub available: String,
    /// When its last lease is to have ended. `null` unless it is being emptied.
    pub empty_by: Option<String>,
}

impl From<&v1::PoolInfo> for Pool {
    fn from(info: &v1::PoolInfo) -> Self {
        let [first, last] =
            [&info.first, &info.last].map(|end| convert::prefix(end.as_ref()?).ok());
        let size = count(&info.slots);
        let in_use = in_use(info);

        Self {
            name: info.name.clone(),
            link: non_empty(&info.link_name),
            addresses: first
                .zip(last)
                .map(|(first, last)| span_text(first.bits(), last.last_bits())),
            delegated_length: first.map(Prefix::len_bits).filter(|length| *length < 128),
            size: size.to_string(),
            in_use: in_use.to_string(),
            available: size.saturating_sub(in_use).to_string(),
            empty_by: match info.empty_by_unix_ms {
                0 => None,
                unix_ms => format_timestamp(unix_ms),
            },
        }
    }
}

fn span_text(first: u128, last: u128) -> String {
    match Prefix::new(first, (first ^ last).leading_zeros()) {
        Ok(whole) if whole.last_bits() == last => whole.to_string(),
        _ => format!(
            "{}-{}",
            Ipv6Addr::from_bits(first),
            Ipv6Addr::from_bits(last)
        ),
    }
}

/// Decodes one of the 16-byte counts of a pool.
#[must_use]
pub fn count(bytes: &[u8]) -> u128 {
    <[u8; 16]>::try_from(bytes).map_or(0, u128::from_be_bytes)
}

/// The number of addresses or prefixes unavailable to new clients.
#[must_use]
pub fn in_use(pool: &v1::PoolInfo) -> u128 {
    let is_free = |state| matches!(state, v1::LeaseState::Free | v1::LeaseState::FreeBackup);
    let leased = pool
        .leases
        .iter()
        .filter(|of| !is_free(of.state()))
        .map(|of| of.count);
    leased.chain([pool.set_aside]).map(u128::from).sum()
}

/// The pools of the network file by name, each as the sum of the parts into which `auto` has split it.
#[must_use]
pub fn merge_pools(pools: &[v1::PoolInfo]) -> BTreeMap<&str, v1::PoolInfo> {
    let mut merged = BTreeMap::new();
    for part in pools.iter().filter(|pool| !pool.retired) {
        let name = configured_name(&part.name);
        merged
            .entry(name)
            .and_modify(|sum| add(sum, part))
            .or_insert_with(|| v1::PoolInfo {
                name: name.to_owned(),
                ..part.clone()
            });
    }
    merged
}

/// A pool of the network file. A part of one, or a pool that has been removed, is known only by its own name.
#[must_use]
pub fn pool_named(pools: &[v1::PoolInfo], name: &str) -> Option<v1::PoolInfo> {
    let name = name.to_lowercase();
    let exact = pools.iter().filter(|pool| pool.name == name);
    merge_pools(pools)
        .remove(name.as_str())
        .or_else(|| exact.min_by_key(|pool| pool.retired).cloned())
}

fn add(sum: &mut v1::PoolInfo, part: &v1::PoolInfo) {
    for (sum, part) in [
        (&mut sum.slots, &part.slots),
        (&mut sum.granted, &part.granted),
        (&mut sum.closed, &part.closed),
        (&mut sum.free, &part.free),
    ] {
        *sum = count(sum)
            .saturating_add(count(part))
            .to_be_bytes()
            .to_vec();
    }

    let address = |end: &Option<v1::Prefix>| end.as_ref().map(|end| count(&end.address));
    if address(&part.first) < address(&sum.first) {
        sum.first.clone_from(&part.first);
    }
    if address(&part.last) > address(&sum.last) {
        sum.last.clone_from(&part.last);
    }

    if part.relationship != sum.relationship {
        sum.relationship.clear();
    }

    // Keep the earliest time. Zero means that the part has no closed range.
    if sum.closed_first_ms == 0 || (1..sum.closed_first_ms).contains(&part.closed_first_ms) {
        sum.closed_first_ms = part.closed_first_ms;
    }
    sum.closed_last_ms = sum.closed_last_ms.max(part.closed_last_ms);
    sum.restore_hold_until_ms = sum.restore_hold_until_ms.max(part.restore_hold_until_ms);
    sum.shrinking |= part.shrinking;
    sum.waits_after_restore |= part.waits_after_restore;
    sum.set_aside = sum.set_aside.saturating_add(part.set_aside);
    sum.withheld.extend_from_slice(&part.withheld);

    for leases in &part.leases {
        match sum
            .leases
            .iter_mut()
            .find(|known| known.state == leases.state)
        {
            Some(known) => known.count += leases.count,
            None => sum.leases.push(*leases),
        }
    }

    for share in &part.shares {
        match sum
            .shares
            .iter_mut()
            .find(|known| known.frontend == share.frontend)
        {
            Some(known) => {
                known.granted += share.granted;
                known.free += share.free;
            }
            None => sum.shares.push(share.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_pool_add_up() {
        let part = |name: &str, first: &str, last: &str, active| v1::PoolInfo {
            name: name.to_owned(),
            first: Some(first.parse::<Prefix>().unwrap().into()),
            last: Some(last.parse::<Prefix>().unwrap().into()),
            slots: 128u128.to_be_bytes().to_vec(),
            leases: vec![v1::StateCount {
                state: v1::LeaseState::Active.into(),
                count: active,
            }],
            ..Default::default()
        };
        let parts = [
            part("homes#1", "2001:db8:0:8000::/56", "2001:db8:0:ff00::/56", 5),
            part("homes#0", "2001:db8::/56", "2001:db8:0:7f00::/56", 1),
            v1::PoolInfo {
                retired: true,
                ..part("homes", "2001:db8:9::1", "2001:db8:9::80", 9)
            },
        ];
        let pool = Pool::from(&merge_pools(&parts)["homes"]);
        assert_eq!(
            (pool.addresses.as_deref(), pool.delegated_length),
            (Some("2001:db8::/48"), Some(56))
        );
        assert_eq!(
            [pool.size, pool.in_use, pool.available],
            ["256", "6", "250"]
        );
        assert_eq!(
            Pool::from(&parts[2]).addresses.unwrap(),
            "2001:db8:9::1-2001:db8:9::80"
        );
    }
}
