//! The status of the cluster and its store nodes, as seen by this node.

use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1;
use leasehold_store_raft::NodeMetrics;
use tonic::Status;

use super::{AdminService, errors, pools, processes, reservations, view, warnings};
use crate::replica::Replica;
use crate::service::redirect::not_leader;

/// The part of the status from which health is assessed. `own` is this node's name, and `older` lists the store nodes
/// that are not upgraded yet.
pub(crate) fn health(
    replica: &Replica,
    metrics: &NodeMetrics,
    nodes: view::Processes,
    own: &str,
    older: &[String],
) -> v1::StatusAnswer {
    let warnings = warnings::all(replica, metrics, &nodes, older);
    let held = replica.machine.held_pools();

    // Without a network, any pool that is added would wait.
    let held_until = match replica.machine.network() {
        Some(_) => held.values().copied().max().unwrap_or_default(),
        None => replica.machine.grants_held_until(),
    };

    let held_pool = |(name, until): (&str, ClusterTime)| v1::HeldPool {
        name: name.to_owned(),
        until_ms: until.as_millis(),
    };
    v1::StatusAnswer {
        node: own.to_owned(),
        leader: metrics
            .leader
            .as_ref()
            .map(|leader| leader.name.clone())
            .unwrap_or_default(),
        relationships: view::relationships(replica),
        processes: processes::reachable(replica, nodes, own),
        data_loss: replica.machine.data_loss().iter().map(Into::into).collect(),
        cluster_time_ms: replica.time().as_millis(),
        // Only the current leader dates the states, and the other times lie ahead.
        clock: replica.wall_clock.readings_for(&[u64::MAX]),
        network_version: replica.machine.network().map_or(0, |n| n.version),
        grants_held_until_ms: held_until.as_millis(),
        held_pools: held.into_iter().map(held_pool).collect(),
        lost_leases_until_ms: replica.machine.old_promises_until().as_millis(),
        warnings: warnings
            .iter()
            .map(|warning| warning.text.clone())
            .collect(),
        coded_warnings: warnings,
        hooks: replica.hook_infos(),
        lookups: replica.lookup_infos(),
        ..Default::default()
    }
}

impl AdminService {
    pub(super) async fn summary(&self) -> v1::StatusAnswer {
        let reserved = reservations::count(&self.replica).await;
        let metrics = self.node.metrics_now();
        let processes = self.node.processes();

        let mut replica = self.replica.lock();
        replica.refresh_states();
        let (cluster, incarnation) = replica.machine.cluster().unwrap_or((&self.cluster, 0));
        let (unconfirmed_leases, unconfirmed_reservations) = replica.machine.unconfirmed();
        v1::StatusAnswer {
            cluster: cluster.to_owned(),
            cluster_id: replica.machine.cluster_id().0,
            term: metrics.term,
            applied_index: replica.machine.applied().0,
            leases: pools::lease_totals(&replica.machine, reserved.replaced),
            incarnation: u32::from(incarnation),
            frontends_awaited: replica
                .machine
                .awaited_frontends()
                .map(ToString::to_string)
                .collect(),
            frontends_handed_over: replica
                .machine
                .frontends_handed_over()
                .map(ToString::to_string)
                .collect(),
            pools_not_held: replica
                .machine
                .pools_not_held()
                .map(str::to_owned)
                .collect(),
            reservations: reserved.all,
            reservations_waiting: reserved.waiting,
            fixed_leases: reserved.leased,
            unconfirmed_leases,
            unconfirmed_reservations,
            ..health(
                &replica,
                &metrics,
                processes,
                &self.name,
                &self.older_members(&replica.machine),
            )
        }
    }

    pub(super) fn store_nodes(&self, stale: bool) -> Result<v1::ListStoreNodesAnswer, Status> {
        let metrics = self.node.metrics_now();
        // Only the leader knows each node's progress. Without a leader, any node's view is better than none.
        let is_leader = metrics.leader_id == Some(metrics.raft_id);
        if !is_leader
            && !stale
            && let Some(leader) = &metrics.leader
        {
            return Err(not_leader(leader));
        }

        // A node that is joining knows no leader yet, and little about the other nodes.
        let is_member = metrics
            .members
            .iter()
            .any(|member| member.raft_id == metrics.raft_id && member.voter);
        if metrics.leader.is_none() && !is_member && !stale {
            return Err(errors::joining());
        }

        Ok(v1::ListStoreNodesAnswer {
            nodes: view::store_nodes(&metrics, &self.node.processes()),
        })
    }
}
