//! The status of the cluster and its store nodes, as seen by this node.

use leasehold_proto::v1;
use tonic::Status;

use super::{AdminService, errors, pools, processes, reservations, view, warnings};
use crate::replica::lock;
use crate::service::redirect::not_leader;

impl AdminService {
    pub(super) async fn summary(&self) -> v1::StatusAnswer {
        let reserved = reservations::count(&self.replica).await;
        let metrics = self.node.metrics_now();
        let processes = self.node.processes();
        let mut replica = lock(&self.replica);
        replica.refresh_states();
        let warnings = warnings::all(&replica, &metrics, &processes, &self.older_members(&replica.machine));
        let (cluster, incarnation) = replica.machine.cluster().unwrap_or((&self.cluster, 0));
        let (unconfirmed_leases, unconfirmed_reservations) = replica.machine.unconfirmed();
        v1::StatusAnswer {
            cluster: cluster.to_owned(),
            cluster_id: replica.machine.cluster_id().0,
            data_loss: replica.machine.data_loss().iter().map(Into::into).collect(),
            node: self.name.clone(),
            leader: metrics.leader.map(|l| l.name).unwrap_or_default(),
            term: metrics.term,
            applied_index: replica.machine.applied().0,
            cluster_time_ms: replica.time().as_millis(),
            network_version: replica.machine.network().map_or(0, |n| n.version),
            leases: pools::lease_totals(&replica.machine),
            relationships: view::relationships(&replica),
            incarnation: u32::from(incarnation),
            grants_held_until_ms: replica.machine.grants_held_until().as_millis(),
            frontends_awaited: replica.machine.awaited_frontends().map(ToString::to_string).collect(),
            frontends_handed_over: replica.machine.frontends_handed_over().map(ToString::to_string).collect(),
            pools_not_held: replica.machine.pools_ahead().map(str::to_owned).collect(),
            warnings: warnings.iter().map(|warning| warning.text.clone()).collect(),
            coded_warnings: warnings,
            reservations: reserved.all,
            reservations_waiting: reserved.waiting,
            fixed_leases: reserved.leased,
            unconfirmed_leases,
            unconfirmed_reservations,
            processes: processes::reachable(&replica, processes, &self.name),
        }
    }

    pub(super) fn store_nodes(&self, stale: bool) -> Result<v1::ListStoreNodesAnswer, Status> {
        let metrics = self.node.metrics_now();
        // Only the leader knows each node's progress. Without a leader, any node's view is better than none.
        let other = metrics.leader.as_ref().filter(|_| metrics.leader_id != Some(metrics.raft_id));
        if let Some(leader) = other.filter(|_| !stale) {
            return Err(not_leader(leader));
        }
        // A node that is joining knows no leader yet, and little about the other nodes.
        let is_member =
            metrics.members.iter().any(|member| member.raft_id == metrics.raft_id && member.voter);
        if metrics.leader.is_none() && !is_member && !stale {
            return Err(errors::joining());
        }
        Ok(v1::ListStoreNodesAnswer { nodes: view::store_nodes(&metrics, &self.node.processes()) })
    }
}
