//! A membership of exactly two voters, as one of them sees it.

use std::sync::atomic::Ordering;

use leasehold_proto::v1;
use leasehold_proto_grpc::tls::is_certificate_refusal;
use leasehold_store_core::election::Standing;

use super::commit::commit_change;
use crate::config::NodeAddress;
use crate::inner::Inner;
use crate::metrics::{self, NodeRole};
use crate::network::probe;
use crate::standing;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The same on both nodes, and different for every membership entry of every cluster.
    pub id: String,
    pub partner: NodeAddress,
    pub partner_id: u64,
    pub has_quorum: bool,
}

/// `None` unless the log's last membership has one set of voters, which are this node and one other.
pub(crate) fn current(inner: &Inner) -> Option<Pair> {
    let stored = metrics::latest_membership(&inner.raft);
    let entry = stored.log_id().as_ref()?;
    let [voters] = stored.membership().get_joint_config().as_slice() else {
        return None;
    };
    if voters.len() != 2 || !voters.contains(&inner.raft_id) {
        return None;
    }

    let partner_id = *voters.iter().find(|id| **id != inner.raft_id)?;
    let low = partner_id.min(inner.raft_id);
    let high = partner_id.max(inner.raft_id);

    let status = metrics::current(&inner.raft);
    let has_quorum = match status.role {
        NodeRole::Leader => status.has_quorum(),
        _ => status.leader_id.is_some() && !inner.leader_lost.load(Ordering::Relaxed),
    };
    Some(Pair {
        id: format!("{low:x}-{high:x}-{}-{}", entry.leader_id.term, entry.index),
        partner: stored.membership().get_node(&partner_id)?.clone(),
        partner_id,
        has_quorum,
    })
}

/// The partner's answer to a probe.
#[derive(Clone, Debug)]
pub struct PartnerAnswer {
    /// Whether this node has every entry that the partner knows to be committed.
    pub is_caught_up: bool,
    /// `None` if the partner has no witness, or has left the pair.
    pub witness: Option<v1::RaftWitnessReport>,
}

/// `None` if the partner does not answer, or has lost its data.
pub(crate) async fn ask_partner(inner: &Inner, pair: &Pair) -> Option<PartnerAnswer> {
    let answer = probe::query(&inner.channels, &pair.partner).await.ok()?;
    if answer.raft_id != pair.partner_id {
        return None;
    }

    let position = answer.position.unwrap_or_default();
    let standing = standing::hear(inner, &pair.partner.name, position).await;
    Some(PartnerAnswer {
        is_caught_up: standing == Standing::Current,
        witness: answer.witness.filter(|_| answer.pair == pair.id),
    })
}

/// Why the partner is not lost. If it refuses this node, it may have taken over and replaced it.
pub(crate) async fn sign_of_life(inner: &Inner, pair: &Pair) -> Option<String> {
    let name = &pair.partner.name;
    match probe::query(&inner.channels, &pair.partner).await {
        Ok(answer) if answer.raft_id == pair.partner_id => Some(format!(
            "{name} is running and has its data, so it is not lost"
        )),
        Err(status) if is_certificate_refusal(status.message()) => Some(format!(
            "{name} is running, so it is not lost: {}. If this machine was replaced, disable its services",
            status.message()
        )),
        _ => None,
    }
}

/// Leader only: commits the same membership again, which gives the pair a new ID.
pub(crate) async fn renew(inner: &Inner) {
    let _guard = inner.membership_lock.lock().await;
    // The caller retries while the ID is unchanged.
    let _ = commit_change(inner, openraft::ChangeMembers::AddNodes([].into())).await;
}
