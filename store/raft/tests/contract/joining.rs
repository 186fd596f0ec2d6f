//! An administrator adds a node when the log is purged and the state is large.

use std::collections::BTreeMap;

use leasehold_store_raft::{Change, ChangeError, NodeRole};

use super::counter::BULK;
use super::support::{Cluster, TestNode, until};

/// 3 MiB in total, or 12 snapshot chunks.
const ROWS: u8 = 48;
const ROW_BYTES: usize = 64 << 10;

fn bulk(node: &TestNode) -> BTreeMap<Vec<u8>, Vec<u8>> {
    node.counter.lock().bulk.clone()
}

fn restores(node: &TestNode) -> u32 {
    node.counter.lock().restores
}

/// Makes the state large and waits for all nodes to purge those entries. Returns the number of payloads proposed.
async fn fill_and_purge(cluster: &Cluster) -> u64 {
    for row in 0..ROWS {
        cluster
            .commit([BULK, &vec![row; ROW_BYTES]].concat().into())
            .await;
    }

    let last = cluster.nodes[&cluster.leader().await]
        .node
        .metrics_now()
        .last_log;
    let total = 50;
    for n in 0..total {
        cluster.propose(n).await;
    }
    cluster.converged(total).await;

    for node in cluster.nodes.values() {
        node.node.snapshot().await.unwrap();
        node.until("the large entries are purged", |node| {
            node.metrics().purged >= last
        })
        .await;
    }
    total
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn node_joins_via_a_large_snapshot_despite_sender_failure() {
    let mut cluster = Cluster::start_steady(&["a", "b", "c"]).await;
    let total = fill_and_purge(&cluster).await;
    let state = bulk(&cluster.nodes["a"]);
    assert_eq!(state.len(), usize::from(ROWS));

    // Every transfer fails after a few chunks, until the first leader has died.
    cluster.network.limit("d", 1 << 20);
    let newcomer = cluster.launch_new_node("d").await;
    cluster.complete(&Change::Add(newcomer.clone())).await;
    until("a snapshot transfer fails", || {
        cluster.network.exhausted() > 0
    })
    .await;
    let leader = || {
        cluster
            .nodes
            .iter()
            .find(|(_, node)| node.metrics().role == NodeRole::Leader)
    };
    until("a leader", || leader().is_some()).await;
    let first = leader().map_or("a", |(name, _)| name).to_owned();
    let promote = Change::Promote("d".into());
    let early = cluster.nodes[&first]
        .node
        .change_members(&promote, false)
        .await;
    assert!(
        matches!(
            early,
            (
                false,
                Err(ChangeError::Pending(_) | ChangeError::Undecided(_))
            )
        ),
        "{early:?}"
    );
    assert!(
        bulk(&cluster.nodes["d"]).is_empty(),
        "a partial snapshot was installed"
    );

    cluster.halt(&first).await;
    cluster.network.limit("d", u64::MAX);
    cluster.complete(&promote).await;
    // Three of four are a quorum only if `d` votes.
    cluster.wait_for_voters(&["a", "b", "c", "d"]).await;
    cluster.propose(total).await;
    cluster.converged(total + 1).await;
    assert!(
        restores(&cluster.nodes["d"]) > 1,
        "once at the start, and by a snapshot"
    );
    assert!(bulk(&cluster.nodes["d"]) == state, "the state differs");

    cluster.halt("d").await;
    cluster.launch_unlisted(&newcomer).await;
    assert!(
        bulk(&cluster.nodes["d"]) == state,
        "the state on disk differs"
    );
    cluster.complete(&Change::Lead("d".into())).await;
    cluster.propose(total + 1).await;
    cluster.converged(total + 2).await;
    cluster.stop().await;
}
