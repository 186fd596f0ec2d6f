//! Membership under leader failure, partial partitions and disk replacement.

use std::fs;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use leasehold_proto::v1;
use leasehold_proto_grpc::services::raft_client::RaftClient;
use leasehold_store_raft::{NodeMetrics, NodeRole, OnDamage, ReadError};
use tonic::Code;
use tonic::transport::Channel;

use super::counter::LOAD_DELAY_MS;
use super::support::{Cluster, addresses, until};

/// Held by the tests that set [`LOAD_DELAY_MS`], so that one does not reset it for the other.
static SLOW_LOAD: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

fn voters(metrics: &NodeMetrics) -> usize {
    metrics.members.iter().filter(|member| member.voter).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn leader_failure_in_joint_consensus_leaves_three_members() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let mut halted_between = false;
    // The two steps are only milliseconds apart, so it may take several attempts to halt the leader between them.
    for _ in 0..20 {
        let leader = cluster.leader().await;
        let wiped = cluster.follower(&leader);
        cluster.halt(&wiped).await;
        fs::remove_dir_all(cluster.data_dir(&wiped)).unwrap();
        let mut receiver = cluster.nodes[&leader].node.metrics();
        cluster.launch(&wiped).await;
        receiver
            .wait_for(|metrics| voters(metrics) == 4)
            .await
            .unwrap();
        cluster.halt(&leader).await;
        halted_between = cluster
            .nodes
            .values()
            .any(|node| voters(&node.metrics()) == 4);
        cluster.launch(&leader).await;
        for node in cluster.nodes.values() {
            node.until("three members, all of them voters", |node| {
                let metrics = node.metrics();
                metrics.members.len() == 3 && voters(&metrics) == 3 && metrics.is_voter()
            })
            .await;
        }
        if halted_between {
            break;
        }
    }
    assert!(
        halted_between,
        "the leader was never halted between the two steps"
    );
    // Any two nodes are a quorum again.
    let leader = cluster.leader().await;
    cluster.halt(&leader).await;
    cluster.propose(1).await;
    cluster.converged(2).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn three_of_five_elect_a_leader_while_one_still_reaches_the_old() {
    let cluster = Cluster::start(&["a", "b", "c", "d", "e"]).await;
    cluster.propose(0).await;
    let old = cluster.leader().await;
    let others: Vec<&String> = cluster.nodes.keys().filter(|name| **name != old).collect();
    let [bridge, one, two, isolated] = others[..] else {
        panic!("{others:?}")
    };
    for name in [one, two, isolated] {
        cluster.network.cut(&old, name);
    }
    for name in [bridge, one, two] {
        cluster.network.cut(isolated, name);
    }
    until("one of the three leads", || {
        [bridge, one, two]
            .iter()
            .any(|name| cluster.nodes[*name].metrics().role == NodeRole::Leader)
    })
    .await;
    let new = [bridge, one, two]
        .into_iter()
        .find(|name| cluster.nodes[*name].metrics().role == NodeRole::Leader);
    let new = &cluster.nodes[new.unwrap()].node;
    assert!(new.linearizable().await.is_ok());
    cluster.stop().await;
}

/// A disk is presumed lost and replaced with an empty one, but is later put back.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn replaced_node_with_its_old_disk_stops_and_suggests_rejoin() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let leader = cluster.leader().await;
    let replaced = cluster.follower(&leader);
    let data = cluster.data_dir(&replaced);
    let aside = cluster.dir.path().join("aside");

    cluster.halt(&replaced).await;
    fs::rename(&data, &aside).unwrap();
    cluster.launch(&replaced).await;
    cluster.nodes[&replaced]
        .until("it votes again", |node| node.metrics().is_voter())
        .await;
    cluster.settled().await;
    cluster.propose(1).await;
    cluster.converged(2).await;

    cluster.halt(&replaced).await;
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&aside, &data).unwrap();
    cluster.launch(&replaced).await;
    let stopped = cluster.nodes[&replaced].node.stopped();
    until("the node stops", || stopped.borrow().is_some()).await;
    let reason = stopped.borrow().clone().unwrap();
    assert!(
        reason.contains("was replaced") && reason.contains("--rejoin"),
        "{reason}"
    );

    cluster.nodes.remove(&replaced).unwrap().stop().await;
    let mut config = cluster.config(&replaced);
    config.on_damage = OnDamage::Rejoin;
    cluster.launch_as(config).await;
    cluster.nodes[&replaced]
        .until("it votes again", |node| node.metrics().is_voter())
        .await;
    cluster.propose(2).await;
    cluster.converged(3).await;
    cluster.stop().await;
}

/// Only the moved node is restarted with the new address.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn moved_node_is_reached_despite_stale_node_files() {
    for loses_its_disk in [false, true] {
        let mut cluster = Cluster::start(&["a", "b", "c"]).await;
        cluster.propose(0).await;
        let leader = cluster.leader().await;
        let moved = cluster.follower(&leader);
        cluster.halt(&moved).await;
        if loses_its_disk {
            fs::remove_dir_all(cluster.data_dir(&moved)).unwrap();
        }
        let new_address = addresses(&[&moved]).remove(0);
        *cluster
            .members
            .iter_mut()
            .find(|member| member.name == moved)
            .unwrap() = new_address;
        cluster.launch(&moved).await;
        cluster.nodes[&moved]
            .until("it votes", |node| node.metrics().is_voter())
            .await;
        cluster.settled().await;
        // With the other follower down, quorum depends on the moved node.
        let other = cluster
            .nodes
            .keys()
            .find(|name| **name != leader && **name != moved)
            .unwrap()
            .clone();
        cluster.halt(&other).await;
        cluster.propose(1).await;
        cluster.converged(2).await;
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_membership_corrects_a_node_file_with_dead_addresses() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    cluster.settled().await;
    let leader = cluster.leader().await;
    let follower = cluster.follower(&leader);
    let real = cluster.nodes[&follower].node.others();
    let roster = cluster.data_dir(&follower).join("members.json");
    cluster.nodes[&follower]
        .until("it saves the members", |_| roster.exists())
        .await;

    cluster.halt(&follower).await;
    for member in cluster
        .members
        .iter_mut()
        .filter(|member| member.name != follower)
    {
        *member = addresses(&[&member.name]).remove(0);
    }
    cluster.launch(&follower).await;

    cluster.nodes[&follower]
        .until("it finds the others", |node| node.node.others() == real)
        .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn moved_leader_is_reported_at_its_new_address() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let moved = cluster.leader().await;
    let new_address = addresses(&[&moved]).remove(0);
    *cluster
        .members
        .iter_mut()
        .find(|member| member.name == moved)
        .unwrap() = new_address.clone();
    for name in ["a", "b", "c"] {
        cluster.halt(name).await;
        cluster.launch(name).await;
        cluster.leader().await;
    }
    let leader = cluster.leader().await;
    if leader != moved {
        cluster.nodes[&leader]
            .node
            .transfer_leader(&moved)
            .await
            .unwrap();
    }
    for node in cluster.nodes.values() {
        let mut receiver = node.node.metrics();
        receiver
            .wait_for(|metrics| metrics.leader.as_ref() == Some(&new_address))
            .await
            .unwrap();
    }
    let follower = &cluster.nodes[&cluster.follower(&moved)].node;
    let refused = follower.linearizable().await.unwrap_err();
    assert!(
        matches!(refused, ReadError::NotLeader { leader: Some(leader) } if leader == new_address)
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn node_votes_while_loading_a_large_snapshot() {
    const LOAD_DELAY: Duration = Duration::from_secs(3);
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let leader = cluster.leader().await;
    let lagging = cluster.follower(&leader);
    cluster.halt(&lagging).await;
    for n in 1..600 {
        cluster.propose(n).await;
    }
    cluster.nodes[&leader]
        .until("the log is purged", |node| {
            node.metrics().purged > Some(300)
        })
        .await;
    let _slow_load = SLOW_LOAD.lock().await;
    LOAD_DELAY_MS.store(
        LOAD_DELAY.as_millis().try_into().unwrap(),
        Ordering::Relaxed,
    );
    cluster.launch(&lagging).await;
    let target = &cluster.nodes[&lagging];
    let address = cluster
        .config(&lagging)
        .own_address()
        .unwrap()
        .address
        .clone();
    let mut client = until_connected(&address).await;
    let mut longest = Duration::ZERO;
    while target.total() < 600 {
        let started = Instant::now();
        client
            .vote(vote(target.node.raft_id(), &leader))
            .await
            .unwrap();
        longest = longest.max(started.elapsed());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    LOAD_DELAY_MS.store(0, Ordering::Relaxed);
    assert!(longest < LOAD_DELAY / 2, "a response took {longest:?}");
    cluster.converged(600).await;
    cluster.stop().await;
}

/// Without these entries, a node in a busy cluster would need one snapshot after another.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn entries_written_during_a_snapshot_transfer_are_retained() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    cluster.converged(1).await;
    let leader = cluster.leader().await;
    let lagging = cluster.follower(&leader);
    cluster.halt(&lagging).await;
    for n in 1..600 {
        cluster.propose(n).await;
    }
    cluster.nodes[&leader]
        .until("the log is purged", |node| {
            node.metrics().purged > Some(300)
        })
        .await;
    let _slow_load = SLOW_LOAD.lock().await;
    LOAD_DELAY_MS.store(2_000, Ordering::Relaxed);
    cluster.launch(&lagging).await;
    // New snapshots are postponed only once the transfer has started. The node then unloads its single entry.
    cluster.nodes[&lagging]
        .until("the transfer starts", |node| node.total() != 1)
        .await;
    let restores = |cluster: &Cluster| cluster.nodes[&lagging].counter.lock().restores;
    let mut written = 600;
    // This is enough for at least two more snapshots.
    while restores(&cluster) < 2 || written < 1_100 {
        cluster.propose(written).await;
        written += 1;
    }
    cluster.converged(written).await;
    assert_eq!(
        restores(&cluster),
        2,
        "once at the start, once by the one snapshot"
    );
    LOAD_DELAY_MS.store(0, Ordering::Relaxed);
    // Purging resumes once the node has had time to catch up.
    for n in written..written + 5_000 {
        if cluster.nodes[&leader].metrics().purged > Some(700) {
            break;
        }
        cluster.propose(n).await;
    }
    assert!(cluster.nodes[&leader].metrics().purged > Some(700));
    cluster.stop().await;
}

pub(crate) async fn until_connected(address: &str) -> RaftClient<Channel> {
    loop {
        match RaftClient::connect(format!("http://{address}")).await {
            Ok(client) => return client,
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

pub(crate) fn call(to_raft_id: u64, name: &str) -> v1::RaftCall {
    let cluster = "berlin".to_owned();
    v1::RaftCall {
        cluster,
        to_raft_id,
        from_raft_id: 7,
        from_name: name.to_owned(),
        ..Default::default()
    }
}

/// A pre-vote request from an unknown candidate, which has no effect on the receiver.
fn vote(to_raft_id: u64, name: &str) -> v1::RaftVoteRequest {
    v1::RaftVoteRequest {
        call: Some(call(to_raft_id, name)),
        ballot: Some(v1::RaftBallot {
            term: 1,
            raft_id: 7,
            committed: false,
        }),
        pre_vote: true,
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn only_listed_nodes_and_members_are_admitted() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let target = cluster.nodes["b"].node.raft_id();
    let address = cluster.config("b").own_address().unwrap().address.clone();
    let mut client = until_connected(&address).await;
    assert!(client.vote(vote(target, "a")).await.is_ok());
    let refused = client.vote(vote(target, "d")).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    assert!(
        refused.message().contains("`d` is not a member known to"),
        "{refused}"
    );
    let append = v1::RaftAppendRequest {
        call: Some(call(target, "d")),
        ..Default::default()
    };
    let mut responses = client
        .append(tokio_stream::iter([append]))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        responses.message().await.unwrap_err().code(),
        Code::PermissionDenied
    );

    // `d` is listed by `a` and `c`, but not yet by `b`, which must still accept it.
    let spare = addresses(&["d"]);
    cluster.members.extend(spare);
    for name in ["a", "c"] {
        cluster.halt(name).await;
        cluster.launch(name).await;
    }
    cluster.leader().await;
    if cluster.nodes["b"].metrics().role == NodeRole::Leader {
        cluster.nodes["b"].node.transfer_leader("a").await.unwrap();
        cluster.nodes["b"]
            .until("another leads", |node| {
                node.metrics().role == NodeRole::Follower
            })
            .await;
    }
    cluster.launch("d").await;
    cluster.nodes["d"]
        .until("it votes", |node| node.metrics().is_voter())
        .await;
    let leader = cluster.leader().await;
    cluster.nodes[&leader]
        .node
        .transfer_leader("d")
        .await
        .unwrap();
    cluster.nodes["d"]
        .until("it leads", |node| node.metrics().role == NodeRole::Leader)
        .await;
    cluster.propose(1).await;
    cluster.converged(2).await;
    cluster.stop().await;
}
