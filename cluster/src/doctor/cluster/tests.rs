//! The checks of a cluster, on facts written by hand. tests/tests/integration/doctor plants real faults.

use leasehold_proto::v1;

use super::survey::{Answer, Silent};
use super::*;
use crate::doctor::report::told;
use crate::exit::ExitKind;

const NOW_MS: u64 = 1_800_000_000_000;

/// Store nodes `s1`, `s2` … of which the first leads, and the frontend `fe`.
fn healthy(nodes: usize) -> Survey {
    let names: Vec<String> = (1..=nodes).map(|number| format!("s{number}")).collect();
    let heard = |role: &str, name: &str| v1::HeardProcess {
        role: role.to_owned(),
        name: name.to_owned(),
        info: Some(v1::ProcessInfo {
            version: "1.0.0".to_owned(),
            unix_ms: NOW_MS - 900,
            authority: "old".to_owned(),
            trusted: vec!["old".to_owned()],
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
    let main =
        v1::RelationshipStatus { primary: "fe".to_owned(), state: "NORMAL".to_owned(), ..Default::default() };
    let answer = |name: &String| Answer {
        address: format!("{name}:7547"),
        status: v1::StatusAnswer {
            node: name.clone(),
            leader: "s1".to_owned(),
            network_version: 1,
            relationships: vec![main.clone()],
            processes: names
                .iter()
                .map(|name| heard("store", name))
                .chain([heard("frontend", "fe")])
                .collect(),
            ..Default::default()
        },
        nodes: names.iter().map(member).collect(),
        between_unix_ms: (NOW_MS, NOW_MS + 5),
    };
    let pools = Ok(v1::ListPoolsAnswer::default());
    Survey { answers: names.iter().map(answer).collect(), silent: Vec::new(), frontends: Vec::new(), pools }
}

/// The node at this place answers this machine no more.
fn silence(survey: &mut Survey, at: usize) {
    let address = survey.answers.remove(at).address;
    survey.silent.push(Silent {
        address,
        why: "refused".to_owned(),
        remedy: String::new(),
        kind: ExitKind::Unreachable,
    });
}

#[track_caller]
fn expect(survey: &Survey, check: Check, words: &str) {
    let text = told(if check == Check::Reach { store::reach(survey) } else { judge(survey, check) });
    assert!(text.contains(words), "{check:?}: {text}");
}

#[test]
fn a_healthy_cluster_passes_every_check_also_with_one_node() {
    for nodes in [1, 3, 5] {
        for check in CHECKS.into_iter().chain([Check::Reach]) {
            expect(&healthy(nodes), check, "no problems found");
        }
    }
    expect(&healthy(2), Check::Quorum, "add a third");
}

#[test]
fn a_way_that_is_shut_is_told_from_a_node_that_is_down() {
    let mut survey = healthy(5);
    survey.answers[0].nodes[4].reachable = false;
    expect(&survey, Check::Reach, "s1 cannot reach s5 at s5:7547, although this machine can");
    silence(&mut survey, 4);
    expect(&survey, Check::Reach, "s5 is unreachable");
    expect(&survey, Check::Quorum, "4 of 5 store nodes are up: the store can lose 1 more");
    expect(&survey, Check::Clocks, "not checked");
    silence(&mut survey, 3);
    expect(&survey, Check::Reach, "this machine cannot reach s4 at s4:7547, although the leader can");
    survey.answers[0].nodes[3].reachable = false;
    expect(&survey, Check::Quorum, "one more failure will lose quorum");
    survey.answers[0].nodes[2].reachable = false;
    expect(&survey, Check::Quorum, "no quorum");
}

#[test]
fn without_the_leader_nothing_that_it_alone_knows_is_ok() {
    let mut survey = healthy(3);
    silence(&mut survey, 0);
    for check in CHECKS {
        expect(&survey, check, "not checked");
    }
    survey.answers.iter_mut().for_each(|answer| answer.status.leader.clear());
    expect(&survey, Check::Quorum, "there is no leader, although 2 of 3");
    silence(&mut survey, 0);
    expect(&survey, Check::Quorum, "no quorum");
}

#[test]
fn the_clock_that_differs_from_most_is_blamed() {
    let mut survey = healthy(3);
    survey.answers[0].status.processes[3].info.as_mut().unwrap().unix_ms = NOW_MS - 60_000;
    expect(&survey, Check::Clocks, "the clock of fe is 59s behind");
    let mut survey = healthy(3);
    survey.answers.iter_mut().for_each(|answer| answer.between_unix_ms = (NOW_MS + 60_000, NOW_MS + 60_005));
    expect(&survey, Check::Clocks, "the clock of this machine is 1m ahead");
    assert_eq!(told(judge(&survey, Check::Clocks)).matches("remedy").count(), 1);
}

#[test]
fn a_follower_that_would_refuse_another_is_found_before_an_election() {
    let mut survey = healthy(3);
    let processes = &mut survey.answers[0].status.processes;
    processes[2].info.as_mut().unwrap().authority = "new".to_owned();
    for at in [0, 2, 3] {
        processes[at].info.as_mut().unwrap().trusted.push("new".to_owned());
    }
    expect(&survey, Check::Certificates, "s2 does not trust the CA of s3");
    let mut survey = healthy(3);
    survey.answers[0].status.processes[1].info.as_mut().unwrap().trusted.push("stolen".to_owned());
    expect(&survey, Check::Certificates, "s2 also trusts stolen");
}

#[test]
fn no_warning_of_the_store_is_lost() {
    let mut survey = healthy(3);
    survey.answers[0].status.warnings =
        ["something new", "not all frontends run 2.0.0: upgrade fe (1.0.0), one at a time"]
            .map(str::to_owned)
            .into();
    expect(&survey, Check::Warnings, "something new\n  remedy");
    expect(&survey, Check::Versions, "store nodes first");
    let slow = v1::Warning::new(v1::WarningCode::DiskSlow, "not all is well".to_owned());
    let future = v1::Warning { code: 999, text: "from a later release".to_owned(), ..Default::default() };
    survey.answers[0].status.coded_warnings = vec![slow, future];
    expect(&survey, Check::Disk, "not all is well\n  remedy: stop that node");
    expect(&survey, Check::Warnings, "from a later release\n  remedy");
}

#[test]
fn pools_and_closed_ranges_count_from_a_tenth() {
    let judged = |leased, closed: u128, closed_last_ms, check| {
        let mut survey = healthy(3);
        let leases = |state: v1::LeaseState, count| v1::StateCount { state: state.into(), count };
        let pool = v1::PoolInfo {
            slots: 100_u128.to_be_bytes().to_vec(),
            closed: closed.to_be_bytes().to_vec(),
            closed_last_ms,
            leases: vec![leases(v1::LeaseState::Active, leased), leases(v1::LeaseState::Free, 9)],
            ..Default::default()
        };
        survey.pools = Ok(v1::ListPoolsAnswer { pools: vec![pool], ..Default::default() });
        survey.frontends =
            vec![v1::FrontendInfo { name: "fe".to_owned(), ranges_closed: 1, ..Default::default() }];
        told(judge(&survey, check))
    };
    assert!(judged(90, 0, 0, Check::Pools).starts_with("ok"));
    assert!(judged(91, 0, 0, Check::Pools).contains("91 of 100"));
    assert!(judged(0, 9, 60_000, Check::Ranges).starts_with("ok"));
    assert!(judged(0, 10, 60_000, Check::Ranges).contains("for up to 1m"));
    assert!(judged(0, 1, u64::MAX, Check::Ranges).contains("declare-down fe`"));
}
