//! Redirects a caller to the leader.

use leasehold_proto_grpc::unavailable::LEADER_METADATA;
use leasehold_store_raft::NodeAddress;
use tonic::Status;
use tonic::metadata::AsciiMetadataValue;

/// A redirect, with the leader's address in the metadata.
pub(super) fn not_leader(leader: &NodeAddress) -> Status {
    let mut status = Status::failed_precondition(format!(
        "this store node is not the leader: the leader is {leader}"
    ));
    if let Ok(address) = AsciiMetadataValue::try_from(leader.address.as_str()) {
        status.metadata_mut().insert(LEADER_METADATA, address);
    }
    status
}
