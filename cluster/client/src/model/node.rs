//! A store node.

use leasehold_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

/// A store node.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Node {
    pub name: String,
    /// Where other nodes connect to it, as `HOST:PORT`.
    pub address: String,
    /// Changes whenever the node starts with an empty data directory.
    pub raft_id: String,
    /// `leader`, `follower`, `candidate` or `learner`.
    pub role: String,
    pub reachable: bool,
    /// The highest log index known to be replicated to the node.
    pub matched_index: u64,
    /// Its software version. Empty if there is no contact with it.
    pub version: String,
}

impl From<&v1::StoreNodeInfo> for Node {
    fn from(info: &v1::StoreNodeInfo) -> Self {
        let v1::StoreNodeInfo {
            name,
            address,
            raft_id,
            role,
            reachable,
            matched_index,
            version,
        } = info.clone();
        Self {
            name,
            address,
            raft_id: raft_id.to_string(),
            role,
            reachable,
            matched_index,
            version,
        }
    }
}
