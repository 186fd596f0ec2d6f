//! Tests of the decisions. The integration tests in `disasters` carry them out.

use std::time::Duration;

use leasehold_model::session::PreviousSession;
use leasehold_proto::types::Epoch;
use leasehold_proto::v1;

use super::{
    NoTakeover, Node, Options, Plan, Refusal, Restore, Source, Survey, diagnose, plan_restore,
    plan_takeover, resumed,
};

const LOST: u64 = 7;
const OTHER: u64 = 8;
const PAIR: [&str; 2] = ["fe-a", "fe-b"];
const WAIT_MS: u64 = 86_400_000;

/// One character per node: `L`eader or `d`ata of `cluster`, `e`mpty, or `-` for unreachable.
fn survey(nodes: &str, cluster: u64, survivors: &[&str]) -> Survey {
    let member = |raft_id| v1::StoreNodeInfo {
        name: format!("s{raft_id}"),
        raft_id,
        ..Default::default()
    };
    let hello = |name: &&str| v1::Hello {
        frontend: (*name).into(),
        previous: Some(session()),
        knows_hosts: true,
        ..Default::default()
    };
    let mut survey = Survey::default();
    for (raft_id, kind) in (1..).zip(nodes.chars()) {
        let mut node = Node::default();
        node.info.name = member(raft_id).name;
        node.info.hellos = survivors
            .iter()
            .map(|name| v1::SeenHello {
                hello: Some(hello(name)),
                ..Default::default()
            })
            .collect();
        if kind == '-' {
            survey.unreachable.insert(node.info.name, String::new());
            continue;
        } else if kind != 'e' {
            node.info.members = (1..=nodes.len() as u64).map(member).collect();
            let state = v1::NodeState {
                raft_id,
                incarnation: 1,
                last_index: 50,
                ..Default::default()
            };
            node.info.state = Some(v1::NodeState {
                cluster_id: cluster,
                is_leader: kind == 'L',
                ..state
            });
            node.status.network_version = 3;
        }
        survey.nodes.push(node);
    }
    survey
}

fn session() -> v1::PreviousSession {
    v1::PreviousSession {
        cluster_id: LOST,
        epoch: Epoch::new(1, 1).0,
        network_version: 3,
        frontends: PAIR.map(Into::into).into(),
        leases: 10,
        wait_ms: WAIT_MS,
        autonomous: true,
        ..Default::default()
    }
}

fn backup(cluster_id: u64, applied_index: u64) -> Source {
    Source {
        is_backup: true,
        header: v1::ExportHeader {
            cluster_id,
            incarnation: 1,
            applied_index,
            ..Default::default()
        },
        network_version: 3,
        frontends: PAIR.map(Into::into).into(),
        leases: 10,
        wait_ms: WAIT_MS,
        pool_waits_ms: [("lan".into(), WAIT_MS)].into(),
        unconfirmed_reservations: 1,
        ..Source::default()
    }
}

/// A node's data, with the reports of these frontends.
fn data(cluster: u64, leases: u64, reports: &[&str]) -> Source {
    let record = |name: &&str| v1::DataLoss {
        frontend: (*name).into(),
        session: Some(session()),
        rolled_back: cluster == LOST,
    };
    Source {
        is_backup: false,
        leases,
        data_loss: reports.iter().map(record).collect(),
        ..backup(cluster, 50)
    }
}

fn restore(survey: &Survey, sources: &[Source]) -> Restore {
    match plan_restore(survey, sources, &Options::default()) {
        Ok(Plan::Restore(restore)) => restore,
        other => panic!("{other:?}"),
    }
}

fn lost(names: &str) -> Options {
    Options {
        lost: names.split_terminator(',').map(Into::into).collect(),
        ..Options::default()
    }
}

#[test]
fn cluster_with_quorum_is_left_alone() {
    for nodes in ["Ldd", "Ld-", "Lde"] {
        let plan = diagnose(
            &survey(nodes, LOST, &PAIR),
            &[backup(LOST, 40)],
            &lost("s3"),
        );
        assert_eq!(plan, Ok(Some(Plan::Nothing)), "{nodes}");
    }
    assert!(diagnose(&survey("dd-", LOST, &PAIR), &[], &lost("s3")).is_err());
    assert!(diagnose(&survey("Ldd", LOST, &PAIR), &[backup(OTHER, 99)], &lost("")).is_err());
}

#[test]
fn nodes_that_could_complete_a_quorum_must_be_confirmed_lost() {
    for (nodes, needed) in [
        ("d--", "s2,s3"),
        ("de-", "s3"),
        ("e--", "s2,s3"),
        ("dee", ""),
        ("ee-", ""),
        ("deee-", ""),
    ] {
        let survey = survey(nodes, LOST, &PAIR);
        assert_eq!(diagnose(&survey, &[], &lost(needed)), Ok(None), "{nodes}");
        if !needed.is_empty() {
            assert!(
                diagnose(&survey, &[], &lost(""))
                    .unwrap_err()
                    .to_string()
                    .contains(&format!("--lost {needed}"))
            );
        }
    }
}

#[test]
fn blocked_election_needs_the_missing_node_or_a_restore() {
    let mut survey = survey("dd-", LOST, &PAIR);
    survey.nodes[0].info.election_blocked = "entries are missing".into();
    assert!(
        diagnose(&survey, &[], &lost(""))
            .unwrap_err()
            .to_string()
            .contains("--lost s3")
    );
    assert_eq!(diagnose(&survey, &[], &lost("s3")), Ok(None));
}

#[test]
fn newest_data_is_restored() {
    for (index, expected) in [(40, 1), (60, 0)] {
        let plan = restore(
            &survey("dee", LOST, &PAIR),
            &[backup(LOST, index), data(LOST, 10, &[])],
        );
        assert_eq!(
            (plan.source, plan.lost, plan.incarnation),
            (Some(expected), Some(LOST), 2)
        );
    }
    let mut successor = Source {
        predecessors: vec![LOST],
        ..backup(OTHER, 5)
    };
    successor.header.incarnation = 2;
    let plan = restore(
        &survey("dee", LOST, &PAIR),
        &[successor, data(LOST, 10, &[])],
    );
    assert_eq!(
        (plan.source, plan.lost, plan.incarnation),
        (Some(0), Some(OTHER), 3)
    );
}

#[test]
fn accidental_cluster_is_a_source_only_if_it_adds_something() {
    let alive = survey("Ldd", OTHER, &PAIR);
    let restarted = survey("Ldd", OTHER, &[]);

    let plan = restore(&alive, &[data(OTHER, 0, &PAIR)]);
    assert_eq!(
        (plan.source, plan.lost, plan.wait_ms),
        (None, Some(LOST), Some(0))
    );
    assert_eq!(plan.replaced, [LOST, OTHER].into());

    assert_eq!(
        restore(&restarted, &[backup(LOST, 5), data(OTHER, 0, &PAIR)]).source,
        Some(0)
    );
    assert_eq!(
        restore(&restarted, &[data(OTHER, 0, &PAIR)]).source,
        Some(0)
    );
    assert_eq!(restore(&alive, &[data(OTHER, 1, &PAIR)]).source, Some(0));
}

// Covers R11.
#[test]
fn sessions_prove_nothing_if_leases_of_another_history_are_discarded() {
    let plan = restore(
        &survey("Ldd", OTHER, &PAIR),
        &[backup(LOST, 5), data(OTHER, 1, &PAIR)],
    );
    assert_eq!(
        (plan.source, plan.lost, plan.wait_ms),
        (Some(0), None, Some(WAIT_MS))
    );
    let rolled_back = survey("Ldd", LOST, &PAIR);
    assert_eq!(
        diagnose(&rolled_back, &[backup(LOST, 60)], &lost("")),
        Ok(None)
    );
    assert_eq!(
        restore(&rolled_back, &[backup(LOST, 60), data(LOST, 10, &["fe-a"])]).lost,
        None
    );
    assert_eq!(
        restore(&rolled_back, &[backup(LOST, 60), data(LOST, 10, &PAIR)]).lost,
        Some(LOST)
    );
}

/// An empty cluster has served the frontends, and then the store's machines are restored from snapshots.
#[test]
fn sessions_prove_nothing_about_a_cluster_that_is_older_than_theirs() {
    const HOUR_MS: u64 = 3_600_000;

    for (sessions_ms, store_ms, is_proof) in [
        (HOUR_MS, 24 * HOUR_MS, false),
        (24 * HOUR_MS, HOUR_MS, true),
        // The store's data is read some seconds after the frontends' Hellos.
        (HOUR_MS, HOUR_MS + 20_000, true),
        // The frontends do not know the time.
        (0, HOUR_MS, true),
    ] {
        let mut survey = survey("Ldd", OTHER, &PAIR);
        for seen in survey.nodes.iter_mut().flat_map(|n| &mut n.info.hellos) {
            let hello = seen.hello.as_mut().unwrap();
            hello.previous.as_mut().unwrap().cluster_time_ms = sessions_ms;
        }
        let mut store = data(OTHER, 10, &PAIR);
        store.header.cluster_time_ms = store_ms;

        let plan = restore(&survey, &[store]);
        assert_eq!(
            (plan.source, plan.lost.is_some(), plan.is_complete),
            (Some(0), is_proof, is_proof),
            "{sessions_ms} {store_ms}"
        );
    }
}

#[test]
fn claims_that_contradict_the_evidence_are_refused() {
    let refuses = |survivors: &[&str], sources: &[Source], options| {
        plan_restore(&survey("eee", 0, survivors), sources, &options).is_err()
    };
    let outdated = Source {
        network_version: 2,
        ..backup(LOST, 5)
    };
    assert!(refuses(
        &PAIR,
        &[outdated],
        Options {
            same_network: true,
            ..lost("")
        }
    ));
    assert!(refuses(
        &PAIR,
        &[],
        Options {
            new_cluster: true,
            ..lost("")
        }
    ));
    assert!(!refuses(
        &[],
        &[],
        Options {
            new_cluster: true,
            ..lost("")
        }
    ));
    assert!(refuses(&PAIR, &[backup(OTHER, 5)], lost("")));
    assert!(refuses(&[], &[backup(OTHER, 5), backup(LOST, 5)], lost("")));
    assert!(!refuses(
        &PAIR,
        &[backup(OTHER, 5), backup(LOST, 5)],
        lost("")
    ));
}

#[test]
fn forecast_depends_on_the_surviving_frontends() {
    for (survivors, wait_ms) in [(2, 0), (1, WAIT_MS), (0, WAIT_MS)] {
        let plan = restore(&survey("eee", 0, &PAIR[..survivors]), &[backup(LOST, 5)]);
        assert_eq!(
            (plan.wait_ms, plan.serving.len()),
            (Some(wait_ms), survivors)
        );
        assert_eq!(
            (plan.is_complete, plan.could_use_same_network),
            (survivors == 2, survivors < 2)
        );
    }
}

/// A running cluster whose frontends are connected and report renewals of unknown leases.
fn with_unknown_leases() -> Survey {
    let mut survey = survey("L", LOST, &[]);
    let status = &mut survey.nodes[0].status;
    status.coded_warnings.push(v1::Warning::new(
        v1::WarningCode::UnknownLeases,
        String::new(),
    ));
    let [primary, secondary] = PAIR.map(Into::into);
    let live = v1::RelationshipStatus {
        primary_live: true,
        secondary_live: true,
        ..Default::default()
    };
    status.relationships.push(v1::RelationshipStatus {
        primary,
        secondary,
        ..live
    });
    survey
}

// Covers R11.
#[test]
fn a_reverted_site_is_restored_and_its_sessions_prove_nothing() {
    let declared = (
        survey("L", LOST, &[]),
        Options {
            reverted: true,
            ..lost("")
        },
    );
    for (survey, options) in [(with_unknown_leases(), lost("")), declared] {
        for mut sources in [vec![], vec![backup(LOST, 40)]] {
            assert_eq!(diagnose(&survey, &sources, &options), Ok(None));
            sources.push(data(LOST, 10, &[]));
            let Ok(Plan::Restore(plan)) = plan_restore(&survey, &sources, &options) else {
                panic!()
            };
            assert_eq!(
                (plan.source, plan.wait_ms),
                (Some(sources.len() - 1), Some(WAIT_MS))
            );
            assert_eq!(plan.predecessors(99), [99, LOST]);
        }
    }
}

#[test]
fn a_later_override_never_restores_again() {
    let mut waiting = with_unknown_leases();
    waiting.nodes[0].status.lost_leases_until_ms = WAIT_MS;
    for options in [
        Options {
            same_network: true,
            ..lost("")
        },
        Options {
            trust_renewals: true,
            ..lost("")
        },
        Options {
            open_pools: vec!["lan".into()],
            ..lost("")
        },
        Options {
            unused_pools: vec!["lan".into()],
            ..lost("")
        },
    ] {
        for backups in [vec![], vec![backup(LOST, 40)]] {
            assert_eq!(
                diagnose(&waiting, &backups, &options),
                Ok(Some(Plan::Amend)),
                "{options:?}"
            );
            let healthy = if options.opens_pools() {
                Plan::Amend
            } else {
                Plan::Nothing
            };
            assert_eq!(
                diagnose(&survey("L", LOST, &[]), &backups, &options),
                Ok(Some(healthy))
            );
        }
    }
    assert_eq!(
        diagnose(&waiting, &[], &lost("s9")),
        Err(Refusal::UnknownNode("s9".into()))
    );
}

#[test]
fn interrupted_recovery_is_resumed_even_if_a_member_is_lost() {
    let members = ["s1", "s2", "s3"].map(|name| v1::PlanMember {
        name: name.into(),
        ..Default::default()
    });
    let plan = v1::RecoveryPlan {
        cluster_id: OTHER,
        incarnation: 2,
        members: members.into(),
        restore: Some(Default::default()),
    };
    for (nodes, id, members) in [("eed", OTHER, 3), ("ee-", 9, 2)] {
        let mut survey = survey(nodes, LOST, &PAIR);
        survey.nodes[0].info.plan = Some(plan.clone());
        assert_eq!(diagnose(&survey, &[], &lost("")).is_ok(), members == 3);
        assert_eq!(
            diagnose(&survey, &[], &lost("s3")),
            Ok(Some(Plan::Resume(plan.clone())))
        );
        let resumed = resumed(&survey, &plan, 9);
        assert_eq!((resumed.cluster_id, resumed.members.len()), (id, members));
    }
}

#[test]
fn recent_backup_from_before_the_running_cluster_shows_data_loss() {
    let mut survey = survey("Ldd", OTHER, &[]);
    survey.nodes[0].status.cluster_time_ms = 1000;
    let aged = |ms| Source {
        age: Some(Duration::from_millis(ms)),
        ..backup(LOST, 5)
    };
    for (age_ms, is_evidence) in [(500, false), (2000, true), (WAIT_MS, false)] {
        assert_eq!(
            diagnose(&survey, &[aged(age_ms)], &lost("")) == Ok(None),
            is_evidence
        );
    }
    assert_eq!(
        restore(&survey, &[aged(2000), data(OTHER, 1, &[])]).source,
        Some(0)
    );
}

#[test]
fn working_cluster_is_not_replaced_because_of_another_site() {
    let refuses =
        |sources: &[Source]| plan_restore(&survey("Ldd", OTHER, &[]), sources, &lost("")).is_err();
    let running = |reports| Source {
        pools: vec![(10, 19)],
        ..data(OTHER, 1, reports)
    };
    for (span, is_other_site) in [((20, 29), true), ((19, 29), false)] {
        let file = Source {
            pools: vec![span],
            age: Some(Duration::from_secs(2)),
            ..backup(LOST, 5)
        };
        assert_eq!(refuses(&[file, running(&[])]), is_other_site);
        let mut reported = running(&["fe-a"]);
        let session = PreviousSession {
            spans: vec![span],
            ..(&session()).try_into().unwrap()
        };
        reported.data_loss[0].session = Some((&session).into());
        assert_eq!(refuses(&[reported]), is_other_site);
    }
}

// Covers R11.
#[test]
fn a_restore_never_stands_in_for_a_takeover() {
    let mut taken_over = survey("L-", LOST, &[]);
    taken_over.nodes[0].info.members[1].role = "learner".into();
    taken_over.nodes[0].status.coded_warnings =
        with_unknown_leases().nodes[0].status.coded_warnings.clone();
    assert_eq!(
        diagnose(&taken_over, &[], &lost("s2")),
        Ok(Some(Plan::Nothing))
    );

    let mut learner = survey("d-", LOST, &[]);
    learner.nodes[0].info.members[0].role = "learner".into();
    let mut reverted = survey("d-", LOST, &[]);
    reverted.nodes[0].info.is_membership_settled = true;
    let unsettled = survey("d-", LOST, &[]);

    for survey in [taken_over, learner, reverted, unsettled] {
        let newer = [backup(LOST, 51)];
        let plan = diagnose(&survey, &newer, &lost("s2"));
        assert!(matches!(plan, Err(Refusal::NoTakeover(_))), "{plan:?}");

        let restore = Options {
            restore: true,
            ..lost("s2")
        };
        assert_eq!(diagnose(&survey, &newer, &restore), Ok(None));
    }
}

// Covers R11.
#[test]
fn files_of_a_restarted_frontend_name_the_lost_cluster() {
    let mut survey = survey("e", 0, &["fe-a"]);
    let hello = survey.nodes[0].info.hellos[0].hello.as_mut().unwrap();
    hello.previous = None;
    hello.saved = Some(Box::new(v1::SavedPosition {
        cluster_id: LOST,
        epoch: Epoch::new(4, 1).0,
        network_version: 3,
        ..Default::default()
    }));

    let plan = restore(&survey, &[]);
    assert_eq!((plan.lost, plan.incarnation), (Some(LOST), 5));
    assert!(plan.survivors.is_empty());

    let new_cluster = Options {
        new_cluster: true,
        ..Options::default()
    };
    assert_eq!(
        plan_restore(&survey, &[], &new_cluster),
        Err(Refusal::NotNew)
    );
}

// Covers R11.
#[test]
fn unlisted_frontend_of_another_cluster_is_no_survivor() {
    for is_unlisted in [false, true] {
        let mut survey = survey("Le", OTHER, &["fe-x"]);
        survey.nodes[0].info.hellos[0].unlisted = is_unlisted;

        assert_eq!(survey.frontends().is_empty(), is_unlisted);
        assert_eq!(survey.is_detection_pending(), !is_unlisted);
    }
}

#[test]
fn one_of_two_voters_takes_over_unless_its_log_may_lack_entries() {
    let settled = |nodes| {
        let mut survey = survey(nodes, LOST, &["fe-a"]);
        survey.nodes[0].info.is_membership_settled = true;
        survey
    };
    let refusal =
        |survey: &Survey, backups: &[Source]| plan_takeover(survey, backups, &lost("s2")).err();
    let reverted = |witness: &str| Some(NoTakeover::Reverted(witness.into()));

    for nodes in ["d-", "de"] {
        let plan = diagnose(&settled(nodes), &[backup(LOST, 50)], &lost("s2"));
        assert!(matches!(plan, Ok(Some(Plan::TakeOver(plan))) if plan.lost_raft_id == 2));
    }
    assert_eq!(
        diagnose(&settled("dd"), &[], &lost("s2")),
        Err(Refusal::QuorumIntact)
    );
    assert_eq!(diagnose(&settled("de"), &[], &Options::default()), Ok(None));
    assert_eq!(
        diagnose(
            &settled("d-"),
            &[],
            &Options {
                reverted: true,
                ..lost("s2")
            }
        ),
        Ok(None)
    );

    assert_eq!(
        refusal(&settled("d--"), &[]),
        Some(NoTakeover::NotTwoVoters(3))
    );
    assert_eq!(
        refusal(&survey("d-", LOST, &[]), &[]),
        Some(NoTakeover::Unsettled("s1".into()))
    );
    assert_eq!(refusal(&settled("d-"), &[backup(LOST, 51)]), reverted(""));

    for (cluster_id, log_index, expected) in [
        (LOST, 50, None),
        (LOST, 51, reverted("fe-a")),
        (OTHER, 1, reverted("fe-a")),
    ] {
        let running = v1::Hello {
            previous: Some(v1::PreviousSession {
                cluster_id,
                log_index,
                ..session()
            }),
            ..Default::default()
        };
        let restarted = v1::Hello {
            saved: Some(Box::new(v1::SavedPosition {
                cluster_id,
                log_index,
                epoch: session().epoch,
                network_version: 3,
                ..Default::default()
            })),
            ..Default::default()
        };
        for hello in [running, restarted] {
            let mut survey = settled("d-");
            survey.nodes[0].info.hellos[0].hello = Some(v1::Hello {
                frontend: "fe-a".into(),
                ..hello
            });
            assert_eq!(refusal(&survey, &[]), expected);

            survey.nodes[0].info.hellos[0].unlisted = true;
            let is_refused = refusal(&survey, &[]).is_some();
            assert_eq!(is_refused, cluster_id == LOST && expected.is_some());
        }
    }
}
