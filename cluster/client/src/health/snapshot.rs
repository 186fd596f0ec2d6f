//! The input of the health model.

use leasehold_proto::v1;

use crate::{AdminError, StoreAccess};

/// The cluster as one store node, normally the leader, sees it.
#[derive(Debug, Default)]
pub struct Snapshot {
    pub status: v1::StatusAnswer,
    pub nodes: Vec<v1::StoreNodeInfo>,
    pub frontends: Vec<v1::FrontendInfo>,
    pub pools: Vec<v1::PoolInfo>,
    /// Warnings about the caller's certificate.
    pub profile: Vec<v1::Warning>,
    /// Clock offsets that the caller measured, in milliseconds. They replace the times reported in `status`.
    pub clocks: Option<Vec<(String, i128)>>,
}

impl Snapshot {
    /// Fetches only the pools that can lead to a finding.
    pub async fn fetch(access: &StoreAccess, stale: bool) -> Result<Self, AdminError> {
        let pools = v1::ListPoolsRequest {
            stale,
            short_of_space: true,
            ..Default::default()
        };
        Self::fetch_with(access, pools).await
    }

    pub async fn fetch_with(
        access: &StoreAccess,
        pools: v1::ListPoolsRequest,
    ) -> Result<Self, AdminError> {
        let stale = pools.stale;
        let status = access
            .call(async |mut store| store.status(v1::StatusRequest { stale }).await)
            .await?;

        // Without a leader, only stale reads can succeed.
        let stale = stale || status.leader.is_empty();
        let request = v1::ListStoreNodesRequest { stale };
        let nodes = access
            .call(async |mut store| store.list_store_nodes(request).await)
            .await?
            .nodes;

        let request = v1::ListFrontendsRequest {
            stale,
            latest: false,
        };
        let frontends = access
            .call(async |mut store| store.list_frontends(request).await)
            .await?
            .frontends;

        let request = v1::ListPoolsRequest { stale, ..pools };
        let pools = access
            .call(async |mut store| store.list_pools(request.clone()).await)
            .await?
            .pools;

        Ok(Self {
            status,
            nodes,
            frontends,
            pools,
            profile: access.security().warnings(),
            clocks: None,
        })
    }

    /// The store nodes that count towards quorum.
    pub fn voters(&self) -> impl Iterator<Item = &v1::StoreNodeInfo> {
        self.nodes.iter().filter(|node| node.role != "learner")
    }
}
