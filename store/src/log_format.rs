//! What the log can hold in each format.
//!
//! During an upgrade, the leader keeps writing the old format until every store node supports the new one. It must not
//! propose what that format lacks, because older nodes would stop or diverge.

use leasehold_proto::v1;
use leasehold_store_core::machine::{
    FORMAT_ATOMIC_HOSTS, FORMAT_HOOKS, FORMAT_LINES, FORMAT_LOOKUPS, FORMAT_RANDOM_RANGES,
    FORMAT_REQUEST_EVENTS, FORMAT_SAMPLES, FORMAT_SECOND, FORMAT_VERSION,
};

/// Every change to networks or hosts needs this format. Older nodes would drop fields and diverge.
pub(crate) const FORMAT_NETWORK_FIELDS: u32 = 4;
/// Nodes with an older format cannot parse `urlencode()`, so they would refuse what the others apply.
const FORMAT_URLENCODE: u32 = 6;

/// Whether this is the newest format that this binary supports.
pub(crate) fn is_current(format: u32) -> bool {
    format == FORMAT_VERSION
}

pub(crate) fn has_network_fields(format: u32) -> bool {
    format >= FORMAT_NETWORK_FIELDS
}

pub(crate) fn has_events(format: u32) -> bool {
    format >= FORMAT_SECOND
}

pub(crate) fn has_audit_records(format: u32) -> bool {
    format >= FORMAT_SECOND
}

pub(crate) fn has_membership_changes(format: u32) -> bool {
    format >= FORMAT_SECOND
}

/// Whether every node recognises the label that identifies the cluster in a caller's position.
pub(crate) fn has_cluster_labels(format: u32) -> bool {
    format > FORMAT_SECOND
}

/// Whether entries carry random bytes, from which the machine chooses ranges in very large pools.
pub(crate) fn has_entropy(format: u32) -> bool {
    format >= FORMAT_RANDOM_RANGES
}

pub(crate) fn has_samples(format: u32) -> bool {
    format >= FORMAT_SAMPLES
}

/// Whether hook events distinguish a Request for an existing lease from a Renew.
pub(crate) fn has_request_events(format: u32) -> bool {
    format >= FORMAT_REQUEST_EVENTS
}

/// Whether networks and hosts can use `identify_by` and the other settings that release 0.4.0 added.
pub(crate) fn has_lines(format: u32) -> bool {
    format >= FORMAT_LINES
}

pub(crate) fn has_urlencode(format: u32) -> bool {
    format >= FORMAT_URLENCODE
}

/// Whether one command can change several hosts, either all or none of them.
pub(crate) fn has_atomic_host_changes(format: u32) -> bool {
    format >= FORMAT_ATOMIC_HOSTS
}

pub(crate) fn can_store_hook(format: u32, settings: &v1::HookSettings) -> bool {
    if settings.accounting {
        format >= FORMAT_LOOKUPS
    } else {
        format >= FORMAT_HOOKS
    }
}
