//! Previews a configuration's effect on clients.
//!
//! Each step runs under the lock, so it scans only the parts of pools that change.
//!
//! Not reported: a `leases_per_link` below current usage, pool leases that hosts give up for fixed ones, and clients
//! that move because another restricted pool admits them.

use crate::machine::tables::{Cluster, LeaseTable, PoolState, PoolTable, ReservationTable};
use leasehold_model::host::Host;
use leasehold_model::network::{Network, resolved_hosts};
use leasehold_model::pool::Pool;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{Duid, IaKind, LinkId, PoolId, Prefix};
use leasehold_proto::{convert, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The addresses of a pool in the new configuration, and its server's DUID.
struct NewPool<'w> {
    first: u128,
    last: u128,
    server: Option<&'w Duid>,
    /// Empty if the pool is open to all clients.
    classes: &'w [String],
}

/// By link, kind and length, in the order of addresses.
type NewPools<'w> = BTreeMap<(LinkId, IaKind, u8), Vec<NewPool<'w>>>;

/// Pools that are compared in one step.
const POOLS_PER_STEP: usize = 2048;

/// Finds the active pools whose leases would end or move to another server under a valid configuration.
pub struct Preview<'w> {
    offers: NewPools<'w>,
    same_classes: BTreeSet<&'w str>,
    /// The links and kinds of leases that get their first pool that is open to every new client.
    newly_open: BTreeSet<(LinkId, IaKind)>,
    /// The hosts in the new file and the renumbered ones, until the first step has counted their leases.
    hosts: Vec<v1::Host>,
    reserved: BTreeMap<PoolId, u64>,
    next_pool: PoolId,
    changes: Vec<v1::PoolChange>,
}

impl<'w> Preview<'w> {
    /// Indexes the planned configuration, which needs no state.
    #[must_use]
    pub fn new(old: &'w Network, planned: &'w Network, renumbered: &[[Arc<Host>; 2]]) -> Self {
        let new = planned.to_wire();
        let mut hosts = resolved_hosts(new).into_owned();
        for [_, after] in renumbered {
            hosts.push(after.as_ref().into());
        }

        Self {
            offers: new_pools(planned),
            same_classes: same_classes(old, new),
            newly_open: &open_pools(planned) - &open_pools(old),
            hosts,
            reserved: BTreeMap::new(),
            next_pool: PoolId(0),
            changes: Vec::new(),
        }
    }

    /// Compares the next pools. Returns whether any remain.
    pub(crate) fn step(
        &mut self,
        cluster: &Cluster,
        pools: &PoolTable,
        leases: &LeaseTable,
        reservations: &ReservationTable,
    ) -> bool {
        let hosts = std::mem::take(&mut self.hosts);
        self.reserved
            .extend(newly_reserved(leases, reservations, &hosts));

        let no_classes = BTreeSet::new();
        for (visited, (id, state)) in pools.range(self.next_pool..).enumerate() {
            if visited == POOLS_PER_STEP {
                self.next_pool = *id;
                return true;
            }
            if state.retired.is_some() {
                continue;
            }

            // Clients that no longer match their pool's classes stay in it unless another pool is open to them.
            let link = (state.pool.link, state.pool.kind);
            let same_classes = if self.newly_open.contains(&link) {
                &no_classes
            } else {
                &self.same_classes
            };
            let offered = self
                .offers
                .get(&shape(&state.pool))
                .map_or(&[][..], Vec::as_slice);

            let change = v1::PoolChange {
                reserved: self.reserved.get(id).copied().unwrap_or(0),
                ..pool_change(cluster, pools, leases, state, offered, same_classes)
            };
            if change.run_out + change.other_server + change.by_class + change.reserved > 0 {
                self.changes.push(change);
            }
        }
        false
    }

    /// The affected pools, once all steps have run.
    #[must_use]
    pub fn into_changes(self) -> Vec<v1::PoolChange> {
        self.changes
    }
}

/// The classes whose tests are unchanged.
fn same_classes<'w>(old: &Network, new: &'w v1::Network) -> BTreeSet<&'w str> {
    let old = old.to_wire().classes.iter();
    let old: BTreeMap<&str, _> = old
        .map(|class| (class.name.as_str(), (&class.tests, &class.test)))
        .collect();

    let mut has_changed = false;
    let same = new.classes.iter().filter(|class| {
        let is_same = old.get(class.name.as_str()) == Some(&(&class.tests, &class.test));
        has_changed |= !is_same;
        // An expression may refer to an earlier class.
        is_same && !(has_changed && class.test.contains("member"))
    });
    same.map(|class| class.name.as_str()).collect()
}

/// For each pool, the number of active leases on addresses that hosts newly reserve. A lease of a client
/// with the host's DUID does not count.
fn newly_reserved(
    leases: &LeaseTable,
    reservations: &ReservationTable,
    hosts: &[v1::Host],
) -> BTreeMap<PoolId, u64> {
    // A renumbered host of the file is listed twice.
    let by_name: BTreeMap<_, _> = hosts.iter().map(|host| (&host.name, host)).collect();

    let mut counts = BTreeMap::new();
    for host in by_name.values() {
        let fixed = host
            .fixed
            .iter()
            .chain(&host.resolved)
            .filter_map(|raw| convert::prefix(raw).ok());
        for prefix in fixed.filter(|prefix| reservations.shared(*prefix).is_none()) {
            let around = leases.covering(prefix.bits());
            let from = around.map_or(prefix, |lease| lease.prefix);
            for lease in leases
                .range(from..)
                .take_while(|lease| lease.prefix.bits() <= prefix.last_bits())
            {
                if lease.state == LeaseState::Active
                    && lease.without_extra().binding.duid.as_bytes() != host.duid
                {
                    *counts.entry(lease.pool).or_default() += 1;
                }
            }
        }
    }
    counts
}

/// `offered` lists the new pools with the same link and lease kind.
fn pool_change(
    cluster: &Cluster,
    pools: &PoolTable,
    leases: &LeaseTable,
    state: &PoolState,
    offered: &[NewPool<'_>],
    same_classes: &BTreeSet<&str>,
) -> v1::PoolChange {
    let id = state.pool.id;
    let geometry = &state.pool.geometry;
    let end = geometry.prefix_at(state.offered_last_slot).last_bits();

    let before = cluster
        .network
        .as_ref()
        .and_then(|n| n.relationship(state.pool.relationship));
    let before = before.map(|relationship| &relationship.server_duid);

    let mut run_out = 0;
    let mut other_server = 0;
    let mut by_class = 0;

    // The first address not yet accounted for.
    let mut next = Some(geometry.first_bits());
    let start = offered.partition_point(|successor| successor.last < geometry.first_bits());
    for successor in &offered[start..] {
        let Some(from) = next.filter(|from| *from <= end) else {
            break;
        };
        if successor.last < from || successor.first > end {
            continue;
        }

        if successor.first > from {
            run_out += active_between(pools, leases, id, from, successor.first - 1);
        }

        let first = successor.first.max(from);
        let last = successor.last.min(end);
        if before != successor.server {
            other_server += active_between(pools, leases, id, first, last);
        }

        let stays = |class: &String| {
            successor.classes.contains(class) && same_classes.contains(class.as_str())
        };
        let admitted = &state.pool.classes;
        if !successor.classes.is_empty() && (admitted.is_empty() || !admitted.iter().all(stays)) {
            by_class += active_between(pools, leases, id, first, last);
        }

        next = successor.last.checked_add(1);
    }

    if let Some(from) = next.filter(|from| *from <= end) {
        run_out += active_between(pools, leases, id, from, end);
    }

    let active = leases.of_pool(id).in_state(LeaseState::Active);
    v1::PoolChange {
        pool: state.pool.name.clone(),
        leases: active,
        run_out,
        other_server,
        by_class,
        reserved: 0,
    }
}

fn new_pools(planned: &Network) -> NewPools<'_> {
    let mut offers = NewPools::new();
    for pool in &planned.pools {
        let relationship = planned.relationship(pool.relationship);
        offers.entry(shape(pool)).or_default().push(NewPool {
            first: pool.geometry.first_bits(),
            last: pool.geometry.last_bits(),
            server: relationship.map(|relationship| &relationship.server_duid),
            classes: &pool.classes,
        });
    }

    for pools in offers.values_mut() {
        pools.sort_unstable_by_key(|pool| pool.first);
    }
    offers
}

fn active_between(
    pools: &PoolTable,
    leases: &LeaseTable,
    pool: PoolId,
    first: u128,
    last: u128,
) -> u64 {
    let Some(state) = pools.get(&pool) else {
        return 0;
    };
    let geometry = &state.pool.geometry;
    if first <= geometry.first_bits() && last >= geometry.last_bits() {
        return leases.of_pool(pool).in_state(LeaseState::Active);
    }

    let length = u32::from(geometry.length_bits());
    let from = Prefix::containing(first, length).unwrap_or(Prefix::address(first));
    let between = leases.range(from..=Prefix::address(last));
    let active = between.filter(|lease| lease.pool == pool && lease.state == LeaseState::Active);
    u64::try_from(active.count()).unwrap_or(u64::MAX)
}

/// The links and kinds of leases that have a pool open to every new client.
fn open_pools(network: &Network) -> BTreeSet<(LinkId, IaKind)> {
    let pools = network.pools.iter();
    let open = pools.filter(|pool| pool.classes.is_empty() && !pool.renew_only);
    open.map(|pool| (pool.link, pool.kind)).collect()
}

/// The link, kind and prefix length, which a pool must share with another to inherit its leases.
fn shape(pool: &Pool) -> (LinkId, IaKind, u8) {
    (pool.link, pool.kind, pool.geometry.length_bits())
}
