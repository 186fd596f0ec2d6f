//! Turns the machine's views of pools into the messages of `admin.proto`.

use std::collections::BTreeSet;

use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{Epoch, PoolId};
use leasehold_proto::v1;
use leasehold_store_core::machine::{Machine, PoolShare, PoolView};

use super::pool_selection::{Page, Selection, Usage};
use crate::clock;
use crate::replica::{Replica, SharedReplica};

/// Pools that are read while the lock is held.
const POOLS_PER_LOCK: usize = 256;

/// Reads the pools a page at a time, so that the caller can release the lock in between.
pub(crate) struct Pages {
    next: Option<PoolId>,
}

impl Pages {
    pub(crate) fn new() -> Self {
        Self {
            next: Some(PoolId(0)),
        }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.next.is_none()
    }

    pub(crate) fn read(&mut self, machine: &Machine) -> Vec<PoolView> {
        let Some(first) = self.next else {
            return Vec::new();
        };

        let mut views = machine.pool_views_from(first);
        let page = views.by_ref().take(POOLS_PER_LOCK).collect();
        self.next = views.next().map(|view| view.id);
        page
    }
}

/// The requested pool generations, sorted by name and ID, with the latest count of slots set aside.
pub(super) async fn pools(
    replica: &SharedReplica,
    request: &v1::ListPoolsRequest,
) -> v1::ListPoolsAnswer {
    let down = down_sessions(&replica.lock());
    let selection = Selection::of(replica, request, !down.is_empty()).await;

    let mut pools = Vec::new();
    let mut page = Page::new(&request.from_name, request.limit);
    for chunk in selection.pools.chunks(POOLS_PER_LOCK) {
        tokio::task::yield_now().await;

        let replica = replica.lock();
        for pool in chunk {
            if page.includes(pool)
                && let Some(view) = replica.machine.view_of_pool(pool.id)
            {
                page.add(pool, 1);
                pools.push(listed(&replica, &view, Some(&down)));
            }
        }
    }

    let replica = replica.lock();
    add_groups(&replica.machine, &mut pools);
    v1::ListPoolsAnswer {
        pools,
        cluster_time_ms: replica.time().as_millis(),
        clock: replica.wall_clock.readings_for(&[u64::MAX]),
        total_in_use: u64::try_from(selection.total_in_use).unwrap_or(u64::MAX),
    }
}

/// A pool with its slots set aside. Given the sessions that are down, it also has its shares and its withheld space.
fn listed(replica: &Replica, view: &PoolView, down: Option<&BTreeSet<Epoch>>) -> v1::PoolInfo {
    let set_aside = replica.full_pools.set_aside(view.id);
    v1::PoolInfo {
        withheld: down
            .map(|down| withheld(replica, view.id, down))
            .unwrap_or_default(),
        set_aside: set_aside.try_into().unwrap_or(u64::MAX),
        ..info(replica, view, down.is_some())
    }
}

/// All pool generations, sorted by name and ID. Uses only replicated state, so all nodes agree at a given revision.
pub(super) fn committed(replica: &Replica) -> Vec<v1::PoolInfo> {
    let mut pools: Vec<v1::PoolInfo> = replica
        .machine
        .pool_views()
        .map(|view| info(replica, &view, true))
        .collect();
    pools.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
    pools
}

/// Like [`pools`], but cheap enough for every scrape. Counting shares scans a pool's leases, so it is done only where
/// closed ranges or a down frontend may leave too little for new clients.
pub(crate) fn for_metrics(replica: &Replica, views: &[PoolView]) -> Vec<v1::PoolInfo> {
    let down = down_sessions(replica);
    let pools = views.iter().map(|view| {
        let is_at_risk = view.closed > 0 || !down.is_empty();
        let is_tight = is_at_risk
            && (replica.machine.counts_of_pool(view.id)).is_some_and(|counts| {
                Usage::of(replica, view.id, counts, !down.is_empty()).is_tight
            });
        listed(replica, view, is_tight.then_some(&down))
    });
    pools.collect()
}

pub(crate) fn add_groups(machine: &Machine, pools: &mut [v1::PoolInfo]) {
    let groups = machine.pool_groups(pools.iter().map(|pool| PoolId(pool.id)));
    for pool in pools {
        if let Some(group) = groups.get(&PoolId(pool.id)) {
            (*group).clone_into(&mut pool.group);
        }
    }
}

fn info(replica: &Replica, view: &PoolView, with_shares: bool) -> v1::PoolInfo {
    let shares = if with_shares {
        replica.machine.pool_shares(view.id)
    } else {
        Vec::new()
    };
    let bytes = |count: u128| count.to_be_bytes().to_vec();
    let relationship = replica
        .machine
        .network()
        .and_then(|n| n.relationship(view.relationship));
    let pool = replica.machine.pool(view.id);
    let link = pool.and_then(|pool| replica.machine.network()?.link(pool.link));

    // A shrinking pool has slots beyond those that it offers.
    let offered = replica
        .machine
        .network()
        .and_then(|network| network.pool(view.id));
    let geometry = offered
        .map(|pool| &pool.geometry)
        .or(pool.map(|pool| &pool.geometry));

    v1::PoolInfo {
        name: view.name.clone(),
        link_name: link.map(|link| link.name.clone()).unwrap_or_default(),
        first: geometry.map(|geometry| geometry.prefix_at(0).into()),
        last: geometry.map(|geometry| geometry.prefix_at(geometry.last_slot()).into()),
        id: view.id.0,
        relationship: relationship.map(|r| r.name.clone()).unwrap_or_default(),
        retired: view.retired,
        shrinking: view.shrinking,
        renew_only: view.renew_only,
        empty_by_unix_ms: offered.and_then(|pool| pool.empty_by_unix_ms).unwrap_or(0),
        waits_after_restore: view.waits_after_restore,
        restore_hold_until_ms: view.restore_hold_until.as_millis(),
        slots: bytes(view.slots),
        granted: bytes(view.granted),
        closed: bytes(view.closed),
        free: bytes(view.free),
        closed_first_ms: view.closed_until.map_or(0, |until| until.first.as_millis()),
        closed_last_ms: view.closed_until.map_or(0, |until| until.last.as_millis()),
        leases: view
            .leases
            .iter()
            .filter(|(_, count)| *count > 0)
            .map(state_count)
            .collect(),
        set_aside: 0,
        group: String::new(),
        withheld: Vec::new(),
        shares: shares.into_iter().map(share).collect(),
    }
}

/// The open sessions that send no heartbeats. Empty except on the leader.
fn down_sessions(replica: &Replica) -> BTreeSet<Epoch> {
    let manager = &replica.manager;
    let not_live: BTreeSet<_> = manager
        .liveness()
        .filter_map(|(frontend, is_live)| (!is_live).then_some(frontend))
        .collect();

    replica
        .machine
        .sessions()
        .filter(|session| !session.closed && not_live.contains(&session.frontend))
        .map(|session| session.epoch)
        .filter(|epoch| !manager.has_recent_heartbeat(clock::now(), *epoch))
        .collect()
}

fn withheld(replica: &Replica, pool: PoolId, down: &BTreeSet<Epoch>) -> Vec<v1::WithheldSpace> {
    let all = replica.machine.withheld(pool, down).into_iter();
    all.map(|space| v1::WithheldSpace {
        frontend: space.frontend.to_string(),
        count: space.slots.to_be_bytes().to_vec(),
        closed: space.closed,
        until_ms: space.until.as_millis(),
        until_if_declared_ms: space.until_if_declared.as_millis(),
    })
    .collect()
}

fn share(share: PoolShare) -> v1::PoolShare {
    v1::PoolShare {
        frontend: share.frontend.to_string(),
        granted: share.granted,
        free: share.free,
    }
}

/// Lease counts across all pools, in state order.
/// Omits the `replaced` active records, which are counted as fixed leases.
pub(super) fn lease_totals(machine: &Machine, replaced: u64) -> Vec<v1::StateCount> {
    let mut totals = machine.lease_totals();
    for (state, count) in &mut totals {
        if *state == LeaseState::Active {
            *count = count.saturating_sub(replaced);
        }
    }
    totals.iter().map(state_count).collect()
}

fn state_count((state, count): &(LeaseState, u64)) -> v1::StateCount {
    v1::StateCount {
        state: v1::LeaseState::from(*state).into(),
        count: *count,
    }
}
