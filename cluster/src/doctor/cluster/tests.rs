//! Tests the cluster checks on synthetic data. tests/tests/integration/doctor injects real faults.

use leasehold_common::exit::ExitKind;
use leasehold_proto::v1;

use super::scan::{NodeResponse, UnreachableNode};
use super::store;
use super::*;
use crate::doctor::report::render;

const NOW_MS: u64 = 1_800_000_000_000;

/// A cluster with store nodes `s1` (the leader), `s2`, … and the frontend `fe`.
fn healthy(nodes: usize) -> ClusterScan {
    let names: Vec<String> = (1..=nodes).map(|number| format!("s{number}")).collect();
    let process = |role: &str, name: &str| v1::HeardProcess {
        role: role.to_owned(),
        name: name.to_owned(),
        info: Some(v1::ProcessInfo {
            version: "1.0.0".to_owned(),
            unix_ms: NOW_MS - 900,
            ..Default::default()
        }),
    };
    let member = |name: &String| v1::StoreNodeInfo {
        name: name.clone(),
        address: format!("{name}:7547"),
        role: "follower".to_owned(),
        reachable: true,
        ..Default::default()
    };
    let main = v1::RelationshipStatus {
        primary: "fe".to_owned(),
        state: "NORMAL".to_owned(),
        ..Default::default()
    };
    let answer = |name: &String| NodeResponse {
        address: format!("{name}:7547"),
        status: v1::StatusAnswer {
            node: name.clone(),
            leader: "s1".to_owned(),
            network_version: 1,
            relationships: vec![main.clone()],
            processes: names
                .iter()
                .map(|name| process("store", name))
                .chain([process("frontend", "fe")])
                .collect(),
            ..Default::default()
        },
        nodes: names.iter().map(member).collect(),
        between_unix_ms: (NOW_MS, NOW_MS + 5),
    };
    let pools = Ok(v1::ListPoolsAnswer::default());
    ClusterScan {
        responses: names.iter().map(answer).collect(),
        unreachable: Vec::new(),
        frontends: Vec::new(),
        pools,
    }
}

/// Makes the node at index `at` unreachable from this machine.
fn make_unreachable(cluster: &mut ClusterScan, at: usize) {
    let address = cluster.responses.remove(at).address;
    cluster.unreachable.push(UnreachableNode {
        address,
        why: "refused".to_owned(),
        remedy: String::new(),
        kind: ExitKind::Unreachable,
    });
}

#[track_caller]
fn expect(cluster: &ClusterScan, check: Check, expected: &str) {
    let mut all = evaluate(cluster)
        .into_iter()
        .chain([(Check::Reach, store::connectivity(cluster))]);
    let text = render(all.find(|(each, _)| *each == check).unwrap().1);
    assert!(text.contains(expected), "{check:?}: {text}");
}

#[test]
fn healthy_cluster_passes_every_check() {
    for nodes in [1, 3, 5] {
        for check in CHECKS.into_iter().chain([Check::Reach]) {
            expect(&healthy(nodes), check, "no problems found");
        }
    }
    expect(&healthy(2), Check::Quorum, "add a witness or a third");
}

#[test]
fn distinguishes_blocked_path_from_node_down() {
    let mut cluster = healthy(5);
    cluster.responses[0].nodes[4].reachable = false;
    expect(
        &cluster,
        Check::Reach,
        "s1 cannot reach s5 at s5:7547, although this machine can",
    );
    make_unreachable(&mut cluster, 4);
    expect(&cluster, Check::Reach, "s5 is unreachable");
    expect(
        &cluster,
        Check::Quorum,
        "4 of 5 store nodes are up (unreachable: s5): the store can lose 1 more",
    );
    expect(&cluster, Check::Clocks, "not checked");
    make_unreachable(&mut cluster, 3);
    expect(
        &cluster,
        Check::Reach,
        "this machine cannot reach s4 at s4:7547, although the leader can",
    );
    cluster.responses[0].nodes[3].reachable = false;
    expect(&cluster, Check::Quorum, "one more failure will lose quorum");
    cluster.responses[0].nodes[2].reachable = false;
    expect(&cluster, Check::Quorum, "no quorum");
}

#[test]
fn checks_that_need_the_leader_are_skipped_without_it() {
    let mut cluster = healthy(3);
    make_unreachable(&mut cluster, 0);
    for check in CHECKS {
        expect(&cluster, check, "not checked");
    }
    for answer in &mut cluster.responses {
        answer.status.leader.clear();
    }
    expect(&cluster, Check::Quorum, "has no leader: 2 of 3");
    make_unreachable(&mut cluster, 0);
    expect(&cluster, Check::Quorum, "no quorum");
}

#[test]
fn reports_the_outlier_clock() {
    let mut cluster = healthy(3);
    cluster.responses[0].status.processes[3]
        .info
        .as_mut()
        .unwrap()
        .unix_ms = NOW_MS - 60_000;
    expect(&cluster, Check::Clocks, "the clock of fe is 59s behind");
    let mut cluster = healthy(3);
    for answer in &mut cluster.responses {
        answer.between_unix_ms = (NOW_MS + 60_000, NOW_MS + 60_005);
    }
    expect(
        &cluster,
        Check::Clocks,
        "x, clocks: the clock of this machine is 1m ahead",
    );
}
