//! The leader dies during a change of the members. The same call completes the change, and nothing committed is lost.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use leasehold_proto::v1;
use leasehold_proto::v1::raft_client::RaftClient;
use leasehold_store::raft::{Change, NodeRole, ProposeError, Unfinished};
use tokio::task::JoinHandle;

use super::counter::payload;
use super::support::{Cluster, PATIENCE, Running, until};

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
/// has a second entry, that stays on the leader's disk alone. Returns how many sets of voters the others are left with,
/// or `None` if the leader was deposed before.
async fn leader_dies_in(cluster: &mut Cluster, leader: &str, change: &Change, n: u64) -> Option<usize> {
    let (running, mut names) = (&cluster.nodes[leader], cluster.others(leader));
    names.retain(|name| cluster.nodes[name].now().is_voter());
    let others = || names.iter().map(|name| &cluster.nodes[name]);
    let term = running.now().term;
    let is_deposed = || running.now().role != NodeRole::Leader || others().any(|node| node.now().term > term);
    // A leader that applies nothing still commits, but takes no second step.
    let (resume, pause) = mpsc::channel();
    running.holder.lock().unwrap().pause = Some(pause);
    let node = running.node.clone();
    let proposal = tokio::spawn(tokio::time::timeout(PATIENCE, async move {
        while let Err(ProposeError::NotLeader { .. }) = node.propose(payload(n)).await {
            tokio::time::sleep(AGAIN_AFTER).await;
        }
    }));
    until("the others have the payload", || is_deposed() || others().all(|node| node.total() > n)).await;
    proposal.abort();
    let first = running.node.metrics_now().last_log.map(|index| index + 1);
    let call = ask(cluster, leader, change);
    let is_disturbed = || is_deposed() || call.is_finished();
    let has_it = |node: &Running| node.now().committed >= first;
    until("the first entry is committed", || is_disturbed() || others().all(has_it)).await;
    let sets = voter_sets(cluster, &names[0]).await;
    if is_disturbed() {
        call.abort();
        return None;
    }
    cluster.others(leader).iter().for_each(|name| cluster.ways.cut(leader, name));
    drop(resume);
    until("the leader goes on alone", || call.is_finished() || running.now().last_log > first).await;
    call.abort();
    cluster.halt(leader).await;
    Some(sets)
}

/// Plays a story on a cluster that has applied payload 0, and gives it the leader's name. On a busy machine a leader may
/// be deposed before it is to die. The story then returns `None`, and begins again on a new cluster.
async fn play(names: &[&str], story: impl AsyncFn(&mut Cluster, String) -> Option<()>) {
    for _ in 0..5 {
        let mut cluster = Cluster::start_steady(names).await;
        cluster.propose(0).await;
        cluster.converged(1).await;
        let leader = cluster.leader().await;
        let played = story(&mut cluster, leader).await;
        cluster.stop().await;
        if played.is_some() {
            return;
        }
    }
    panic!("no leader lasted until it was to die");
}

async fn bring_back(cluster: &mut Cluster, name: &str) {
    cluster.ways.mend();
    cluster.launch(name).await;
}

/// Checks that the running nodes are the voters, have all `total` payloads and take another, and that nothing is left
/// of the change.
async fn check_end(cluster: &Cluster, change: &Change, total: u64) {
    cluster.voters_are(&cluster.nodes.keys().map(String::as_str).collect::<Vec<_>>()).await;
    assert!(!cluster.complete(change).await, "{change:?} is made a second time");
    cluster.propose(total).await;
    cluster.converged(total + 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_is_added_and_promoted_though_a_leader_dies_in_each_step() {
    play(&["a", "b", "c"], async |cluster, first| {
        let add = Change::Add(cluster.launch_stranger("d").await);
        assert_eq!(leader_dies_in(cluster, &first, &add, 1).await?, 1);
        assert!(!cluster.complete(&add).await, "it was committed");
        bring_back(cluster, &first).await;
        cluster.converged(2).await;

        let (second, promote) = (cluster.leader().await, Change::Promote("d".into()));
        assert_eq!(leader_dies_in(cluster, &second, &promote, 2).await?, 2);
        cluster.complete(&promote).await;
        // Three of four are a majority only if `d` votes.
        cluster.voters_are(&["a", "b", "c", "d"]).await;
        cluster.propose(3).await;
        bring_back(cluster, &second).await;
        check_end(cluster, &promote, 4).await;
        Some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_that_only_the_dead_leader_had_added_is_added_again() {
    play(&["a", "b", "c"], async |cluster, leader| {
        let others = cluster.others(&leader);
        let add = Change::Add(cluster.launch_stranger("d").await);
        let knows_d = |node: &Running| node.now().members.len() == 4;
        others.iter().for_each(|name| cluster.ways.cut(&leader, name));
        let call = ask(cluster, &leader, &add);
        until("the leader tells d, or gives up", || knows_d(&cluster.nodes["d"]) || call.is_finished()).await;
        call.abort();
        cluster.halt(&leader).await;
        if !knows_d(&cluster.nodes["d"]) || others.iter().any(|name| knows_d(&cluster.nodes[name])) {
            return None;
        }
        cluster.complete(&add).await;
        cluster.complete(&Change::Promote("d".into())).await;
        bring_back(cluster, &leader).await;
        check_end(cluster, &add, 1).await;
        Some(())
    })
    .await;
}

/// The node that leaves may be the one that is elected, and complete its own removal.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_is_removed_though_the_leader_dies_in_the_joint_configuration() {
    for leaving_leads in [false, true] {
        play(&["a", "b", "c", "d"], async |cluster, leader| {
            let [leaving, one, two] = &cluster.others(&leader)[..] else { panic!("four nodes run") };
            let remove = Change::Remove(leaving.clone());
            // Only a node that reaches both others can be elected.
            cluster.ways.cut(two, if leaving_leads { one } else { leaving });
            assert_eq!(leader_dies_in(cluster, &leader, &remove, 1).await?, 2);
            if leaving_leads {
                let id = cluster.nodes[leaving].node.raft_id();
                let has_led =
                    |node: &Running| node.now().leader_id == Some(id) || node.now().members.len() == 3;
                cluster.nodes[one].until("the node that leaves leads", has_led).await;
                cluster.ways.mend();
            }
            cluster.complete(&remove).await;
            cluster.halt(leaving).await;
            // Two are a majority only if the node has left.
            cluster.propose(2).await;
            bring_back(cluster, &leader).await;
            check_end(cluster, &remove, 3).await;
            Some(())
        })
        .await;
    }
}

/// With one of three lost, nothing goes on until the leader is back.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_of_three_is_replaced_though_the_leader_restarts_in_each_step() {
    play(&["a", "b", "c"], async |cluster, first| {
        let lost = cluster.follower(&first);
        cluster.halt(&lost).await;
        let replace = Change::Replace(lost, cluster.launch_stranger("d").await);
        assert_eq!(leader_dies_in(cluster, &first, &replace, 1).await?, 1);
        bring_back(cluster, &first).await;
        cluster.converged(2).await;

        let second = cluster.leader().await;
        assert_eq!(leader_dies_in(cluster, &second, &replace, 2).await?, 2);
        bring_back(cluster, &second).await;
        cluster.complete(&replace).await;
        check_end(cluster, &replace, 3).await;
        Some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_of_five_is_replaced_though_the_leader_dies_in_the_joint_configuration() {
    play(&["a", "b", "c", "d", "e"], async |cluster, leader| {
        let lost = cluster.follower(&leader);
        cluster.halt(&lost).await;
        let successor = cluster.launch_stranger("f").await;
        // The first step of a replacement is this.
        cluster.complete(&Change::Add(successor.clone())).await;
        cluster.converged(1).await;
        let (leader, replace) = (cluster.leader().await, Change::Replace(lost, successor));
        assert_eq!(leader_dies_in(cluster, &leader, &replace, 1).await?, 2);
        cluster.complete(&replace).await;
        cluster.propose(2).await;
        bring_back(cluster, &leader).await;
        check_end(cluster, &replace, 3).await;
        Some(())
    })
    .await;
}
