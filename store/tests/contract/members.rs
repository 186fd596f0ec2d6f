//! Who votes: when a leader fails during a change of members, when the network is partly cut, and when a disk went back
//! to an older copy.

use crate::addresses::addresses;
use std::fs;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use leasehold_proto::v1;
use leasehold_proto::v1::raft_client::RaftClient;
use leasehold_store::raft::{NodeMetrics, NodeRole, OnDamage, ReadError};
use tonic::Code;
use tonic::transport::Channel;

use super::counter::LOADING_MS;
use super::support::{Cluster, copy_folder, until};

fn voters(now: &NodeMetrics) -> usize {
    now.members.iter().filter(|member| member.voter).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_that_fails_while_four_voters_are_listed_leaves_three_members_in_the_end() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let mut halted_between = false;
    // Only some milliseconds lie between the two steps, so not every try halts the leader there.
    for _ in 0..20 {
        let leader = cluster.leader().await;
        let wiped = cluster.follower(&leader);
        cluster.halt(&wiped).await;
        fs::remove_dir_all(cluster.data_dir(&wiped)).unwrap();
        let mut shown = cluster.nodes[&leader].node.metrics();
        cluster.launch(&wiped).await;
        shown.wait_for(|now| voters(now) == 4).await.unwrap();
        cluster.halt(&leader).await;
        halted_between = cluster.nodes.values().any(|node| voters(&node.now()) == 4);
        cluster.launch(&leader).await;
        for node in cluster.nodes.values() {
            node.until("three members, all of them voters", |node| {
                let now = node.now();
                now.members.len() == 3 && voters(&now) == 3 && now.is_voter()
            })
            .await;
        }
        if halted_between {
            break;
        }
    }
    assert!(halted_between, "the leader was never halted between the two steps");
    // Any two nodes are a quorum again.
    let leader = cluster.leader().await;
    cluster.halt(&leader).await;
    cluster.propose(1).await;
    cluster.converged(2).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn three_of_five_that_reach_each_other_elect_a_leader_though_one_hears_the_old_one() {
    let cluster = Cluster::start(&["a", "b", "c", "d", "e"]).await;
    cluster.propose(0).await;
    let old = cluster.leader().await;
    let others: Vec<&String> = cluster.nodes.keys().filter(|name| **name != old).collect();
    let [bridge, one, two, lonely] = others[..] else { panic!("{others:?}") };
    for name in [one, two, lonely] {
        cluster.ways.cut(&old, name);
    }
    for name in [bridge, one, two] {
        cluster.ways.cut(lonely, name);
    }
    until("one of the three leads", || {
        [bridge, one, two].iter().any(|name| cluster.nodes[*name].now().role == NodeRole::Leader)
    })
    .await;
    let new = [bridge, one, two].into_iter().find(|name| cluster.nodes[*name].now().role == NodeRole::Leader);
    let new = &cluster.nodes[new.unwrap()].node;
    assert!(new.linearizable().await.is_ok());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_whose_disk_went_back_to_an_older_copy_ends_and_the_leader_leads_on() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    for n in 0..30 {
        cluster.propose(n).await;
    }
    let leader = cluster.leader().await;
    let restored = cluster.follower(&leader);
    let (data, backup) = (cluster.data_dir(&restored), cluster.folder.path().join("backup"));
    cluster.halt(&restored).await;
    copy_folder(&data, &backup);
    cluster.launch(&restored).await;
    for n in 30..80 {
        cluster.propose(n).await;
    }
    cluster.converged(80).await;
    assert_eq!(cluster.leader().await, leader);
    cluster.halt(&restored).await;
    fs::remove_dir_all(&data).unwrap();
    copy_folder(&backup, &data);
    cluster.launch(&restored).await;
    let old_id = cluster.nodes[&restored].node.raft_id();
    let stopped = cluster.nodes[&restored].node.stopped();
    until("the node ends", || stopped.borrow().is_some()).await;
    let reason = stopped.borrow().clone().unwrap();
    assert!(reason.contains("an older copy") && reason.contains("--rejoin"), "{reason}");
    cluster.nodes.remove(&restored).unwrap().stop().await;
    assert_eq!(cluster.leader().await, leader);
    cluster.propose(80).await;
    // It does not start with that log, until it is told to come back as a new member.
    let mut config = cluster.config(&restored);
    let error = super::support::start(config.clone()).await.err().expect("it must not start").to_string();
    assert!(error.contains("an older copy"), "{error}");
    config.on_damage = OnDamage::Rejoin;
    cluster.launch_as(config).await;
    assert_ne!(cluster.nodes[&restored].node.raft_id(), old_id);
    cluster.nodes[&restored].until("it votes again", |node| node.now().is_voter()).await;
    cluster.converged(81).await;
    cluster.stop().await;
}

/// The disk was thought to be lost. The node was started with an empty one, and later the first one was fine after all.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_that_was_replaced_and_gets_its_former_disk_back_says_what_to_do() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let leader = cluster.leader().await;
    let replaced = cluster.follower(&leader);
    let (data, aside) = (cluster.data_dir(&replaced), cluster.folder.path().join("aside"));
    cluster.halt(&replaced).await;
    fs::rename(&data, &aside).unwrap();
    cluster.launch(&replaced).await;
    cluster.nodes[&replaced].until("it votes again", |node| node.now().is_voter()).await;
    cluster.settled().await;
    cluster.propose(1).await;
    cluster.converged(2).await;
    cluster.halt(&replaced).await;
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&aside, &data).unwrap();
    cluster.launch(&replaced).await;
    let stopped = cluster.nodes[&replaced].node.stopped();
    until("the node ends", || stopped.borrow().is_some()).await;
    let reason = stopped.borrow().clone().unwrap();
    assert!(reason.contains("was replaced") && reason.contains("--rejoin"), "{reason}");
    cluster.nodes.remove(&replaced).unwrap().stop().await;
    let mut config = cluster.config(&replaced);
    config.on_damage = OnDamage::Rejoin;
    cluster.launch_as(config).await;
    cluster.nodes[&replaced].until("it votes again", |node| node.now().is_voter()).await;
    cluster.propose(2).await;
    cluster.converged(3).await;
    cluster.stop().await;
}

/// Only the node that moves has been started with the new list.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_that_has_moved_is_reached_by_nodes_with_the_former_list() {
    for loses_its_disk in [false, true] {
        let mut cluster = Cluster::start(&["a", "b", "c"]).await;
        cluster.propose(0).await;
        let leader = cluster.leader().await;
        let moved = cluster.follower(&leader);
        cluster.halt(&moved).await;
        if loses_its_disk {
            fs::remove_dir_all(cluster.data_dir(&moved)).unwrap();
        }
        let present = addresses(&[&moved]).remove(0);
        *cluster.members.iter_mut().find(|member| member.name == moved).unwrap() = present;
        cluster.launch(&moved).await;
        cluster.nodes[&moved].until("it votes", |node| node.now().is_voter()).await;
        cluster.settled().await;
        // With the other follower away, the two are a quorum.
        let other = cluster.nodes.keys().find(|name| **name != leader && **name != moved).unwrap().clone();
        cluster.halt(&other).await;
        cluster.propose(1).await;
        cluster.converged(2).await;
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_that_has_moved_is_named_by_its_present_address() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let moved = cluster.leader().await;
    let present = addresses(&[&moved]).remove(0);
    *cluster.members.iter_mut().find(|member| member.name == moved).unwrap() = present.clone();
    for name in ["a", "b", "c"] {
        cluster.halt(name).await;
        cluster.launch(name).await;
        cluster.leader().await;
    }
    let leader = cluster.leader().await;
    if leader != moved {
        cluster.nodes[&leader].node.transfer_leader(&moved).await.unwrap();
    }
    for node in cluster.nodes.values() {
        let mut shown = node.node.metrics();
        shown.wait_for(|now| now.leader.as_ref() == Some(&present)).await.unwrap();
    }
    let follower = &cluster.nodes[&cluster.follower(&moved)].node;
    let refused = follower.linearizable().await.unwrap_err();
    assert!(matches!(refused, ReadError::NotLeader { leader: Some(leader) } if leader == present));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_votes_while_it_takes_a_large_snapshot() {
    const LOADING: Duration = Duration::from_secs(3);
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let leader = cluster.leader().await;
    let lagging = cluster.follower(&leader);
    cluster.halt(&lagging).await;
    for n in 1..600 {
        cluster.propose(n).await;
    }
    cluster.nodes[&leader].until("the log is purged", |node| node.now().purged > Some(300)).await;
    LOADING_MS.store(LOADING.as_millis().try_into().unwrap(), Ordering::Relaxed);
    cluster.launch(&lagging).await;
    let asked = &cluster.nodes[&lagging];
    let address = cluster.config(&lagging).own_address().unwrap().address.clone();
    let mut client = until_connected(&address).await;
    let mut longest = Duration::ZERO;
    while asked.total() < 600 {
        let began = Instant::now();
        client.vote(vote(asked.node.raft_id(), &leader)).await.unwrap();
        longest = longest.max(began.elapsed());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    LOADING_MS.store(0, Ordering::Relaxed);
    assert!(longest < LOADING / 2, "an answer took {longest:?}");
    cluster.converged(600).await;
    cluster.stop().await;
}

/// Without these entries the node would need one snapshot after the other, as long as the cluster is busy.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_is_written_while_a_node_takes_a_snapshot_is_kept_for_it() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let leader = cluster.leader().await;
    let lagging = cluster.follower(&leader);
    cluster.halt(&lagging).await;
    for n in 1..600 {
        cluster.propose(n).await;
    }
    cluster.nodes[&leader].until("the log is purged", |node| node.now().purged > Some(300)).await;
    LOADING_MS.store(2_000, Ordering::Relaxed);
    cluster.launch(&lagging).await;
    let restores = |cluster: &Cluster| cluster.nodes[&lagging].holder.lock().unwrap().restores;
    let mut written = 600;
    // This is enough for at least two more snapshots.
    while restores(&cluster) < 2 || written < 1_100 {
        cluster.propose(written).await;
        written += 1;
    }
    cluster.converged(written).await;
    assert_eq!(restores(&cluster), 2, "once at the start, once by the one snapshot");
    LOADING_MS.store(0, Ordering::Relaxed);
    // It is given a while to catch up. After that, the log is purged as before.
    for n in written..written + 5_000 {
        if cluster.nodes[&leader].now().purged > Some(700) {
            break;
        }
        cluster.propose(n).await;
    }
    assert!(cluster.nodes[&leader].now().purged > Some(700));
    cluster.stop().await;
}

async fn until_connected(address: &str) -> RaftClient<Channel> {
    loop {
        match RaftClient::connect(format!("http://{address}")).await {
            Ok(client) => return client,
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

fn call(to_raft_id: u64, name: &str) -> v1::RaftCall {
    let cluster = "berlin".to_owned();
    v1::RaftCall { cluster, to_raft_id, from_raft_id: 7, from_name: name.to_owned(), ..Default::default() }
}

/// A pre-vote request of an unknown candidate. It changes nothing on the node that answers.
fn vote(to_raft_id: u64, name: &str) -> v1::RaftVoteRequest {
    v1::RaftVoteRequest {
        call: Some(call(to_raft_id, name)),
        ballot: Some(v1::RaftBallot { term: 1, raft_id: 7, committed: false }),
        pre_vote: true,
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn only_who_is_listed_or_a_member_takes_part() {
    let mut cluster = Cluster::start(&["a", "b", "c"]).await;
    cluster.propose(0).await;
    let asked = cluster.nodes["b"].node.raft_id();
    let address = cluster.config("b").own_address().unwrap().address.clone();
    let mut client = until_connected(&address).await;
    assert!(client.vote(vote(asked, "a")).await.is_ok());
    let refused = client.vote(vote(asked, "d")).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    assert!(refused.message().contains("`d` is not a member known to"), "{refused}");
    let append =
        v1::RaftAppendRequest { call: Some(call(asked, "d")), heartbeat: true, ..Default::default() };
    let mut answers = client.append(tokio_stream::iter([append])).await.unwrap().into_inner();
    assert_eq!(answers.message().await.unwrap_err().code(), Code::PermissionDenied);

    // `d` is being added. `a` and `c` have it in their configuration, and `b` does not yet. `b` works with it all the
    // same.
    let spare = addresses(&["d"]);
    cluster.members.extend(spare);
    for name in ["a", "c"] {
        cluster.halt(name).await;
        cluster.launch(name).await;
    }
    cluster.leader().await;
    if cluster.nodes["b"].now().role == NodeRole::Leader {
        cluster.nodes["b"].node.transfer_leader("a").await.unwrap();
        cluster.nodes["b"].until("another leads", |node| node.now().role == NodeRole::Follower).await;
    }
    cluster.launch("d").await;
    cluster.nodes["d"].until("it votes", |node| node.now().is_voter()).await;
    let leader = cluster.leader().await;
    cluster.nodes[&leader].node.transfer_leader("d").await.unwrap();
    cluster.nodes["d"].until("it leads", |node| node.now().role == NodeRole::Leader).await;
    cluster.propose(1).await;
    cluster.converged(2).await;
    cluster.stop().await;
}
