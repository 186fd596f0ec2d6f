//! The part of the state on which the plan for a configuration depends. It is small, and can be used without the lock.

use super::rebalance::Availability;
use super::versions::ActiveNetwork;
use crate::machine::format::Format;
use crate::machine::tables::{Cluster, PoolTable, SessionTable};
use leasehold_model::network::{Network, ServerIds};
use leasehold_proto::types::LinkId;
use std::collections::BTreeMap;

/// Equal views give equal plans.
#[derive(Debug, PartialEq)]
pub struct NetworkView {
    pub(super) active: Option<ActiveNetwork>,
    pub(super) format: Format,
    /// The highest id that was assigned to a link, pool or relationship.
    pub(super) last_id: u32,
    pub(super) server_duid_seed: [u8; 16],
    /// By name, the removed links that still have retired pools.
    pub(super) former_links: BTreeMap<String, LinkId>,
    /// By name, the removed relationships.
    pub(super) former_servers: BTreeMap<String, ServerIds>,
    pub(super) availability: Availability,
}

impl NetworkView {
    pub(crate) fn of(cluster: &Cluster, sessions: &SessionTable, pools: &PoolTable) -> Self {
        let identity = cluster.identity.as_ref();
        Self {
            active: ActiveNetwork::of(cluster),
            format: cluster.format,
            last_id: cluster.next_id,
            server_duid_seed: identity.map(|it| it.server_duid_seed).unwrap_or_default(),
            former_links: former_links(cluster, pools),
            former_servers: former_servers(sessions),
            availability: Availability::of(cluster, sessions, pools),
        }
    }

    pub(super) fn network(&self) -> Option<&Network> {
        self.active.as_ref().map(|active| active.concrete.as_ref())
    }

    pub(crate) fn next_version(&self) -> u64 {
        self.network().map_or(0, |network| network.version) + 1
    }
}

fn former_links(cluster: &Cluster, pools: &PoolTable) -> BTreeMap<String, LinkId> {
    let mut ids = BTreeMap::new();
    if !cluster.format.has_stable_ids() {
        return ids;
    }

    let is_active = |name| {
        let network = cluster.network.as_ref();
        network.is_some_and(|network| network.link_named(name).is_some())
    };
    for state in pools.unsettled() {
        if state.retired.is_some() && !is_active(&state.wire.link) {
            let link = state.pool.link;
            let id = ids.entry(state.wire.link.clone()).or_insert(link);
            *id = link.max(*id);
        }
    }
    ids
}

/// Of several relationships with one name, the one that was created last counts.
fn former_servers(sessions: &SessionTable) -> BTreeMap<String, ServerIds> {
    let mut servers = BTreeMap::new();
    for (id, members) in sessions.relationships.iter() {
        if let Some((name, duid)) = &members.former {
            let ids = ServerIds {
                relationship: *id,
                duid: duid.clone(),
            };
            servers.insert(name.clone(), ids);
        }
    }
    servers
}
