//! Facts that only the operator can confirm.

use leasehold_proto::v1;

/// The options of `leasehold recover`, whose help explains them.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub lost: Vec<String>,
    pub restore: bool,
    pub reverted: bool,
    pub without_witness: bool,
    pub same_network: bool,
    pub trust_renewals: bool,
    pub open_pools: Vec<String>,
    pub unused_pools: Vec<String>,
    pub without_waiting: bool,
    pub new_cluster: bool,
}

impl Options {
    /// Whether the operator has asked for a takeover, if the store has two nodes.
    #[must_use]
    pub fn asks_for_takeover(&self) -> bool {
        !self.lost.is_empty() && !self.restore && !self.reverted && !self.new_cluster
    }

    #[must_use]
    pub fn opens_pools(&self) -> bool {
        !self.open_pools.is_empty() || !self.unused_pools.is_empty()
    }

    /// Whether any option shortens the wait after a restore.
    #[must_use]
    pub fn has_override(&self) -> bool {
        self.opens_pools() || self.same_network || self.trust_renewals || self.without_waiting
    }

    /// The request that applies these options to a running cluster.
    #[must_use]
    pub fn to_request(&self) -> v1::OverrideWaitRequest {
        v1::OverrideWaitRequest {
            open_pools: self.open_pools.clone(),
            unused_pools: self.unused_pools.clone(),
            same_network: self.same_network,
            trust_renewals: self.trust_renewals,
        }
    }
}
