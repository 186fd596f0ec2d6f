//! An administrator adds a node when the log is purged and the state is large.

use std::collections::BTreeMap;

use leasehold_store::raft::{Change, NodeRole, Unfinished};

use super::counter::BULK;
use super::support::{Cluster, Running, until};

/// Together 3 MiB, which are 12 pieces of a snapshot.
const ROWS: u8 = 48;
const ROW_BYTES: usize = 64 << 10;

fn bulk(node: &Running) -> BTreeMap<Vec<u8>, Vec<u8>> {
    node.holder.lock().unwrap().bulk.clone()
}

fn restores(node: &Running) -> u32 {
    node.holder.lock().unwrap().restores
}

/// Makes the state large, and has every node purge those entries. Returns how many payloads that took.
async fn fill_and_purge(cluster: &Cluster) -> u64 {
    for row in 0..ROWS {
        cluster.commit([BULK, &vec![row; ROW_BYTES]].concat().into()).await;
    }
    let (last, total) = (cluster.nodes[&cluster.leader().await].node.metrics_now().last_log, 50);
    for n in 0..total {
        cluster.propose(n).await;
    }
    cluster.converged(total).await;
    for node in cluster.nodes.values() {
        node.node.snapshot().await.unwrap();
        node.until("the large entries are purged", |node| node.now().purged >= last).await;
    }
    total
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_is_added_by_a_snapshot_of_many_pieces_though_the_first_sender_fails() {
    let mut cluster = Cluster::start_steady(&["a", "b", "c"]).await;
    let total = fill_and_purge(&cluster).await;
    let state = bulk(&cluster.nodes["a"]);
    assert_eq!(state.len(), usize::from(ROWS));

    // Each snapshot breaks off after some pieces, until the first leader has died.
    cluster.ways.limit("d", 1 << 20);
    let newcomer = cluster.launch_stranger("d").await;
    cluster.complete(&Change::Add(newcomer.clone())).await;
    until("a snapshot breaks off", || cluster.ways.exhausted() > 0).await;
    let leads = || cluster.nodes.iter().find(|(_, node)| node.now().role == NodeRole::Leader);
    until("a leader", || leads().is_some()).await;
    let first = leads().map_or("a", |(name, _)| name).to_owned();
    let promote = Change::Promote("d".into());
    let early = cluster.nodes[&first].node.change_members(&promote, false).await;
    assert!(matches!(early, (false, Err(Unfinished::Waits(_) | Unfinished::Undecided(_)))), "{early:?}");
    assert!(bulk(&cluster.nodes["d"]).is_empty(), "a part of a snapshot is in use");

    cluster.halt(&first).await;
    cluster.ways.limit("d", u64::MAX);
    cluster.complete(&promote).await;
    // Three of four are a majority only if `d` votes.
    cluster.voters_are(&["a", "b", "c", "d"]).await;
    cluster.propose(total).await;
    cluster.converged(total + 1).await;
    assert!(restores(&cluster.nodes["d"]) > 1, "once at the start, and by a snapshot");
    assert!(bulk(&cluster.nodes["d"]) == state, "the state differs");

    cluster.halt("d").await;
    cluster.launch_unlisted(&newcomer).await;
    assert!(bulk(&cluster.nodes["d"]) == state, "the state on disk differs");
    cluster.complete(&Change::Lead("d".into())).await;
    cluster.propose(total + 1).await;
    cluster.converged(total + 2).await;
    cluster.stop().await;
}
