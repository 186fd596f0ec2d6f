//! Leadership transfer, and the leader lease that it overrides.

use std::time::Duration;

use leasehold_proto::v1;
use leasehold_store_raft::{NodeRole, Timing};

use super::members::{call, until_connected};
use super::support::Cluster;

/// A cluster in which no lease ends and no election timeout passes during a test.
async fn without_timeouts() -> Cluster {
    let timing = Timing {
        silence: Duration::from_secs(3600),
        ..Timing::default()
    };
    let cluster = Cluster::start_timed(&["a", "b", "c"], timing).await;
    cluster.propose(0).await;
    cluster.converged(1).await;
    cluster
}

/// Sends `voter` the request of a candidate that was asked to take over. Returns whether the vote is granted.
pub(crate) async fn grants_transfer(
    cluster: &Cluster,
    voter: &str,
    candidate: &str,
    term: u64,
    transfer_from: Option<v1::RaftBallot>,
) -> bool {
    let own = cluster.nodes[candidate].metrics();
    let request = v1::RaftVoteRequest {
        call: Some(v1::RaftCall {
            from_raft_id: own.raft_id,
            ..call(cluster.nodes[voter].node.raft_id(), candidate)
        }),
        ballot: Some(v1::RaftBallot {
            term,
            raft_id: own.raft_id,
            committed: false,
        }),
        last: own.last_log.map(|index| v1::RaftLogId {
            term: own.term,
            index,
        }),
        leadership_transfer: true,
        transfer_from,
        ..Default::default()
    };

    let config = cluster.config(voter);
    let mut client = until_connected(&config.own_address().unwrap().address).await;
    client.vote(request).await.unwrap().into_inner().granted
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_transfer_does_not_wait_for_the_lease() {
    let cluster = without_timeouts().await;
    let term = cluster.nodes["a"].metrics().term;

    // `c` is not notified of the transfer, so both voters still honour the lease.
    cluster.network.cut("a", "c");
    cluster.nodes["a"].node.transfer_leader("b").await.unwrap();

    let target = &cluster.nodes["b"];
    target
        .until("b leads", |b| b.metrics().role == NodeRole::Leader)
        .await;
    assert_eq!(target.metrics().term, term + 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_transfer_overrides_only_the_lease_of_the_leader_that_requested_it() {
    let cluster = without_timeouts().await;
    let leader = cluster.nodes["a"].metrics();
    let term = leader.term;
    let ballot = |term| {
        Some(v1::RaftBallot {
            term,
            raft_id: leader.raft_id,
            committed: true,
        })
    };

    assert!(!grants_transfer(&cluster, "c", "b", term + 1, ballot(term - 1)).await);
    assert!(grants_transfer(&cluster, "c", "b", term + 1, ballot(term)).await);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn commits_resume_after_a_transfer_to_a_stopped_node() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let leader = cluster.leader().await;
    let target = cluster.follower(&leader);

    cluster.halt(&target).await;
    cluster.nodes[&leader]
        .node
        .transfer_leader(&target)
        .await
        .unwrap();

    cluster.propose(1).await;
    cluster.stop().await;
}
