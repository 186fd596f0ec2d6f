//! Merges the subnets that repeat a prefix pool, with which Kea lets subscribers keep their prefixes behind any relay.

use std::collections::BTreeMap;

use leasehold_proto::types::Prefix;

use super::classes::is_guarded;
use super::subnet::{Selector, Subnet, read_prefix};
use crate::import::values;

/// Moves such subnets to the link of the first one. That link needs `prefix_per_relay`.
pub(super) fn merge(links: &mut [Vec<Subnet<'_>>]) {
    let mut link_of_pool: BTreeMap<Prefix, usize> = BTreeMap::new();

    for at in 0..links.len() {
        let [subnet] = &links[at][..] else { continue };
        if !is_selected_by_link_address(subnet) {
            continue;
        }

        let pools = subnet.scopes[0].list("pd-pools").iter();
        let pools =
            Vec::from_iter(pools.filter_map(|pool| read_prefix(pool, "prefix", "prefix-len")));
        let target = pools
            .iter()
            .find_map(|pool| link_of_pool.get(pool).copied())
            .unwrap_or(at);
        for pool in pools {
            link_of_pool.entry(pool).or_insert(target);
        }

        if target != at {
            let moved = std::mem::take(&mut links[at]);
            links[target].extend(moved);
            for subnet in &mut links[target] {
                subnet.shares_prefix_pool = true;
            }
        }
    }
}

/// Whether the link-address alone leads to the subnet, and to its addresses if it assigns any.
fn is_selected_by_link_address(subnet: &Subnet<'_>) -> bool {
    let has_addresses = !subnet.scopes[0].list("pools").is_empty();
    let is_usable = |selector: Selector<'_>| match selector {
        Selector::Relay(relay) => {
            subnet.prefix.contains(relay) || !has_addresses && !values::is_link_local(relay)
        }
        Selector::Interface(_) | Selector::InterfaceId(_) => false,
    };

    !is_guarded(subnet.local_scopes())
        && subnet
            .selectors
            .iter()
            .all(|(selector, _)| is_usable(*selector))
}
