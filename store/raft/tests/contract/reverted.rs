//! Nodes that return with an older copy of their data (R11).

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use leasehold_proto::v1;
use leasehold_store_raft::{Change, NodeRole};

use super::leadership::grants_transfer;
use super::members::{call, until_connected};
use super::support::{Cluster, copy_dir, until};

async fn take_copy(cluster: &mut Cluster, name: &str) {
    cluster.halt(name).await;
    copy_dir(
        &cluster.data_dir(name),
        &cluster.data_dir(name).with_extension("copy"),
    );
    cluster.launch(name).await;
}

fn put_back(cluster: &Cluster, name: &str) {
    let data = cluster.data_dir(name);
    fs::remove_dir_all(&data).unwrap();
    fs::rename(data.with_extension("copy"), data).unwrap();
}

/// Returns a stopped cluster and its commit index. `a` has all 20 payloads, `b` is reverted and `c` was down.
async fn only_a_is_current() -> (Cluster, u64) {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    cluster.converged(1).await;
    take_copy(&mut cluster, "a").await;
    take_copy(&mut cluster, "b").await;
    cluster.propose(1).await;
    cluster.converged(2).await;
    cluster.halt("c").await;
    for n in 2..20 {
        cluster.propose(n).await;
    }
    cluster.converged(20).await;
    let committed = cluster.nodes["a"].metrics().committed.unwrap();
    cluster.halt("a").await;
    cluster.halt("b").await;
    put_back(&cluster, "b");
    (cluster, committed)
}

/// Starts `b` and `c`, and reports the commit index only to `b`.
async fn block(cluster: &mut Cluster, committed: u64) {
    cluster.launch("b").await;
    cluster.nodes["b"]
        .node
        .record_frontend("fe-a", committed, BTreeSet::new());
    cluster.launch("c").await;
    cluster.nodes["c"]
        .node
        .record_frontend("fe-b", 0, BTreeSet::new());
    for running in cluster.nodes.values() {
        running
            .until("a blocked election", |running| {
                let blocked = running.node.metrics_now().blocked;
                blocked.is_some_and(|blocked| {
                    blocked.committed == committed && blocked.missing == ["a"]
                })
            })
            .await;
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(
        cluster
            .nodes
            .values()
            .all(|node| node.metrics().role != NodeRole::Leader)
    );
}

async fn expect_stop(cluster: &Cluster, name: &str, expected: &str) {
    let stopped = cluster.nodes[name].node.stopped();
    until("the node stops", || stopped.borrow().is_some()).await;
    let reason = stopped.borrow().clone().unwrap();
    assert!(
        reason.contains(expected) && reason.contains("--rejoin"),
        "{reason}"
    );
}

// Covers R11.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_election_waits_for_the_node_with_the_committed_entries() {
    let (mut cluster, committed) = only_a_is_current().await;
    block(&mut cluster, committed).await;
    cluster.launch("a").await;
    cluster.propose(20).await;
    cluster.converged(21).await;
    assert!(
        cluster
            .nodes
            .values()
            .all(|running| running.node.metrics_now().blocked.is_none())
    );
    cluster.stop().await;
}

// Covers R11.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn neither_timeouts_nor_a_transfer_end_a_blocked_election() {
    let (mut cluster, committed) = only_a_is_current().await;
    block(&mut cluster, committed).await;
    let highest_term = || {
        cluster
            .nodes
            .values()
            .map(|node| node.metrics().term)
            .max()
            .unwrap()
    };
    let term = highest_term();

    // The election timers keep running, but no pre-vote succeeds.
    tokio::time::sleep(cluster.timing.silence * 5).await;
    assert_eq!(highest_term(), term);

    // Raft alone would grant this vote, because `c` has the longer log.
    assert!(!grants_transfer(&cluster, "b", "c", term + 1, None).await);

    cluster.launch("a").await;
    cluster.converged(20).await;
    cluster.stop().await;
}

// Covers R11.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_peer_that_cannot_win_still_blocks_an_outdated_candidate() {
    let (mut cluster, _) = only_a_is_current().await;
    // `a` is too slow to stand, and only the reverted node can reach it.
    let mut config = cluster.config("a");
    config.timing.silence = Duration::from_secs(3600);
    cluster.network.cut("a", "c");
    cluster.launch_as(config).await;
    cluster.launch("b").await;
    cluster.launch("c").await;
    cluster.nodes["c"]
        .until("a blocked election", |c| {
            c.node.metrics_now().blocked.is_some()
        })
        .await;
    cluster.halt("a").await;
    cluster.network.heal();
    cluster.launch("a").await;
    cluster.converged(20).await;
    cluster.stop().await;
}

// Covers R11.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn entries_that_no_node_has_do_not_block_elections() {
    let (mut cluster, committed) = only_a_is_current().await;
    block(&mut cluster, committed).await;
    put_back(&cluster, "a");
    cluster.launch("a").await;
    cluster.propose(2).await;
    cluster.converged(3).await;
    let leader = cluster.leader().await;
    cluster.halt(&leader).await;
    cluster.propose(3).await;
    cluster.stop().await;
}

// Covers R11.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_leader_and_a_node_with_other_committed_entries_find_the_fork() {
    let (mut cluster, _) = only_a_is_current().await;
    // Without a frontend, nothing reveals the loss. Elect until the term is above that of `a`.
    cluster.launch("a").await;
    let term = cluster.nodes["a"].metrics().term;
    cluster.halt("a").await;
    cluster.launch("b").await;
    cluster.launch("c").await;
    for _ in 0..100 {
        let leader = cluster.leader().await;
        if cluster.nodes[&leader].metrics().term > term {
            break;
        }
        let _ = cluster.nodes[&leader]
            .node
            .transfer_leader(&cluster.follower(&leader))
            .await;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    cluster.propose(2).await;
    let leader = cluster.leader().await;
    cluster.launch("a").await;
    expect_fork(&cluster, ["a", &leader]).await;
    assert_eq!(*cluster.nodes["a"].node.stopped().borrow(), None);
    cluster.stop().await;
}

async fn expect_fork(cluster: &Cluster, names: [&str; 2]) {
    for name in names {
        cluster.nodes[name]
            .until("the fork", |running| running.node.rival().is_some())
            .await;
    }
}

/// Returns a cluster of `a` and `b` with 10 payloads. `a` is stopped, and reverted to when it was the only voter.
async fn reverted_to_lone_voter(knows_learner: bool) -> Cluster {
    let mut cluster = Cluster::start(&["a", "b"]).await;
    cluster.propose(0).await;
    cluster.converged(1).await;
    assert!(cluster.nodes["b"].node.give_up_vote().await);
    cluster.halt("b").await;

    if !knows_learner {
        cluster.complete(&Change::Remove("b".into())).await;
        fs::remove_dir_all(cluster.data_dir("b")).unwrap();
    }
    take_copy(&mut cluster, "a").await;

    cluster.launch("b").await;
    if !knows_learner {
        let address = cluster.config("b").own_address().unwrap().clone();
        cluster.complete(&Change::Add(address)).await;
        cluster.complete(&Change::Promote("b".into())).await;
    }
    cluster.wait_for_voters(&["a", "b"]).await;
    for n in 1..10 {
        cluster.propose(n).await;
    }
    cluster.converged(10).await;

    cluster.halt("a").await;
    put_back(&cluster, "a");
    cluster
}

// Covers R11.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_that_is_reverted_to_being_the_only_voter_catches_up() {
    for knows_learner in [false, true] {
        let mut cluster = reverted_to_lone_voter(knows_learner).await;
        cluster.launch("a").await;
        cluster.converged(10).await;
        cluster.propose(10).await;
        cluster.converged(11).await;
        assert!(cluster.nodes.values().all(|it| it.node.rival().is_none()));
        cluster.stop().await;
    }
}

// Covers R11.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_reverted_lone_voter_that_has_led_finds_the_fork_and_both_keep_their_data() {
    let mut cluster = reverted_to_lone_voter(true).await;
    cluster.halt("b").await;
    cluster.launch("a").await;
    cluster.propose(1).await;

    cluster.launch("b").await;
    expect_fork(&cluster, ["a", "b"]).await;
    assert_eq!(["a", "b"].map(|name| cluster.nodes[name].total()), [2, 10]);
    cluster.stop().await;
}

/// If one entry removed it, that node could still take over.
// Covers R11.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_of_two_voters_cannot_continue_alone_unless_the_other_knows() {
    let cluster = Cluster::start(&["a", "b"]).await;
    cluster.propose(0).await;
    let leader = cluster.leader().await;
    let other = cluster.follower(&leader);
    let pair = cluster.nodes[&other].node.pair().unwrap();

    // A forged request stands for one whose sender is cut off just afterwards.
    cluster.network.cut(&leader, &other);
    let request = v1::RaftDemoteRequest {
        cluster: "berlin".into(),
        name: other.clone(),
        raft_id: cluster.nodes[&other].node.raft_id(),
    };
    let mut client = until_connected(&pair.partner.address).await;
    assert!(client.demote(request).await.is_err());

    let node = &cluster.nodes[&leader].node;
    assert_ne!(node.settled_voters(), BTreeSet::from([node.raft_id()]));
    cluster.network.heal();
    cluster.wait_for_voters(&["a", "b"]).await;
    cluster.propose(1).await;
    cluster.stop().await;
}

// Covers R11.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_reverted_follower_catches_up_from_the_log_or_a_snapshot() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    for payloads in [0..30, 30..300] {
        let reverted = cluster.follower(&cluster.leader().await);
        take_copy(&mut cluster, &reverted).await;
        for n in payloads.clone() {
            cluster.propose(n).await;
        }
        cluster.converged(payloads.end).await;
        cluster.halt(&reverted).await;
        put_back(&cluster, &reverted);
        cluster.launch(&reverted).await;
        cluster.converged(payloads.end).await;
        assert_eq!(*cluster.nodes[&reverted].node.stopped().borrow(), None);
    }
    cluster.stop().await;
}

/// A process cannot be rewound here, so the test gives a follower the entry that the leader has "forgotten".
// Covers R11.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_reverted_with_its_memory_stops() {
    for is_deposed in [false, true] {
        let mut cluster = Cluster::start(&["a", "b", "c"]).await;
        cluster.propose(0).await;
        cluster.converged(1).await;

        let leader = cluster.leader().await;
        let own = cluster.nodes[&leader].metrics();
        let term = own.term;
        let index = own.last_log.unwrap();
        let mut entry = v1::RaftEntry {
            format: 1,
            term,
            index: index + 1,
            kind: Some(v1::raft_entry::Kind::Blank(v1::RaftBlank {})),
            checksum: 0,
        };
        entry.checksum = crc32fast::hash(&prost::Message::encode_to_vec(&entry));

        let follower = own
            .members
            .iter()
            .find(|member| member.node.name != leader)
            .unwrap();
        // A successor would send the entry to the old leader instead.
        let old = own
            .members
            .iter()
            .find(|member| member.node.name == leader)
            .unwrap();
        let (from, to) = if is_deposed {
            (follower, old)
        } else {
            (old, follower)
        };

        let request = v1::RaftAppendRequest {
            deflated: None,
            call: Some(call(to.raft_id, &from.node.name)),
            ballot: Some(v1::RaftBallot {
                term: term + u64::from(is_deposed),
                raft_id: from.raft_id,
                committed: true,
            }),
            previous: Some(v1::RaftLogId { term, index }),
            entries: vec![entry],
            ..Default::default()
        };
        let mut client = until_connected(&to.node.address).await;
        let _responses = client.append(futures::stream::iter([request])).await;
        expect_stop(&cluster, &leader, "while it was the leader").await;

        cluster.halt(&leader).await;
        cluster.propose(1).await;
        cluster.stop().await;
    }
}
