//! Redirects a caller to the leader.

use leasehold_store_raft::NodeAddress;
use tonic::Status;
use tonic::metadata::AsciiMetadataValue;

/// The metadata key that carries the leader's address in a redirect.
pub const LEADER_METADATA: &str = "leasehold-leader";

/// A redirect, with the leader's address in the metadata.
pub(super) fn not_leader(leader: &NodeAddress) -> Status {
    let mut status =
        Status::failed_precondition(format!("this store node is not the leader: the leader is {leader}"));
    if let Ok(address) = AsciiMetadataValue::try_from(leader.address.as_str()) {
        status.metadata_mut().insert(LEADER_METADATA, address);
    }
    status
}
