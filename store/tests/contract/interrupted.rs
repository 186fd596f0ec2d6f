//! The leader dies during a change of the members. The same call completes the change, and nothing committed is lost.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use leasehold_proto::v1;
use leasehold_proto::v1::raft_client::RaftClient;
use leasehold_store::raft::{Change, NodeRole, ProposeError, Unfinished};
use tokio::task::JoinHandle;

use crate::counter::payload;
use crate::support::{Cluster, PATIENCE, until};

const AGAIN_AFTER: Duration = Duration::from_millis(10);

/// Asks one node for a change, until it has taken a step or failed.
fn ask(cluster: &Cluster, name: &str, change: &Change) -> JoinHandle<()> {
    let (node, change) = (cluster.nodes[name].node.clone(), change.clone());
    tokio::spawn(async move {
        let (began, before) = (Instant::now(), node.metrics_now().last_log);
        while began.elapsed() < PATIENCE {
            let result = node.change_members(&change, false).await;
            let now = node.metrics_now();
            match result {
                (false, Err(Unfinished::Waits(_))) => {}
                // A leader writes nothing while its majority is late.
                (_, Err(Unfinished::Undecided(_))) if now.last_log == before && now.hears_majority() => {}
                (_, Err(Unfinished::Refused(why) | Unfinished::Unknown(why))) => panic!("{change:?}: {why}"),
                _ => return,
            }
            tokio::time::sleep(AGAIN_AFTER).await;
        }
    })
}

/// How many sets of voters must agree, by what a node says.
async fn voter_sets(cluster: &Cluster, name: &str) -> usize {
    let address = cluster.config(name).own_address().unwrap().address.clone();
    let mut client = RaftClient::connect(format!("http://{address}")).await.unwrap();
    let request = v1::RaftProbeRequest { cluster: "berlin".into(), name: "a".into(), ..Default::default() };
    client.probe(request).await.unwrap().into_inner().membership.unwrap().configs.len()
}

/// Has the leader commit payload `n` and the first entry of a change, and die before it answers either. If the change
/// has a second entry, that stays on the leader's disk alone. Returns how many sets of voters the others are left with.
async fn leader_dies_in(cluster: &mut Cluster, leader: &str, change: &Change, n: u64) -> usize {
    let running = &cluster.nodes[leader];
    let mut others = cluster.others(leader);
    others.retain(|name| cluster.nodes[name].now().is_voter());
    // A leader that applies nothing still commits, but takes no second step.
    let (resume, pause) = mpsc::channel();
    running.holder.lock().unwrap().pause = Some(pause);
    let node = running.node.clone();
    let proposal = tokio::spawn(tokio::time::timeout(PATIENCE, async move {
        while let Err(ProposeError::NotLeader { .. }) = node.propose(payload(n)).await {
            tokio::time::sleep(AGAIN_AFTER).await;
        }
    }));
    until("the others have the payload", || others.iter().all(|name| cluster.nodes[name].total() > n)).await;
    let first = running.node.metrics_now().last_log.map(|index| index + 1);
    let call = ask(cluster, leader, change);
    until("the first entry is committed", || {
        others.iter().all(|name| cluster.nodes[name].now().committed >= first)
    })
    .await;
    let sets = voter_sets(cluster, &others[0]).await;
    cluster.others(leader).iter().for_each(|name| cluster.ways.cut(leader, name));
    drop(resume);
    until("the leader goes on alone", || call.is_finished() || running.now().last_log > first).await;
    call.abort();
    proposal.abort();
    cluster.halt(leader).await;
    sets
}

/// A cluster that has applied payload 0, and its leader.
async fn begun(names: &[&str]) -> (Cluster, String) {
    let cluster = Cluster::start_steady(names).await;
    cluster.propose(0).await;
    cluster.converged(1).await;
    let leader = cluster.leader().await;
    (cluster, leader)
}

async fn bring_back(cluster: &mut Cluster, name: &str) {
    cluster.ways.mend();
    cluster.launch(name).await;
}

/// Checks that the running nodes are the voters, have all `total` payloads and take another, and that nothing is left
/// of the change.
async fn end(cluster: Cluster, change: &Change, total: u64) {
    cluster.voters_are(&cluster.nodes.keys().map(String::as_str).collect::<Vec<_>>()).await;
    assert!(!cluster.complete(change).await, "{change:?} is made a second time");
    cluster.propose(total).await;
    cluster.converged(total + 1).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_is_added_and_promoted_though_a_leader_dies_in_each_step() {
    let (mut cluster, first) = begun(&["a", "b", "c"]).await;
    let add = Change::Add(cluster.launch_stranger("d").await);
    assert_eq!(leader_dies_in(&mut cluster, &first, &add, 1).await, 1);
    assert!(!cluster.complete(&add).await, "it was committed");
    bring_back(&mut cluster, &first).await;
    cluster.converged(2).await;

    let (second, promote) = (cluster.leader().await, Change::Promote("d".into()));
    assert_eq!(leader_dies_in(&mut cluster, &second, &promote, 2).await, 2);
    cluster.complete(&promote).await;
    // Three of four are a majority only if `d` votes.
    cluster.voters_are(&["a", "b", "c", "d"]).await;
    cluster.propose(3).await;
    bring_back(&mut cluster, &second).await;
    end(cluster, &promote, 4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_that_only_the_dead_leader_had_added_is_added_again() {
    let (mut cluster, mut leader) = begun(&["a", "b", "c"]).await;
    let add = Change::Add(cluster.launch_stranger("d").await);
    let is_told = |cluster: &Cluster| cluster.nodes["d"].now().members.len() == 4;
    // On a busy machine the leader may notice that it is cut off before it writes the entry.
    for _ in 0..20 {
        let others = cluster.others(&leader);
        others.iter().filter(|name| *name != "d").for_each(|name| cluster.ways.cut(&leader, name));
        let call = ask(&cluster, &leader, &add);
        until("the leader tells d, or gives up", || is_told(&cluster) || call.is_finished()).await;
        call.abort();
        if is_told(&cluster) {
            break;
        }
        cluster.ways.mend();
        let leads = || cluster.nodes.iter().find(|(_, node)| node.now().role == NodeRole::Leader);
        until("a leader", || leads().is_some()).await;
        leader = leads().map_or(leader, |(name, _)| name.clone());
    }
    assert!(is_told(&cluster), "no leader wrote the entry");
    cluster.halt(&leader).await;
    assert!(cluster.complete(&add).await, "the first entry was lost");
    assert!(cluster.complete(&Change::Promote("d".into())).await);
    bring_back(&mut cluster, &leader).await;
    end(cluster, &add, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_is_removed_though_the_leader_dies_in_the_joint_configuration() {
    for leaving_leads in [false, true] {
        let (mut cluster, leader) = begun(&["a", "b", "c", "d"]).await;
        let [leaving, one, two] = &cluster.others(&leader)[..] else { panic!("four nodes run") };
        let remove = Change::Remove(leaving.clone());
        // Only a node that reaches both others can be elected.
        cluster.ways.cut(two, if leaving_leads { one } else { leaving });
        assert_eq!(leader_dies_in(&mut cluster, &leader, &remove, 1).await, 2);
        if leaving_leads {
            let id = cluster.nodes[leaving].node.raft_id();
            cluster.nodes[one]
                .until("the node that leaves leads", |node| node.now().leader_id == Some(id))
                .await;
            cluster.ways.mend();
        }
        cluster.complete(&remove).await;
        cluster.halt(leaving).await;
        // Two are a majority only if the node has left.
        cluster.propose(2).await;
        bring_back(&mut cluster, &leader).await;
        end(cluster, &remove, 3).await;
    }
}

/// With one of three lost, nothing goes on until the leader is back.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_of_three_is_replaced_though_the_leader_restarts_in_each_step() {
    let (mut cluster, first) = begun(&["a", "b", "c"]).await;
    let lost = cluster.follower(&first);
    cluster.halt(&lost).await;
    let replace = Change::Replace(lost, cluster.launch_stranger("d").await);
    assert_eq!(leader_dies_in(&mut cluster, &first, &replace, 1).await, 1);
    bring_back(&mut cluster, &first).await;
    cluster.converged(2).await;

    let second = cluster.leader().await;
    assert_eq!(leader_dies_in(&mut cluster, &second, &replace, 2).await, 2);
    bring_back(&mut cluster, &second).await;
    cluster.complete(&replace).await;
    end(cluster, &replace, 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_of_five_is_replaced_though_the_leader_dies_in_the_joint_configuration() {
    let (mut cluster, leader) = begun(&["a", "b", "c", "d", "e"]).await;
    let lost = cluster.follower(&leader);
    cluster.halt(&lost).await;
    let replace = Change::Replace(lost, cluster.launch_stranger("f").await);
    ask(&cluster, &leader, &replace).await.unwrap();
    cluster.converged(1).await;
    assert_eq!(leader_dies_in(&mut cluster, &leader, &replace, 1).await, 2);
    cluster.complete(&replace).await;
    cluster.propose(2).await;
    bring_back(&mut cluster, &leader).await;
    end(cluster, &replace, 3).await;
}
