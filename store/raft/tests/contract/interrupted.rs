//! The leader dies during a membership change. Retrying completes the change, and nothing committed is lost.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use leasehold_proto::v1;
use leasehold_proto_grpc::services::raft_client::RaftClient;
use leasehold_store_raft::{Change, ChangeError, NodeRole, ProposeError};
use tokio::task::JoinHandle;

use super::counter::payload;
use super::members::{call, until_connected};
use super::support::{Cluster, TIMEOUT, TestNode, until};

const RETRY_DELAY: Duration = Duration::from_millis(10);

/// Retries a change on one node until it makes progress or fails.
fn spawn_change(cluster: &Cluster, name: &str, change: &Change) -> JoinHandle<()> {
    let node = cluster.nodes[name].node.clone();
    let change = change.clone();
    tokio::spawn(async move {
        let started = Instant::now();
        let before = node.metrics_now().last_log;
        while started.elapsed() < TIMEOUT {
            let result = node.change_members(&change, false).await;
            let metrics = node.metrics_now();
            match result {
                (false, Err(ChangeError::Pending(_))) => {}
                // A leader appends nothing while its quorum is late.
                (_, Err(ChangeError::Undecided(_)))
                    if metrics.last_log == before && metrics.has_quorum() => {}
                (_, Err(ChangeError::Refused(why) | ChangeError::UnknownMember(why))) => {
                    panic!("{change:?}: {why}")
                }
                _ => return,
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    })
}

/// A node's membership. It has two sets of voters during joint consensus, which adding or removing one does not need.
async fn membership(cluster: &Cluster, name: &str) -> v1::RaftMembership {
    let address = cluster.config(name).own_address().unwrap().address.clone();
    let mut client = RaftClient::connect(format!("http://{address}"))
        .await
        .unwrap();
    let request = v1::RaftProbeRequest {
        cluster: "berlin".into(),
        name: "a".into(),
        ..Default::default()
    };
    client
        .probe(request)
        .await
        .unwrap()
        .into_inner()
        .membership
        .unwrap()
}

/// Makes the leader commit payload `n` and the first entry of a change, then die before responding to either. A
/// second entry, if any, reaches only the leader's disk. Returns the number of voter sets on the other nodes, or
/// `None` if the leader was deposed too early.
async fn kill_leader_during(
    cluster: &mut Cluster,
    leader: &str,
    change: &Change,
    n: u64,
) -> Option<usize> {
    let running = &cluster.nodes[leader];
    let mut names = cluster.others(leader);
    names.retain(|name| cluster.nodes[name].metrics().is_voter());
    let others = || names.iter().map(|name| &cluster.nodes[name]);
    let term = running.metrics().term;
    let is_deposed = || {
        running.metrics().role != NodeRole::Leader
            || others().any(|node| node.metrics().term > term)
    };

    // A leader that is blocked in `apply` still commits, but takes no second step.
    let (resume, pause) = mpsc::channel();
    running.counter.lock().pause = Some(pause);
    let node = running.node.clone();
    let proposal = tokio::spawn(tokio::time::timeout(TIMEOUT, async move {
        while let Err(ProposeError::NotLeader { .. }) = node.propose(payload(n)).await {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }));
    until("the others have the payload", || {
        is_deposed() || others().all(|node| node.total() > n)
    })
    .await;
    proposal.abort();

    let first = running.node.metrics_now().last_log.map(|index| index + 1);
    let call = spawn_change(cluster, leader, change);
    let is_disturbed = || is_deposed() || call.is_finished();
    let has_committed = |node: &TestNode| node.metrics().committed >= first;
    until("the first entry is committed", || {
        is_disturbed() || others().all(has_committed)
    })
    .await;
    let sets = membership(cluster, &names[0]).await.configs.len();
    if is_disturbed() {
        call.abort();
        return None;
    }

    cluster
        .others(leader)
        .iter()
        .for_each(|name| cluster.network.cut(leader, name));
    drop(resume);
    until("the leader continues alone", || {
        call.is_finished() || running.metrics().last_log > first
    })
    .await;

    call.abort();
    cluster.halt(leader).await;
    Some(sets)
}

/// Stops the leader, and sends the others a joint configuration that begins a removal, as a stored log may have.
/// Returns `None` if the leader was deposed too early.
async fn kill_leader_during_joint_removal(
    cluster: &mut Cluster,
    leader: &str,
    leaving: &str,
) -> Option<()> {
    let own = cluster.nodes[leader].metrics();
    let previous = v1::RaftLogId {
        term: own.term,
        index: own.last_log.unwrap(),
    };

    let mut joint = membership(cluster, leader).await;
    let mut remaining = joint.configs[0].clone();
    remaining
        .raft_ids
        .retain(|id| *id != cluster.nodes[leaving].node.raft_id());
    joint.configs.push(remaining);

    let mut entry = v1::RaftEntry {
        format: 1,
        term: own.term,
        index: previous.index + 1,
        kind: Some(v1::raft_entry::Kind::Membership(joint)),
        checksum: 0,
    };
    entry.checksum = crc32fast::hash(&prost::Message::encode_to_vec(&entry));

    cluster.halt(leader).await;
    for member in own
        .members
        .iter()
        .filter(|member| member.node.name != leader)
    {
        let request = v1::RaftAppendRequest {
            deflated: None,
            call: Some(call(member.raft_id, leader)),
            ballot: Some(v1::RaftBallot {
                term: own.term,
                raft_id: own.raft_id,
                committed: true,
            }),
            previous: Some(previous),
            entries: vec![entry.clone()],
            ..Default::default()
        };

        let mut client = until_connected(&member.node.address).await;
        let responses = client
            .append(futures::stream::iter([request]))
            .await
            .unwrap();
        let response = responses.into_inner().message().await.unwrap().unwrap();
        if !matches!(
            response.result,
            Some(v1::raft_append_answer::Result::Matched(_))
        ) {
            return None;
        }
    }
    Some(())
}

/// Runs a scenario, passing it a cluster that has applied payload 0 and the leader's name. On a busy machine the
/// leader may be deposed too early. The scenario then returns `None` and is retried on a new cluster.
async fn run_scenario(names: &[&str], scenario: impl AsyncFn(&mut Cluster, String) -> Option<()>) {
    for _ in 0..5 {
        let mut cluster = Cluster::start_steady(names).await;
        cluster.propose(0).await;
        cluster.converged(1).await;
        // A node remembers a removal only if it has recorded the member before, which takes it up to 100 ms.
        for name in names {
            let roster = cluster.config(name).data_dir.join("members.json");
            until("the members are recorded", || roster.exists()).await;
        }

        let leader = cluster.leader().await;
        let result = scenario(&mut cluster, leader).await;
        cluster.stop().await;
        if result.is_some() {
            return;
        }
    }
    panic!("the leader was deposed too early in every attempt");
}

async fn heal_and_restart(cluster: &mut Cluster, name: &str) {
    cluster.network.heal();
    cluster.launch(name).await;
}

/// Checks that the running nodes are the voters, have all `total` payloads and accept another, and that the change is
/// complete.
async fn check_complete(cluster: &Cluster, change: &Change, total: u64) {
    cluster
        .wait_for_voters(&cluster.nodes.keys().map(String::as_str).collect::<Vec<_>>())
        .await;
    assert!(
        !cluster.complete(change).await,
        "{change:?} is made a second time"
    );
    cluster.propose(total).await;
    cluster.converged(total + 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_is_added_and_promoted_though_a_leader_dies_in_each_step() {
    run_scenario(&["a", "b", "c"], async |cluster, first| {
        let add = Change::Add(cluster.launch_new_node("d").await);
        assert_eq!(kill_leader_during(cluster, &first, &add, 1).await?, 1);
        assert!(!cluster.complete(&add).await, "it was committed");
        heal_and_restart(cluster, &first).await;
        cluster.converged(2).await;

        let second = cluster.leader().await;
        let promote = Change::Promote("d".into());
        assert_eq!(kill_leader_during(cluster, &second, &promote, 2).await?, 1);
        cluster.complete(&promote).await;
        // Three of four are a quorum only if `d` votes.
        cluster.wait_for_voters(&["a", "b", "c", "d"]).await;
        cluster.propose(3).await;
        heal_and_restart(cluster, &second).await;
        check_complete(cluster, &promote, 4).await;
        Some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_that_only_the_dead_leader_had_added_is_added_again() {
    run_scenario(&["a", "b", "c"], async |cluster, leader| {
        let others = cluster.others(&leader);
        let add = Change::Add(cluster.launch_new_node("d").await);
        let knows_d = |node: &TestNode| node.metrics().members.len() == 4;
        others
            .iter()
            .for_each(|name| cluster.network.cut(&leader, name));
        let call = spawn_change(cluster, &leader, &add);
        until("the leader replicates to d, or gives up", || {
            knows_d(&cluster.nodes["d"]) || call.is_finished()
        })
        .await;
        call.abort();
        cluster.halt(&leader).await;
        if !knows_d(&cluster.nodes["d"]) || others.iter().any(|name| knows_d(&cluster.nodes[name]))
        {
            return None;
        }
        cluster.complete(&add).await;
        cluster.complete(&Change::Promote("d".into())).await;
        heal_and_restart(cluster, &leader).await;
        check_complete(cluster, &add, 1).await;
        Some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_is_removed_though_the_leader_dies_before_it_responds() {
    run_scenario(&["a", "b", "c", "d"], async |cluster, leader| {
        let leaving = cluster.follower(&leader);
        cluster.halt(&leaving).await;

        let remove = Change::Remove(leaving);
        assert_eq!(kill_leader_during(cluster, &leader, &remove, 1).await?, 1);

        // Two nodes are a quorum only if the removal is complete.
        cluster.propose(2).await;
        heal_and_restart(cluster, &leader).await;
        check_complete(cluster, &remove, 3).await;
        Some(())
    })
    .await;
}

/// The node being removed may be elected and complete its own removal.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_is_removed_though_the_leader_dies_in_the_joint_configuration() {
    for leaving_leads in [false, true] {
        run_scenario(&["a", "b", "c", "d"], async |cluster, leader| {
            let [leaving, one, two] = &cluster.others(&leader)[..] else {
                panic!("four nodes run")
            };
            let remove = Change::Remove(leaving.clone());
            // Only a node that reaches both others can be elected.
            cluster
                .network
                .cut(two, if leaving_leads { one } else { leaving });
            cluster.propose(1).await;
            cluster.converged(2).await;
            kill_leader_during_joint_removal(cluster, &leader, leaving).await?;

            if leaving_leads {
                let id = cluster.nodes[leaving].node.raft_id();
                let has_led = |node: &TestNode| {
                    node.metrics().leader_id == Some(id) || node.metrics().members.len() == 3
                };
                cluster.nodes[one]
                    .until("the leaving node is elected", has_led)
                    .await;
                cluster.network.heal();
            }
            cluster.complete(&remove).await;
            cluster.halt(leaving).await;
            // Two nodes are a quorum only if the removal is complete.
            cluster.propose(2).await;
            heal_and_restart(cluster, &leader).await;
            check_complete(cluster, &remove, 3).await;
            Some(())
        })
        .await;
    }
}

/// With one of three nodes lost, there is no progress until the leader is back.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_of_three_is_replaced_though_the_leader_restarts_in_each_step() {
    run_scenario(&["a", "b", "c"], async |cluster, first| {
        let lost = cluster.follower(&first);
        cluster.halt(&lost).await;
        let replace = Change::Replace(lost, cluster.launch_new_node("d").await);
        assert_eq!(kill_leader_during(cluster, &first, &replace, 1).await?, 1);
        heal_and_restart(cluster, &first).await;
        cluster.converged(2).await;

        let second = cluster.leader().await;
        assert_eq!(kill_leader_during(cluster, &second, &replace, 2).await?, 2);
        heal_and_restart(cluster, &second).await;
        cluster.complete(&replace).await;
        check_complete(cluster, &replace, 3).await;
        Some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_of_five_is_replaced_though_the_leader_dies_in_the_joint_configuration() {
    run_scenario(&["a", "b", "c", "d", "e"], async |cluster, leader| {
        let lost = cluster.follower(&leader);
        cluster.halt(&lost).await;
        let successor = cluster.launch_new_node("f").await;
        // The first step of a replacement.
        cluster.complete(&Change::Add(successor.clone())).await;
        cluster.converged(1).await;
        let leader = cluster.leader().await;
        let replace = Change::Replace(lost, successor);
        assert_eq!(kill_leader_during(cluster, &leader, &replace, 1).await?, 2);
        cluster.complete(&replace).await;
        cluster.propose(2).await;
        heal_and_restart(cluster, &leader).await;
        check_complete(cluster, &replace, 3).await;
        Some(())
    })
    .await;
}
