//! Declares the JSON form of each field whose Protobuf type does not determine it.
//!
//! Every `bytes` field of a route must be listed. An integer that is not listed is a plain number.

pub(super) const ADDRESS: &[&str] = &[
    "AddressSpan.first",
    "AddressSpan.last",
    "FindHoldingsRequest.address",
    "LeaseSelection.address",
    "LeaseSelection.link_address",
    "ListNamesRequest.address",
    "ListRangesRequest.first",
    "NameRow.address",
    "RangeInfo.first",
    "RangeInfo.last",
    "Registration.address",
    "RelayData.peer_address",
    "RelayData.source_address",
    "RelayPath.link_address",
    "RelayPath.peer_address",
    "RelayPath.relay",
    "RepeatNames.addresses",
    "TracedClient.peer",
];

pub(super) const CLUSTER_TIME: &[&str] = &[
    "ConflictInfo.at_ms",
    "ConflictInfo.lost_valid_until_ms",
    "HeldPool.until_ms",
    "PoolInfo.closed_first_ms",
    "PoolInfo.closed_last_ms",
    "PoolInfo.restore_hold_until_ms",
    "Registration.since_ms",
    "Registration.valid_until_ms",
    "RelationshipStatus.since_ms",
    "StatusAnswer.grants_held_until_ms",
    "StatusAnswer.lost_leases_until_ms",
    "WithheldSpace.until_if_declared_ms",
    "WithheldSpace.until_ms",
];

/// Numbers that may exceed the 53 bits that JavaScript keeps.
pub(super) const DECIMAL: &[&str] = &[
    "AuditRecord.id",
    "Holder.client_interface",
    "PoolInfo.closed",
    "PoolInfo.free",
    "PoolInfo.granted",
    "PreviousSession.cluster_id",
    "PreviousSession.handover_from",
    "StatusAnswer.cluster_id",
    "StoreNodeInfo.raft_id",
    "WithheldSpace.count",
];

pub(super) const DUID: &[&str] = &[
    "ConflictInfo.kept_duid",
    "ConflictInfo.lost_duid",
    "FindHoldingsRequest.duid",
    "Holder.duid",
    "ImportedLease.duid",
    "LeaseSelection.duid",
    "ListRegistrationsRequest.duid",
    "LookupClientAnswer.duid",
    "NameRow.duid",
    "ReconfigureRequest.duid",
    "Registration.duid",
    "TracedClient.duid",
    "WaitInfo.contender_duid",
    "WaitInfo.holder_duid",
];

pub(super) const HEX: &[&str] = &[
    "LeaseSelection.relay_id",
    "ListChangesAnswer.next",
    "ListChangesRequest.after",
    "ListNamesAnswer.next",
    "ListNamesRequest.after",
    "ListRegistrationsAnswer.next",
    "ListRegistrationsRequest.after",
    "RelayData.relay_chain",
];

/// Fields that mean nothing to callers, or that a resource presents differently.
pub(super) const HIDDEN: &[&str] = &[
    "AuditRecord.previous_hosts",
    "EventInfo.at_ms",
    "EventPiece.cluster_time_ms",
    "FrontendInfo.closed",
    "FrontendInfo.current",
    "FrontendInfo.declared_down",
    "FrontendInfo.ended",
    "FrontendInfo.heard",
    "FrontendInfo.live",
    "FrontendInfo.proven_gone",
    "FrontendInfo.removed",
    "HeldLease.duid",
    "HeldLease.iaid",
    "HeldLease.info",
    "HeldLease.kind",
    "HeldLease.link",
    "HeldLease.link_address",
    "HeldLease.name",
    "HeldLease.path",
    "HeldLease.pool",
    "HeldLease.prefix",
    "HeldLease.silent_ms",
    "HeldLease.silent_secs",
    "ListConflictsAnswer.clock",
    "ListConflictsAnswer.cluster_time_ms",
    "ListEventsAnswer.cluster_time_ms",
    "ListPoolsAnswer.clock",
    "ListPoolsAnswer.cluster_time_ms",
    "ListRegistrationsAnswer.clock",
    "ListRegistrationsAnswer.cluster_time_ms",
    "NameRow.link",
    "ProcessInfo.settings",
    "PoolInfo.first",
    "PoolInfo.last",
    "PoolInfo.link_name",
    "PoolInfo.slots",
    "PoolPiece.cluster_time_ms",
    "PreviousSession.cluster_time_ms",
    "Registration.link",
    "Registration.unix_secs",
    "StatusAnswer.clock",
    "StatusAnswer.cluster_time_ms",
    "VersionNote.origin",
];

pub(super) const MAC: &[&str] = &[
    "FindHoldingsRequest.mac",
    "ImportedLease.hardware_address",
    "RelayPath.link_layer",
    "TracedClient.link_layer",
];

pub(super) const RELAY_OPTION: &[&str] = &["RelayPath.interface_id", "RelayPath.subscriber_id"];

pub(super) const REMOTE_ID: &[&str] = &["LeaseSelection.remote_id", "RelayPath.remote_id"];

pub(super) const UNIX_MILLIS: &[&str] = &[
    "AuditRecord.unix_ms",
    "Change.at_unix_ms",
    "Change.since_unix_ms",
    "Change.until_unix_ms",
    "EventInfo.unix_ms",
    "FindHoldingsAnswer.recorded_from_unix_ms",
    "Holding.from_unix_ms",
    "Holding.until_unix_ms",
    "LeasePiece.unix_ms",
    "PoolInfo.empty_by_unix_ms",
    "ProcessInfo.unix_ms",
    "Sample.unix_ms",
    "TimeSpan.from_unix_ms",
    "TimeSpan.until_unix_ms",
    "VersionNote.at_unix_ms",
    "WatchLeasesRequest.since_unix_ms",
];

pub(super) const UNIX_SECONDS: &[&str] = &[
    "CredentialInfo.expires_unix_secs",
    "TokenInfo.created_unix_secs",
    "TokenInfo.expires_unix_secs",
];
