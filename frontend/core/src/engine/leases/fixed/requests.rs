//! Requests single hosts from the store while a new session is still loading them.

use leasehold_model::host::HostKey;
use leasehold_model::session::{HOST_KEYS_MAX, ToStore};
use leasehold_proto::v1::QueryTag;
use std::collections::BTreeSet;

/// Maximum requests per load. Further clients are served when it has finished.
const REQUESTS_MAX: usize = 65_536;

/// The requests of one load. `QueryTag::client` is the hash of a request's keys.
#[derive(Debug, Default)]
pub(crate) struct HostRequests {
    answered: BTreeSet<u64>,
    unsent: Vec<ToStore>,
    count: usize,
}

impl HostRequests {
    /// Whether the hosts with these keys are known. The event stream keeps them current.
    pub(crate) fn is_answered(&self, keys_hash: u64) -> bool {
        self.answered.contains(&keys_hash)
    }

    /// Queues a request, and returns whether it is within the limits.
    pub(in crate::engine::leases) fn add(&mut self, tag: QueryTag, keys: Vec<HostKey>) -> bool {
        if self.count >= REQUESTS_MAX || keys.len() > HOST_KEYS_MAX {
            return false;
        }
        self.count += 1;
        self.unsent.push(ToStore::HostRequest { tag, keys });
        true
    }

    pub(super) fn mark_answered(&mut self, tag: QueryTag) {
        self.answered.insert(tag.client);
    }

    pub(in crate::engine::leases) fn drain(&mut self, out: &mut Vec<ToStore>) {
        out.append(&mut self.unsent);
    }
}
