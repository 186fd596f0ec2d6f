//! Tests the rules on synthetic data. tests/tests/integration/doctor injects real faults.

use leasehold_proto::v1::{self, Warning};

use super::*;

/// Three store nodes and the frontend `fe`.
fn healthy() -> Snapshot {
    let process = |(role, name): (&str, &str)| v1::HeardProcess {
        role: role.into(),
        name: name.into(),
        info: Some(v1::ProcessInfo {
            unix_ms: 1_000_000,
            authority: "old".into(),
            trusted: vec!["old".into()],
            ..Default::default()
        }),
    };
    let node = |name: &str| v1::StoreNodeInfo {
        name: name.into(),
        reachable: true,
        ..Default::default()
    };
    let main = v1::RelationshipStatus {
        primary: "fe".into(),
        state: "NORMAL".into(),
        ..Default::default()
    };
    Snapshot {
        status: v1::StatusAnswer {
            node: "s1".into(),
            leader: "s1".into(),
            network_version: 1,
            relationships: vec![main],
            processes: [
                ("store", "s1"),
                ("store", "s2"),
                ("store", "s3"),
                ("frontend", "fe"),
            ]
            .map(process)
            .into(),
            ..Default::default()
        },
        nodes: ["s1", "s2", "s3"].map(node).into(),
        frontends: vec![v1::FrontendInfo {
            name: "fe".into(),
            heard: Some(true),
            ..Default::default()
        }],
        ..Snapshot::default()
    }
}

/// A pool of 100 addresses.
fn pool(leased: u64, closed: u128) -> v1::PoolInfo {
    let leases = |state: v1::LeaseState, count| v1::StateCount {
        state: state.into(),
        count,
    };
    v1::PoolInfo {
        name: "lan".into(),
        slots: 100_u128.to_be_bytes().to_vec(),
        closed: closed.to_be_bytes().to_vec(),
        closed_last_ms: 60_000,
        leases: vec![
            leases(v1::LeaseState::Active, leased),
            leases(v1::LeaseState::Free, 9),
        ],
        ..Default::default()
    }
}

fn report(cluster: &mut Snapshot, at: usize) -> &mut v1::ProcessInfo {
    cluster.status.processes[at].info.as_mut().unwrap()
}

#[track_caller]
fn expect(cluster: &Snapshot, codes: &[Code], expected: &str) {
    let findings = assess(cluster);
    let text: String = findings.iter().map(Finding::text).collect();
    assert_eq!(
        Vec::from_iter(findings.iter().map(|finding| finding.code)),
        codes,
        "{text}"
    );
    assert!(text.contains(expected), "{text}");
}

#[test]
fn a_crash_with_hundreds_of_pools_is_one_note() {
    let pools = (0..400).map(|number| pool(2, 10 + number / 10)).collect();
    let [finding] = &assess(&Snapshot { pools, ..healthy() })[..] else {
        panic!("expected one finding")
    };
    assert_eq!(
        (
            finding.severity,
            finding.details.len(),
            finding.text().lines().count()
        ),
        (Severity::Info, 400, 6)
    );
    assert!(
        finding
            .text()
            .starts_with("400 pools have closed ranges after a frontend crash\n    49% of pool")
    );
}

#[test]
fn pools_of_one_group_stand_in_for_each_other() {
    for (first, second, group, codes) in [
        (pool(100, 0), pool(80, 0), "lan", &[][..]),
        (pool(100, 0), pool(81, 0), "lan", &[Code::PoolNearlyFull]),
        (pool(100, 0), pool(100, 0), "lan", &[Code::PoolFull]),
        (pool(100, 0), pool(0, 0), "other", &[Code::PoolFull]),
        (pool(0, 95), pool(0, 0), "lan", &[Code::RangesClosed]),
        (pool(0, 95), pool(100, 0), "lan", &[Code::RangesBlocking]),
    ] {
        let mut pools = vec![first, second];
        pools[0].group = "lan".into();
        pools[1].group = group.into();
        expect(&Snapshot { pools, ..healthy() }, codes, "");
    }
}

#[test]
fn pools_need_action_when_less_than_a_tenth_is_left() {
    let with = |pool| {
        let mut cluster = Snapshot {
            pools: vec![pool],
            ..healthy()
        };
        cluster.frontends[0].ranges_closed = 1;
        cluster
    };
    expect(&with(pool(90, 0)), &[], "");
    expect(&with(pool(91, 0)), &[Code::PoolNearlyFull], "91 of 100");
    expect(
        &with(pool(100, 95)),
        &[Code::PoolFull, Code::RangesClosed],
        "pool lan is full",
    );
    expect(
        &with(v1::PoolInfo {
            renew_only: true,
            ..pool(100, 95)
        }),
        &[],
        "",
    );
    expect(&with(pool(50, 90)), &[Code::RangesClosed], "for up to 1m");
    expect(
        &with(pool(0, 91)),
        &[Code::RangesBlocking],
        "declare-down fe`",
    );
    let shares = vec![v1::PoolShare {
        free: 9,
        ..Default::default()
    }];
    expect(
        &with(v1::PoolInfo {
            shares,
            ..pool(41, 50)
        }),
        &[Code::RangesBlocking],
        "50% of pool lan",
    );
    expect(
        &with(v1::PoolInfo {
            closed_last_ms: u64::MAX,
            ..pool(0, 1)
        }),
        &[Code::RangesStuck],
        "declare-down",
    );
}

#[test]
fn a_down_frontend_needs_action_when_nearly_all_that_is_left_is_closed() {
    let with = |count: u128, until_ms| {
        let withheld = vec![v1::WithheldSpace {
            frontend: "fe".into(),
            count: count.to_be_bytes().to_vec(),
            until_ms,
            ..Default::default()
        }];
        Snapshot {
            pools: vec![v1::PoolInfo {
                withheld,
                ..pool(50, 0)
            }],
            ..healthy()
        }
    };

    expect(&with(40, 60_000), &[], "");
    expect(
        &with(41, 60_000),
        &[Code::RangesBlocking],
        "41 closed while a frontend is down, for up to 1m",
    );
    // An estimate can exceed what is left.
    expect(&with(60, u64::MAX), &[Code::RangesBlocking], "has 0 left");
    expect(
        &with(50, u64::MAX),
        &[Code::RangesBlocking],
        "declare-down fe`",
    );
}

#[test]
fn the_remedy_for_a_missing_frontend_depends_on_the_cause() {
    let mut cluster = healthy();
    cluster.status.relationships[0].state = "PARTNER-DOWN".into();
    expect(&cluster, &[Code::FrontendDown], "do not restart it");
    cluster.frontends[0].draining = true;
    expect(&cluster, &[Code::FrontendDrained], "undrain fe`");
    cluster.status.relationships[0].secondary = "other".into();
    expect(&cluster, &[Code::FrontendDown], "undrain fe`");
    cluster.status.network_version = 0;
    cluster.status.data_loss = vec![v1::DataLoss::default()];
    cluster.status.coded_warnings = vec![Warning::new(WarningCode::DataLoss, String::new())];
    expect(&cluster, &[Code::DataLoss], "leasehold recover");
}

#[test]
fn a_release_that_is_too_old_replaces_the_advice_for_a_missing_frontend() {
    let mut cluster = healthy();
    cluster.status.relationships[0].state = "PARTNER-DOWN".into();
    cluster.frontends[0].heard = Some(false);
    cluster.status.coded_warnings = vec![Warning {
        subject: "fe".into(),
        ..Warning::new(WarningCode::ReleaseUnsupported, "fe is refused".into())
    }];
    expect(&cluster, &[Code::ReleaseUnsupported], "fe is refused");

    cluster.status.coded_warnings.clear();
    cluster.status.processes[0].info.as_mut().unwrap().version = "0.4.0".into();
    expect(&cluster, &[Code::ReleaseUnsupported], "s1 runs 0.4.0");
}

#[test]
fn an_old_report_is_not_a_wrong_clock() {
    let mut cluster = healthy();
    report(&mut cluster, 3).unix_ms -= 60_000;
    expect(
        &cluster,
        &[Code::ClockWrong],
        "the clock of fe is 1m behind",
    );
    cluster.frontends[0].heard = Some(false);
    expect(&cluster, &[], "");
}

#[test]
fn without_a_majority_no_clock_is_taken_to_be_right() {
    let mut cluster = healthy();
    for at in [0, 1] {
        report(&mut cluster, at).unix_ms += 60_000;
    }
    let details = &assess(&cluster)[0].details;
    assert_eq!(
        details[0],
        "the clock of s3 is 1m behind that of s1, and either may be wrong"
    );
}

#[test]
fn detects_unused_and_untrusted_cas() {
    let mut cluster = healthy();
    for at in [0, 2, 3] {
        report(&mut cluster, at).trusted.push("new".into());
    }
    expect(&cluster, &[Code::CaUnused], "s3 also trusts new");
    report(&mut cluster, 2).authority = "new".into();
    expect(
        &cluster,
        &[Code::CaUntrusted],
        "s2 does not trust the CA of s3",
    );
}

#[test]
fn reports_warnings_of_later_releases_as_plain_text() {
    let mut cluster = healthy();
    cluster.status.coded_warnings = vec![Warning {
        code: 999,
        text: "a\nb\u{1b}".into(),
        ..Default::default()
    }];
    expect(&cluster, &[Code::Other], r"a\u000ab\u001b");
}

#[test]
fn every_code_is_documented() {
    let page = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/guides/monitoring.md"
    );
    let page = std::fs::read_to_string(page).unwrap();
    for code in Code::ALL {
        assert!(page.contains(&format!("`{}`", code.name())), "{code:?}");
    }
}

#[test]
fn every_setting_that_differs_is_named() {
    let mut cluster = healthy();
    let differs = |key| Warning::new(WarningCode::SettingsDiffer, format!("key {key} differs"));
    cluster.status.coded_warnings = (1..=5).map(differs).collect();

    expect(&cluster, &[Code::SettingsDiffer], "key 5 differs");
}
