//! Expands `[auto]` into concrete relationships and rebalances them one step at a time.
//! `leasehold_model::network::auto` chooses the partners.
//!
//! A partner is added or removed only while another one stays that is up and has all the relationship's leases, so no
//! renewal is lost. A step runs when a configuration is applied, when draining starts or stops, and when the leader
//! finds that one is pending.

use crate::machine::rules::deadlines::sessions::may_extend;
use crate::machine::tables::{Cluster, PoolTable, SessionTable};
use leasehold_model::network::auto;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;
use std::collections::BTreeSet;

/// Expands a valid network as written into its concrete form, without assigning ids.
pub(crate) fn expand_valid(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    wire: &v1::Network,
) -> v1::Network {
    if wire.auto.is_none() {
        return wire.clone();
    }

    let before = cluster.network.as_ref().map(|n| n.to_wire());
    let division = shard_division(cluster);
    with_candidates(cluster, sessions, pools, wire, |candidates| {
        auto::expand(wire, before, candidates, division)
    })
}

/// How pools are divided into shards in the cluster's format.
fn shard_division(cluster: &Cluster) -> auto::Division {
    if cluster.format.shards_evenly() {
        auto::Division::Even
    } else {
        auto::Division::PowersOfTwo
    }
}

pub(crate) fn next_rebalance_step(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
) -> Option<v1::Network> {
    let written = cluster.written.as_ref()?;
    let network = cluster.network.as_ref()?;
    with_candidates(cluster, sessions, pools, written, |candidates| {
        auto::next_step(written, network.to_wire(), candidates)
    })
}

fn with_candidates<R>(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    written: &v1::Network,
    f: impl FnOnce(&auto::Candidates<'_>) -> R,
) -> R {
    let listed = written.auto.iter().flat_map(|a| &a.frontends);
    let is_draining = |name: &str| cluster.draining.iter().any(|f| f.as_str() == name);
    let usable: BTreeSet<String> = listed.filter(|name| !is_draining(name)).cloned().collect();
    let up = |server: &str, frontend: &str| {
        FrontendId::new(frontend)
            .is_ok_and(|frontend| is_ready_partner(cluster, sessions, pools, server, &frontend))
    };

    f(&auto::Candidates {
        usable: &usable,
        up: &up,
    })
}

/// Whether a frontend's session may assign leases and has loaded all of a relationship's leases. It acknowledges
/// nothing until it has.
fn is_ready_partner(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    relationship: &str,
    frontend: &FrontendId,
) -> bool {
    let session = sessions
        .current(frontend)
        .and_then(|epoch| sessions.get(&epoch));
    let id = cluster
        .network
        .as_ref()
        .and_then(|n| n.relationships.iter().find(|r| r.name == relationship));
    let joined = id
        .and_then(|r| sessions.relationships.get(&r.id))
        .and_then(|m| m.joined.get(frontend));

    session.zip(joined).is_some_and(|(s, joined)| {
        may_extend(cluster, sessions, pools, s) && s.acked_index >= *joined
    })
}
