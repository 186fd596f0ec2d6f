//! Error messages of the `Admin` service. They identify things by name, never by internal ID.

use std::collections::BTreeSet;
use std::sync::Arc;

use leasehold_model::network::Network;
use leasehold_proto::reconfigure::ReconfigureMessage;
use leasehold_proto_grpc::unavailable::Unavailable;
use leasehold_store_core::machine::Outcome;
use leasehold_store_raft::{MemberMetrics, NodeMetrics, NodeRole, ProposeError};
use tonic::Status;

use super::view::is_reachable;
use crate::service::redirect::not_leader;

pub(super) fn split_brain(rival: &str) -> String {
    format!(
        "this store node and {rival} have committed different entries, so addresses may have been assigned twice, and \
         frontends are refused. Leave the frontends running and run `leasehold recover`"
    )
}

/// There is no leader, or it has no quorum. Lists the nodes known to be unreachable.
pub(super) fn no_quorum(metrics: &NodeMetrics) -> Status {
    if let Some(rival) = &metrics.rival {
        return Status::unavailable(split_brain(rival));
    }
    if let Some(blocked) = &metrics.blocked {
        return Status::unavailable(blocked.to_string());
    }

    let own = |m: &MemberMetrics| m.raft_id == metrics.raft_id;
    let voters: Vec<&MemberMetrics> = metrics.members.iter().filter(|m| m.voter).collect();
    let needed = voters.len() / 2 + 1;
    let (reachable, mut missing): (Vec<&MemberMetrics>, Vec<&MemberMetrics>) = voters
        .iter()
        .copied()
        .partition(|m| is_reachable(metrics, m));

    let advice = match voters.iter().find(|m| !own(m)) {
        Some(other) if voters.len() == 2 && metrics.is_voter() => format!(
            "if {0} stays off or has lost its disk, run `leasehold recover --lost {0}`",
            other.node.name
        ),
        _ => "if their data is lost, run `leasehold recover`".to_owned(),
    };

    if metrics.role != NodeRole::Leader && reachable.len() >= needed.min(voters.len()) {
        let mut others: Vec<&str> = voters
            .iter()
            .filter(|m| !own(m))
            .map(|m| m.node.name.as_str())
            .collect();
        others.sort_unstable();
        return match others.is_empty() {
            true => Status::unavailable(
                "this store node has not joined a cluster yet: it is waiting for the other nodes listed \
                 under [[store.node]]. If all of them are running, run `leasehold recover`",
            ),
            false => Unavailable::Election.status(format!(
                "no store node leads the cluster: try again in a second. If this persists, fewer than \
                 {needed} of {} store nodes are up and connected: check {}; {advice}",
                voters.len(),
                others.join(", ")
            )),
        };
    }

    if reachable.len() >= needed {
        return Unavailable::Election.status(
            "the store nodes did not agree in time because of a slow disk or a network interruption: try \
             again",
        );
    }

    missing.sort_by(|a, b| a.node.name.cmp(&b.node.name));
    let missing: Vec<&str> = missing.iter().map(|m| m.node.name.as_str()).collect();
    Status::unavailable(format!(
        "no quorum: {} of {} store nodes {} reachable, {needed} are needed; missing: {}; {advice}",
        reachable.len(),
        voters.len(),
        if reachable.len() == 1 { "is" } else { "are" },
        missing.join(", ")
    ))
}

/// This node is still joining, and knows too little about the others.
pub(super) fn joining() -> Status {
    Status::unavailable(
        "this store node is joining the cluster: try another node, or try again shortly",
    )
}

/// Like [`no_quorum`], but suggests a stale read, which any node can serve.
pub(super) fn no_quorum_to_read(metrics: &NodeMetrics) -> Status {
    let why = no_quorum(metrics);
    let message = format!(
        "{}; use `--stale` to read this node's local state",
        why.message()
    );
    Status::with_metadata(why.code(), message, why.metadata().clone())
}

/// A change failed, or its outcome is unknown.
pub(super) fn not_committed(error: &ProposeError, metrics: &NodeMetrics) -> Status {
    let mib = |bytes: &usize| bytes.div_ceil(1 << 20);
    match error {
        ProposeError::NotLeader { leader: Some(leader) } if metrics.leader.is_some() => not_leader(leader),
        ProposeError::NotLeader { .. } => no_quorum(metrics),
        ProposeError::TooLarge { bytes, limit } => Status::invalid_argument(format!(
            "the change is too large: {} MiB, and the limit is {} MiB",
            mib(bytes),
            mib(limit)
        )),
        ProposeError::Unknown => Unavailable::OutcomeUnknown.status(
            "the leader changed, so the request may or may not have been applied: take a look before \
             asking again",
        ),
        ProposeError::Stopped(reason) => stopped(reason),
    }
}

/// Lists the nodes that still have to be upgraded.
pub(super) fn older_members(names: &[String]) -> String {
    format!(
        "upgrade incomplete: some changes are blocked until all store nodes run this release; {} \
         {} not upgraded or not reachable",
        names.join(", "),
        if names.len() == 1 { "is" } else { "are" }
    )
}

/// The node is stopping.
pub(super) fn stopped(reason: &str) -> Status {
    Unavailable::OutcomeUnknown.status(format!(
        "requests are refused while this store node stops ({reason}): try another node"
    ))
}

/// Maximum number of names listed in a message.
const NAMES_MAX: usize = 8;

/// A not-found error that lists the available names, or the shards of a sharded pool.
pub(super) fn unknown<'n>(kind: &str, name: &str, known: impl Iterator<Item = &'n str>) -> Status {
    let known: BTreeSet<&str> = known.collect();
    let is_shard = |other: &&&str| **other != name && super::view::matches_pool(other, name);
    let shards: Vec<&str> = known.iter().filter(is_shard).copied().collect();
    if !shards.is_empty() {
        return Status::not_found(format!(
            "`{name}` is split into shards: specify one of {}",
            name_list(&shards)
        ));
    }

    let known: Vec<&str> = known.into_iter().collect();
    Status::not_found(match known.is_empty() {
        true => format!("there is no {kind} `{name}`; none exists yet"),
        false => format!(
            "there is no {kind} `{name}`; available: {}",
            name_list(&known)
        ),
    })
}

/// Formats the first few names and a count of the rest.
pub(super) fn name_list(names: &[&str]) -> String {
    let more = names.len().saturating_sub(NAMES_MAX);
    let shown = names
        .iter()
        .take(NAMES_MAX)
        .copied()
        .collect::<Vec<_>>()
        .join(", ");
    if more == 0 {
        shown
    } else {
        format!("{shown} and {more} more")
    }
}

pub(super) fn unknown_link(network: Option<&Arc<Network>>, name: &str) -> Status {
    unknown(
        "link",
        name,
        network
            .into_iter()
            .flat_map(|n| n.links.iter().map(|l| l.name.as_str())),
    )
}

pub(super) fn unknown_pool(network: Option<&Arc<Network>>, name: &str) -> Status {
    unknown(
        "pool",
        name,
        network
            .into_iter()
            .flat_map(|n| n.pools.iter().map(|p| p.name.as_str())),
    )
}

/// Explains why a network version is unavailable. `retained` lists the available versions, oldest first.
pub(super) fn no_version(
    wanted: u64,
    active: u64,
    retained: impl DoubleEndedIterator<Item = u64>,
) -> String {
    let retained: Vec<u64> = retained.collect();
    let before = retained.iter().rev().find(|number| **number < wanted);
    match (before, retained.first()) {
        _ if wanted > active => {
            format!(
                "there is no version {wanted} of the network configuration: the current version is {active}"
            )
        }
        (Some(before), _) => {
            format!("version {wanted} was created automatically by [auto]: use version {before}")
        }
        (None, Some(first)) => {
            format!(
                "version {wanted} of the network configuration is no longer retained: the oldest is {first}"
            )
        }
        (None, None) => {
            "earlier network versions are retained only once all store nodes run this release"
                .to_owned()
        }
    }
}

/// An outcome that does not match the command.
pub(super) fn unexpected(outcome: &Outcome) -> Status {
    match outcome {
        Outcome::NotBootstrapped | Outcome::RestoreIncomplete => {
            Status::unavailable("the cluster is still bootstrapping: try again")
        }
        _ => Status::internal(
            "unexpected result from the store: check that all store nodes run the same release",
        ),
    }
}

/// Describes the message that a Reconfigure requests.
pub(super) fn message(message: ReconfigureMessage) -> &'static str {
    match message {
        ReconfigureMessage::Renew => "a Renew",
        ReconfigureMessage::Rebind => "a Rebind",
        ReconfigureMessage::InformationRequest => "an Information-request",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_store_raft::NodeAddress;
    use std::time::Duration;

    fn metrics(role: NodeRole, seen_ago: &[Option<u64>]) -> NodeMetrics {
        let members = seen_ago.iter().enumerate().map(|(n, secs)| MemberMetrics {
            raft_id: 5_399_123_456_789 + n as u64,
            node: NodeAddress {
                name: format!("store-{}", n + 1),
                address: format!("store-{n}.example.net:7547"),
            },
            voter: true,
            matched: None,
            lag_entries: None,
            seen_ago: secs.map(Duration::from_secs),
        });
        NodeMetrics {
            raft_id: 5_399_123_456_789,
            role,
            members: members.collect(),
            ..Default::default()
        }
    }

    #[test]
    fn unknown_name_error_lists_available_names() {
        let names = ["lan#0", "lan#1", "guests"];
        let text = |name: &str| {
            unknown("pool", name, names.into_iter())
                .message()
                .to_owned()
        };
        assert_eq!(
            text("lan"),
            "`lan` is split into shards: specify one of lan#0, lan#1"
        );
        assert_eq!(
            text("la"),
            "there is no pool `la`; available: guests, lan#0, lan#1"
        );
        assert_eq!(
            unknown("link", "x", std::iter::empty()).message(),
            "there is no link `x`; none exists yet"
        );
        let many: Vec<String> = (0..20).map(|n| format!("{n:02}")).collect();
        assert!(
            unknown("pool", "x", many.iter().map(String::as_str))
                .message()
                .ends_with("07 and 12 more")
        );
    }

    #[test]
    fn no_quorum_error_lists_missing_nodes() {
        let alone = no_quorum(&metrics(NodeRole::Leader, &[None, Some(40), None]));
        assert_eq!(
            alone.message(),
            "no quorum: 1 of 3 store nodes is reachable, 2 are needed; missing: store-2, store-3; if their \
             data is lost, run `leasehold recover`"
        );
        let mut follower = metrics(NodeRole::Follower, &[None, None, None]);
        follower.unreached = ["store-2".to_owned(), "store-3".to_owned()].into();
        assert_eq!(
            no_quorum(&follower).message(),
            alone.message(),
            "independent of the node's role"
        );
        assert!(
            no_quorum_to_read(&follower)
                .message()
                .contains("; use `--stale`")
        );
        let two_of_five = no_quorum(&metrics(
            NodeRole::Leader,
            &[None, Some(0), None, None, Some(9)],
        ));
        assert_eq!(
            two_of_five.message(),
            "no quorum: 2 of 5 store nodes are reachable, 3 are needed; missing: store-3, store-4, store-5; if their \
             data is lost, run `leasehold recover`"
        );
        let slow = no_quorum(&metrics(NodeRole::Leader, &[None, Some(0), Some(0)]));
        assert!(slow.message().contains("did not agree in time"), "{slow}");
        let leaderless = no_quorum(&metrics(NodeRole::Candidate, &[None, None, None]));
        assert!(
            leaderless.message().contains("check store-2, store-3"),
            "{leaderless}"
        );
        assert!(
            no_quorum(&metrics(NodeRole::Learner, &[]))
                .message()
                .contains("not joined a cluster yet")
        );
    }
}
