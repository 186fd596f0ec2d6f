//! Gathers each store node's view of the cluster, and the leader's view of frontends and pools.

use std::collections::BTreeSet;

use futures::future::join_all;
use leasehold_client::health::Snapshot;
use leasehold_client::{AdminError, StoreAccess};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::process::unix_ms;

use crate::doctor::node::reach;

/// One store node's local view.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeResponse {
    pub(super) address: String,
    pub(super) status: v1::StatusAnswer,
    pub(super) nodes: Vec<v1::StoreNodeInfo>,
    /// The local wall-clock time just before and after the status RPC.
    pub(super) between_unix_ms: (u64, u64),
}

/// An address that could not be queried.
#[derive(Clone, Debug)]
pub(super) struct UnreachableNode {
    pub(super) address: String,
    pub(super) why: String,
    pub(super) remedy: String,
    pub(super) kind: ExitKind,
}

#[derive(Debug)]
pub(super) struct ClusterScan {
    /// One for each node.
    pub(super) responses: Vec<NodeResponse>,
    pub(super) unreachable: Vec<UnreachableNode>,
    /// Empty if the leader did not list them. Used only to refine remedies.
    pub(super) frontends: Vec<v1::FrontendInfo>,
    pub(super) pools: Result<v1::ListPoolsAnswer, String>,
}

impl ClusterScan {
    /// Queries the nodes in the profile, then any remaining members.
    pub(super) async fn gather(access: &StoreAccess) -> Self {
        let pools = Err("no leader is reachable".to_owned());
        let mut scan = Self {
            responses: Vec::new(),
            unreachable: Vec::new(),
            frontends: Vec::new(),
            pools,
        };
        scan.query_all(access, access.known_addresses().into_iter().collect())
            .await;

        let members = scan
            .best()
            .map(|best| best.nodes.as_slice())
            .unwrap_or_default();
        let remaining = members.iter().filter(|member| {
            scan.response_from(&member.name).is_none()
                && !access.known_addresses().contains(&member.address)
        });
        let remaining = remaining.map(|member| member.address.clone()).collect();
        scan.query_all(access, remaining).await;

        if let Some(leader) = scan
            .leader()
            .map(|leader| single_node(access, &leader.address))
        {
            let request = v1::ListFrontendsRequest {
                stale: true,
                latest: false,
            };
            let frontends = leader
                .call(async |mut store| store.list_frontends(request).await)
                .await;
            scan.frontends = frontends
                .map(|response| response.frontends)
                .unwrap_or_default();

            let request = v1::ListPoolsRequest {
                stale: true,
                short_of_space: true,
                ..Default::default()
            };
            let pools = leader
                .call(async |mut store| store.list_pools(request.clone()).await)
                .await;
            scan.pools = pools.map_err(|error| why(&error));
        }
        scan
    }

    async fn query_all(&mut self, access: &StoreAccess, addresses: BTreeSet<String>) {
        let responses = addresses.into_iter().map(|address| async move {
            match query(access, &address).await {
                Ok(response) => Ok(response),
                Err(error) => Err(diagnose(access, address, error).await),
            }
        });

        for response in join_all(responses).await {
            match response {
                Ok(response) if self.response_from(&response.status.node).is_some() => {}
                Ok(response) => self.responses.push(response),
                Err(unreachable) => self.unreachable.push(unreachable),
            }
        }
    }

    pub(super) fn response_from(&self, node: &str) -> Option<&NodeResponse> {
        self.responses
            .iter()
            .find(|response| response.status.node == node)
    }

    /// The leader of the latest term. A partitioned node may still claim to lead an earlier one.
    pub(super) fn leader(&self) -> Option<&NodeResponse> {
        let term = self
            .responses
            .iter()
            .map(|response| response.status.term)
            .max()?;
        self.responses
            .iter()
            .find(|response| response.is_leader() && response.status.term == term)
    }

    /// The leader, or else the node with the highest applied index.
    pub(super) fn best(&self) -> Option<&NodeResponse> {
        self.leader().or_else(|| {
            self.responses
                .iter()
                .max_by_key(|response| response.status.applied_index)
        })
    }

    /// Whether a node follows a leader that this machine cannot reach.
    pub(super) fn has_hidden_leader(&self) -> bool {
        let follows_one = |NodeResponse { status, nodes, .. }: &NodeResponse| {
            self.response_from(&status.leader).is_none()
                && nodes
                    .iter()
                    .any(|node| node.name == status.leader && node.reachable)
        };
        self.leader().is_none() && self.responses.iter().any(follows_one)
    }

    /// The input of the health model, or `None` if no node responded.
    pub(super) fn snapshot(&self) -> Option<Snapshot> {
        let NodeResponse {
            mut status,
            mut nodes,
            ..
        } = self.best()?.clone();

        // Only a leader tracks the other nodes and collects their warnings.
        if self.leader().is_none() {
            status.leader.clear();
            for node in nodes.iter_mut() {
                node.reachable = self.response_from(&node.name).is_some();
            }
            let mut seen = BTreeSet::new();
            let warnings = self
                .responses
                .iter()
                .flat_map(|response| response.status.coded_warnings.clone());
            status.coded_warnings = warnings
                .filter(|warning| seen.insert(warning.text.clone()))
                .collect();
        }

        let clocks = self
            .clocks()
            .into_iter()
            .filter_map(|(name, ahead)| Some((name.to_owned(), ahead?)));
        Some(Snapshot {
            status,
            nodes,
            frontends: self.frontends.clone(),
            pools: self.pools.clone().unwrap_or_default().pools,
            clocks: Some(clocks.collect()),
            // The profile has a separate check.
            profile: Vec::new(),
        })
    }

    /// How many milliseconds each clock is ahead of this machine's, where known.
    pub(super) fn clocks(&self) -> Vec<(&str, Option<i128>)> {
        let Some(best) = self.best() else {
            return Vec::new();
        };

        let mut clocks = vec![("this machine", Some(0))];
        for v1::StoreNodeInfo { name, .. } in &best.nodes {
            let ahead = self
                .response_from(name)
                .and_then(|response| response.clock_ahead_ms(Role::Store, name));
            clocks.push((name.as_str(), ahead));
        }

        let partners = best
            .status
            .relationships
            .iter()
            .flat_map(|r| [&r.primary, &r.secondary]);
        for name in partners
            .filter(|name| !name.is_empty())
            .collect::<BTreeSet<_>>()
        {
            clocks.push((name.as_str(), best.clock_ahead_ms(Role::Frontend, name)));
        }
        clocks
    }
}

impl NodeResponse {
    pub(super) fn is_leader(&self) -> bool {
        self.status.node == self.status.leader
    }

    /// The store members and, optionally, the configured frontends, each with its latest report to this node.
    pub(super) fn processes(&self, with_frontends: bool) -> Vec<(&str, Option<&v1::ProcessInfo>)> {
        let partners = self
            .status
            .relationships
            .iter()
            .flat_map(|r| [&r.primary, &r.secondary]);
        let frontends = partners
            .filter(|name| with_frontends && !name.is_empty())
            .map(|name| (Role::Frontend, name));
        let all: BTreeSet<_> = self
            .nodes
            .iter()
            .map(|node| (Role::Store, &node.name))
            .chain(frontends)
            .collect();
        all.into_iter()
            .map(|(role, name)| (name.as_str(), self.process_info(role, name)))
            .collect()
    }

    /// How far a process's clock is ahead of this machine's. A time within the duration of the RPC counts as 0.
    fn clock_ahead_ms(&self, role: Role, name: &str) -> Option<i128> {
        let time = self.process_info(role, name)?.unix_ms;
        let (before, after) = self.between_unix_ms;
        (time > 0).then(|| i128::from(time) - i128::from(time.min(after).max(before)))
    }

    pub(super) fn process_info(&self, role: Role, name: &str) -> Option<&v1::ProcessInfo> {
        let mut processes = self.status.processes.iter();
        processes
            .find(|process| process.role == role.as_str() && process.name == name)?
            .info
            .as_ref()
    }
}

fn single_node(access: &StoreAccess, address: &str) -> StoreAccess {
    StoreAccess::new(vec![address.to_owned()], access.security().clone()).sticky()
}

async fn query(access: &StoreAccess, address: &str) -> Result<NodeResponse, AdminError> {
    let node = single_node(access, address);
    let request = v1::ListStoreNodesRequest { stale: true };
    let nodes = node
        .call(async |mut store| store.list_store_nodes(request).await)
        .await?
        .nodes;

    let before = unix_ms();
    let status = node
        .call(async |mut store| store.status(v1::StatusRequest { stale: true }).await)
        .await?;
    Ok(NodeResponse {
        address: address.to_owned(),
        status,
        nodes,
        between_unix_ms: (before, unix_ms()),
    })
}

/// `AdminError` keeps only the text of a connection error, so this reconnects to find the cause.
async fn diagnose(access: &StoreAccess, address: String, error: AdminError) -> UnreachableNode {
    let probed = reach::probe(access.security(), &address, access.expected_server()).await;
    let remedy = probed.map_or_else(|| reach::remedy(&address, None), |(_, remedy)| remedy);
    UnreachableNode {
        address,
        why: why(&error),
        remedy,
        kind: Failure::from(error).kind,
    }
}

/// The error message without the address, since only one node was queried.
fn why(error: &AdminError) -> String {
    match error {
        AdminError::Unreachable { tried, .. } | AdminError::Unavailable { tried, .. } => tried
            .last()
            .map(|attempt| attempt.why.clone())
            .unwrap_or_default(),
        other => other.to_string(),
    }
}
