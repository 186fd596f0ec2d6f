//! Replication tests with three nodes in one process, over loopback.

use std::time::{Duration, Instant};

use super::counter::{FROM_NEWER_RELEASE, payload};
use super::support::{Cluster, addresses, config, copy_dir, start, until};
use leasehold_store_raft::rocks::{DiskLimits, LogBatch, LogDb};
use leasehold_store_raft::{NodeConfig, NodeRole, OnDamage, ProposeError};

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn committed_entries_survive_leader_failure() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    for n in 0..50 {
        cluster.propose(n).await;
    }
    let leader = cluster.leader().await;
    cluster.nodes[&leader].node.linearizable().await.unwrap();
    let follower = cluster.follower(&leader);
    let refused = cluster.nodes[&follower].node.propose(payload(0)).await;
    let address = cluster.config(&leader).own_address().cloned();
    assert_eq!(
        refused,
        Err(ProposeError::NotLeader { leader: address }),
        "a follower names the leader"
    );

    cluster.halt(&leader).await;
    let since = Instant::now();
    for n in 50..100 {
        cluster.propose(n).await;
        if n == 50 {
            println!(
                "first commit {} ms after the leader was gone",
                since.elapsed().as_millis()
            );
        }
    }
    cluster.launch(&leader).await;
    cluster.converged(100).await;

    let old = cluster.leader().await;
    let new = leader;
    let transfer = &cluster.nodes[&old].node;
    until("the learner of the new term is a follower", || {
        cluster.nodes[&new].metrics().role == NodeRole::Follower
    })
    .await;
    transfer.transfer_leader(&new).await.unwrap();
    until("the leadership is handed over", || {
        cluster.nodes[&new].metrics().role == NodeRole::Leader
    })
    .await;
    cluster.propose(100).await;
    cluster.converged(101).await;
    cluster.stop().await;
}

// Covers FO-913.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_that_is_down_is_not_dialled_in_a_loop() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    let down = cluster.follower(&cluster.leader().await);
    cluster.halt(&down).await;
    cluster.propose(0).await;

    let since = Instant::now();
    let before = cluster.network.dialled();
    tokio::time::sleep(Duration::from_secs(2)).await;

    // Ten attempts a second each for entries and heartbeats, and a few for probes.
    let dialled = cluster.network.dialled() - before;
    let limit = 30 * since.elapsed().as_secs();
    assert!((1..=limit).contains(&dialled), "{dialled} attempts");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn wiped_node_rejoins_under_a_new_id_replacing_the_old() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    for n in 0..300 {
        cluster.propose(n).await;
    }
    let leader = cluster.leader().await;
    let wiped = cluster.follower(&leader);
    let old_id = cluster.nodes[&wiped].node.raft_id();
    cluster.halt(&wiped).await;
    std::fs::remove_dir_all(cluster.data_dir(&wiped)).unwrap();
    cluster.launch(&wiped).await;
    let new_id = cluster.nodes[&wiped].node.raft_id();
    assert_ne!(old_id, new_id);
    cluster.nodes[&wiped]
        .until("it votes again", |node| node.metrics().is_voter())
        .await;
    cluster.propose(300).await;
    cluster.converged(301).await;
    let leader = cluster.leader().await;
    until("three members, the old id gone", || {
        let members = cluster.nodes[&leader].metrics().members;
        members.len() == 3
            && members
                .iter()
                .all(|member| member.raft_id != old_id && member.voter)
    })
    .await;
    cluster.stop().await;
}

/// A node that considered itself empty would request a join, and be admitted with a data directory that has since
/// been replaced. On a single thread, Raft has not run at all unless startup waits for it.
#[tokio::test]
async fn restarted_node_is_a_voter_immediately() {
    let mut cluster = Cluster::start(&["a", "b"]).await;
    cluster.propose(0).await;
    cluster.halt("b").await;
    cluster.launch("b").await;
    assert!(cluster.nodes["b"].metrics().is_voter());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crashed_node_applies_postponed_rows_again_without_a_leader() {
    let mut cluster = Cluster::start(&["a", "b"]).await;
    for n in 0..20 {
        cluster.propose(n).await;
    }
    cluster.converged(20).await;

    // The state writer runs once a second. The copy is what a crash would leave.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let copy = tempfile::tempdir().unwrap();
    copy_dir(&cluster.data_dir("b"), copy.path());
    cluster.halt("a").await;
    cluster.halt("b").await;

    let config = NodeConfig {
        data_dir: copy.path().to_owned(),
        ..cluster.config("b")
    };
    cluster.launch_as(config).await;
    let node = &cluster.nodes["b"];
    assert!(node.counter.lock().restored < 20, "nothing was postponed");
    node.until("all is applied", |node| node.total() == 20)
        .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn wiped_first_node_does_not_bootstrap_a_second_cluster() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    for n in 0..20 {
        cluster.propose(n).await;
    }
    cluster.halt("a").await;
    std::fs::remove_dir_all(cluster.data_dir("a")).unwrap();
    cluster.launch("a").await;
    cluster.nodes["a"]
        .until("it votes again", |node| node.metrics().is_voter())
        .await;
    cluster.converged(20).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_that_lags_behind_the_purged_log_gets_a_snapshot() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let leader = cluster.leader().await;
    let lagging = cluster.follower(&leader);
    cluster.halt(&lagging).await;
    for n in 1..1_000 {
        cluster.propose(n).await;
    }
    for node in cluster.nodes.values() {
        node.until("the log is purged", |node| {
            node.metrics().purged > Some(500)
        })
        .await;
    }
    cluster.launch(&lagging).await;
    cluster.converged(1_000).await;
    let restores = cluster.nodes[&lagging].counter.lock().restores;
    assert_eq!(restores, 2, "once at the start, once by the snapshot");
    // The installed snapshot survives a restart.
    cluster.halt(&lagging).await;
    cluster.launch(&lagging).await;
    assert!(cluster.nodes[&lagging].counter.lock().restored > 500);
    cluster.converged(1_000).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_that_missed_a_minute_of_renewals_needs_no_snapshot() {
    const MISSED: u64 = 24_000;
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    let NodeConfig {
        snapshot_every_entries,
        keep_entries,
        ..
    } = NodeConfig::new("", "", Vec::new(), "".into());
    for name in ["a", "b", "c"] {
        cluster.halt(name).await;
        cluster
            .launch_as(NodeConfig {
                snapshot_every_entries,
                keep_entries,
                ..cluster.config(name)
            })
            .await;
    }
    let lagging = cluster.follower(&cluster.leader().await);
    cluster.halt(&lagging).await;
    // A busy machine may depose the leader, so some proposals may fail. These payloads are not in the order that
    // `Counter::check` expects, so loading a snapshot would panic.
    for _ in 0..MISSED / 100 {
        let leader = &cluster.nodes[&cluster.leader().await];
        futures::future::join_all((0..200).map(|n| leader.node.propose(payload(n)))).await;
        if leader.total() >= MISSED {
            break;
        }
    }
    cluster.launch(&lagging).await;
    cluster.nodes[&lagging]
        .until("it has caught up", |node| node.total() >= MISSED)
        .await;
    assert_eq!(
        cluster.nodes[&lagging].counter.lock().restores,
        1,
        "only at its start"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_log_of_few_large_entries_is_purged_by_its_size() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    for name in ["a", "b", "c"] {
        cluster.halt(name).await;
        let mut config = cluster.config(name);
        // About ten entries. The count limit alone would purge none of a hundred.
        config.keep_bytes = 10 * (payload(0).len() + 128);
        cluster.launch_as(config).await;
    }
    for n in 0..100 {
        cluster.propose(n).await;
    }
    for node in cluster.nodes.values() {
        node.until("the log is purged", |node| node.metrics().purged > Some(60))
            .await;
        assert!(
            node.metrics().purged.map(|purged| purged + 5) < node.metrics().last_log,
            "the last entries stay"
        );
    }
    cluster.halt("a").await;
    cluster.launch("a").await;
    cluster.converged(100).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_log_stays_bounded_behind_a_slow_follower() {
    const ENTRY_BYTES: usize = 64 << 10;
    const SEGMENT_ENTRIES: usize = 8;
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    for name in ["a", "b", "c"] {
        cluster.halt(name).await;
        let mut config = cluster.config(name);
        config.keep_bytes = SEGMENT_ENTRIES * ENTRY_BYTES;
        cluster.launch_as(config).await;
    }
    cluster.propose(0).await;
    let leader = cluster.leader().await;
    let slow = cluster.follower(&leader);
    cluster.network.set_slow(Some(&slow));
    let length = || {
        let metrics = cluster.nodes[&leader].metrics();
        metrics.last_log.unwrap() - metrics.purged.unwrap_or(0)
    };
    let entry = bytes::Bytes::from([super::counter::BULK, &[0; ENTRY_BYTES]].concat());
    let mut longest = 0;
    for _ in 0..300 {
        cluster.commit(entry.clone()).await;
        longest = longest.max(length());
        // Purging is periodic. If it waited for the follower, this would slow the test down to that node's pace.
        cluster.nodes[&leader]
            .until("the log is purged", |_| {
                length() < 9 * SEGMENT_ENTRIES as u64
            })
            .await;
    }
    let received = cluster.nodes[&slow].counter.lock().bulk.len();
    println!("the log had up to {longest} entries, and the follower received {received} of 300");
    assert!(
        received < 300 - 10 * SEGMENT_ENTRIES,
        "the leader waited for the follower"
    );
    cluster.network.set_slow(None);
    cluster.propose(1).await;
    cluster.converged(2).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn unreadable_snapshot_stops_the_node_with_a_reason() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let leader = cluster.leader().await;
    let old = cluster.follower(&leader);
    cluster.halt(&old).await;
    cluster.nodes[&leader]
        .node
        .propose(FROM_NEWER_RELEASE.to_vec().into())
        .await
        .unwrap();
    for n in 2..600 {
        cluster.propose(n).await;
    }
    cluster.nodes[&leader]
        .until("the log is purged", |node| {
            node.metrics().purged > Some(300)
        })
        .await;
    cluster.launch(&old).await;
    let stopped = cluster.nodes[&old].node.stopped();
    until("the node stops", || stopped.borrow().is_some()).await;
    let reason = stopped.borrow().clone().unwrap();
    assert!(
        reason.contains("format 4") && reason.contains("Install the same release"),
        "{reason}"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn damaged_node_starts_only_with_rejoin() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    for n in 0..40 {
        cluster.propose(n).await;
    }
    let leader = cluster.leader().await;
    let damaged = cluster.follower(&leader);
    let old_id = cluster.nodes[&damaged].node.raft_id();
    cluster.halt(&damaged).await;
    let log = cluster.data_dir(&damaged).join("log");
    until("the log can be opened", || {
        LogDb::open(&log, &DiskLimits::default()).is_ok()
    })
    .await;
    {
        let db = LogDb::open(&log, &DiskLimits::default()).unwrap();
        let mut batch = LogBatch::default();
        batch.put(9, b"not an entry".to_vec());
        db.write(batch).unwrap();
    }
    let mut config = cluster.config(&damaged);
    let error = start(config.clone())
        .await
        .err()
        .expect("it must not start")
        .to_string();
    assert!(
        error.contains("entries/9") && error.contains("cannot vote"),
        "{error}"
    );
    config.on_damage = OnDamage::Rejoin;
    let running = start(config).await.unwrap();
    assert_ne!(running.node.raft_id(), old_id);
    cluster.nodes.insert(damaged.clone(), running);
    cluster.nodes[&damaged]
        .until("it votes again", |node| node.metrics().is_voter())
        .await;
    cluster.converged(40).await;
    assert!(
        cluster
            .data_dir(&damaged)
            .join("damaged-1")
            .join("log")
            .is_dir()
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn node_without_its_state_db_starts_only_with_rejoin() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    for n in 0..600 {
        cluster.propose(n).await;
    }
    let damaged = cluster.follower(&cluster.leader().await);
    cluster.nodes[&damaged]
        .until("the log is purged", |node| {
            node.metrics().purged > Some(300)
        })
        .await;
    cluster.halt(&damaged).await;
    let dir = cluster.data_dir(&damaged);
    let state = std::fs::read_to_string(dir.join("state.current")).unwrap();
    std::fs::remove_dir_all(dir.join(state.trim())).unwrap();
    let mut config = cluster.config(&damaged);
    let error = start(config.clone())
        .await
        .err()
        .expect("it must not start")
        .to_string();
    assert!(
        error.contains("the entries in between are lost") && error.contains("--rejoin"),
        "{error}"
    );
    config.on_damage = OnDamage::Rejoin;
    cluster.launch_as(config).await;
    cluster.nodes[&damaged]
        .until("it votes again", |node| node.metrics().is_voter())
        .await;
    cluster.converged(600).await;
    cluster.stop().await;
}

/// The surviving node still reports the last leader, which has restarted without its data.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn two_wiped_nodes_of_three_wait_for_quorum() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let leader = cluster.leader().await;
    let lost = [leader.clone(), cluster.follower(&leader)];
    for name in &lost {
        cluster.halt(name).await;
        std::fs::remove_dir_all(cluster.data_dir(name)).unwrap();
    }
    for name in &lost {
        cluster.launch(name).await;
    }
    tokio::time::sleep(Duration::from_secs(7)).await;
    for name in &lost {
        let stopped = cluster.nodes[name].node.stopped().borrow().clone();
        assert_eq!(stopped, None, "{name} waits for quorum");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_name_in_use_and_a_wrong_cluster_are_refused_with_the_reason() {
    let cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let spare = addresses(&["x"])[0].address.clone();

    // A second `c`, at another address.
    let mut members = cluster.members.clone();
    members[2].address.clone_from(&spare);
    let second = start(config("c", &members, &cluster.dir.path().join("second")))
        .await
        .unwrap();
    let stopped = second.node.stopped();
    until("the second `c` is refused", || stopped.borrow().is_some()).await;
    let reason = stopped.borrow().clone().unwrap();
    assert!(
        reason.contains("`c` is in use by a running node"),
        "{reason}"
    );
    second.stop().await;

    let mut wrong = config("c", &members, &cluster.dir.path().join("wrong"));
    wrong.cluster = "hamburg".into();
    let wrong = start(wrong).await.unwrap();
    let stopped = wrong.node.stopped();
    until("the other cluster's node is refused", || {
        stopped.borrow().is_some()
    })
    .await;
    let reason = stopped.borrow().clone().unwrap();
    assert!(reason.contains("belongs to cluster `berlin`"), "{reason}");
    wrong.stop().await;

    cluster.propose(1).await;
    cluster.converged(2).await;
    cluster.stop().await;
}
