//! Retention of network versions, and detection of concurrent changes.

use super::fixture::{Fixture, network, network_command};
use crate::machine::{
    Bootstrap, Command, FORMAT_FIRST, Machine, NetworkRefusal, OldRows, Outcome, RestoreOptions,
};
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;

fn about(note: &str) -> v1::VersionNote {
    v1::VersionNote {
        at_unix_ms: 1_790_000_000_000,
        by: "alice".into(),
        note: note.into(),
        ..v1::VersionNote::default()
    }
}

/// The command that applies a network with an operator's note.
fn with_note(network: v1::Network, expected_version: u64, note: &str) -> Command {
    match network_command(network) {
        Command::ApplyNetwork { network, .. } => Command::ApplyNetwork {
            expected_version,
            network,
            about: about(note),
        },
        other => other,
    }
}

fn kept(fx: &Fixture) -> Vec<u64> {
    fx.machine.versions().map(|(number, _)| number).collect()
}

/// The default network with this valid lifetime.
fn with_lifetime(secs: u32) -> v1::Network {
    let mut network = network();
    network.pools[0].valid_lifetime_secs = secs;
    network
}

#[test]
fn applied_versions_are_kept_with_author_time_and_note() {
    let mut fx = Fixture::new();
    fx.apply(vec![with_note(with_lifetime(1200), 0, "longer")]);
    let refused = fx.apply(vec![with_note(with_lifetime(1300), 7, "refused")]);
    assert!(matches!(refused.outcomes[..], [Outcome::NetworkRefused(_)]));

    let versions: Vec<_> = fx.machine.versions().collect();
    assert_eq!(
        versions,
        [(1, v1::VersionNote::default()), (2, about("longer"))]
    );

    let first = fx.machine.version(1).unwrap();
    let second = fx.machine.version(2).unwrap();
    assert_eq!(
        (
            first.pools[0].valid_lifetime_secs,
            second.pools[0].valid_lifetime_secs
        ),
        (600, 1200)
    );

    // Versions include the server DUID, so a rollback restores the one that clients know.
    let duid = fx.machine.network().unwrap().relationships[0]
        .server_duid
        .as_bytes()
        .to_vec();
    assert_eq!(
        (
            first.version,
            first.pools[0].id,
            &first.relationships[0].server_duid
        ),
        (1, 0, &duid)
    );
    assert_eq!(fx.machine.version(3), None);

    let again = Machine::from_rows(&mut fx.machine.rows()).unwrap();
    assert!(again.versions().eq(fx.machine.versions()) && again.version(1) == Some(first));
}

#[test]
fn rebalance_steps_are_not_kept_and_cause_no_version_conflict() {
    let mut fx = Fixture::new();
    let mut auto = network();
    auto.relationships.clear();
    let frontends = ["a", "b", "c"].map(str::to_owned).to_vec();
    auto.auto = Some(v1::Auto {
        frontends,
        shards: 2,
        ..Default::default()
    });
    fx.configure(&auto);
    let sessions = ["a", "b", "c"].map(|name| fx.open(name));
    fx.apply(vec![Command::Drain {
        frontend: super::fixture::frontend("a"),
        on: true,
    }]);
    for _ in 0..8 {
        for session in sessions {
            fx.acknowledge(session);
        }
        fx.apply(vec![Command::Rebalance]);
    }
    let current = fx.machine.network().unwrap().version;
    assert!(current > 2, "the store took a step");
    assert_eq!(kept(&fx), [1, 2]);
    for (expected, is_accepted) in [(1, false), (2, true), (current, true), (current + 1, false)] {
        let refusal = NetworkRefusal::Version { expected, current };
        assert_eq!(
            fx.machine.check_expected(expected),
            if is_accepted { Ok(()) } else { Err(refusal) }
        );
    }
    let applied = fx.apply(vec![with_note(auto, 2, "")]);
    assert_eq!(
        applied.outcomes,
        [Outcome::NetworkApplied {
            version: current + 1
        }]
    );
    assert_eq!(kept(&fx), [1, 2, current + 1]);
    assert!(
        fx.machine.check_expected(current).is_err(),
        "an operator applied another one since"
    );
}

#[test]
fn oldest_versions_are_dropped_beyond_count_or_size_limit() {
    let mut fx = Fixture::new();
    for secs in 1000..1120 {
        fx.configure(&with_lifetime(secs));
    }
    assert_eq!(kept(&fx), (22..=121).collect::<Vec<_>>());
    // Each has 5 MiB, so three are kept.
    let hosts = |count: u32| {
        let duid = |n: u32| [&[0, 3, 0, 1][..], &n.to_be_bytes(), &[7; 100]].concat();
        let host = |n| v1::Host {
            name: format!("host-{n:055}"),
            duid: duid(n),
            ..Default::default()
        };
        v1::Network {
            hosts: (0..count).map(host).collect(),
            ..network()
        }
    };
    for _ in 0..4 {
        assert!(matches!(
            fx.configure(&hosts(30_000)).outcomes[..],
            [Outcome::NetworkApplied { .. }]
        ));
    }
    assert_eq!(kept(&fx), [123, 124, 125]);
    fx.configure(&network());
    assert_eq!(kept(&fx), [123, 124, 125, 126]);
    let bytes = fx
        .machine
        .rows()
        .filter(|(key, _)| key[0] == 13)
        .map(|(_, row)| row.len())
        .sum::<usize>();
    assert!((15 << 20..=16 << 20).contains(&bytes), "{bytes}");
}

#[test]
fn the_previous_version_of_a_large_network_is_kept() {
    let test = v1::ClientTest {
        field: v1::ClientField::UserClass.into(),
        values: vec![vec![1; 1000]; 10_000],
    };
    let mut large = network();
    large.classes = vec![v1::Class {
        name: "large".into(),
        tests: vec![test],
        ..Default::default()
    }];

    let mut fx = Fixture::new();
    for _ in 0..3 {
        fx.configure(&large);
    }
    assert_eq!(kept(&fx), [3, 4]);
}

#[test]
fn more_than_8192_links_need_format_7() {
    let mut large = network();
    large.links.extend((0..8192).map(|n| v1::Link {
        name: format!("vlan{n}"),
        ..Default::default()
    }));

    let old = Fixture::in_format(6).configure(&large);
    let [Outcome::NetworkRefused(refusal)] = &old.outcomes[..] else {
        panic!("{:?}", old.outcomes);
    };
    assert!(
        refusal.to_string().contains("the limit is 8192"),
        "{refusal}"
    );

    let new = Fixture::new().configure(&large);
    assert!(matches!(new.outcomes[..], [Outcome::NetworkApplied { .. }]));
}

fn save_source(version: u64, text: String) -> Command {
    Command::SaveSource(v1::NetworkSource {
        version,
        files: vec![v1::SourceFile {
            name: "n".into(),
            text,
        }],
    })
}

#[test]
fn oldest_sources_are_dropped_without_their_versions() {
    let mut fx = Fixture::new();
    for version in 1..=6 {
        fx.apply(vec![
            save_source(version, "#".repeat(3 << 20)),
            network_command(network()),
        ]);
    }
    assert_eq!(kept(&fx), [1, 2, 3, 4, 5, 6, 7]);
    assert!(
        (1..=7)
            .filter(|version| fx.machine.source(*version).is_some())
            .eq(2..=6)
    );
}

// Covers FO-907.
#[test]
fn versions_survive_restore() {
    let mut old = Fixture::new();
    old.apply(vec![
        with_note(with_lifetime(1200), 0, "longer"),
        save_source(2, "# why".into()),
    ]);
    let mut fx = Fixture::empty(old.now());
    fx.apply(vec![Command::RestoreRows {
        first: true,
        rows: OldRows(old.machine.rows().collect()),
    }]);
    let restored = Some(RestoreOptions::default());
    let bootstrap = Bootstrap {
        id: ClusterId(2),
        cluster: "test".into(),
        incarnation: 2,
        server_duid_seed: [7; 16],
        restored,
    };
    assert_eq!(
        fx.apply(vec![Command::Bootstrap(bootstrap.clone())])
            .outcomes,
        [Outcome::Bootstrapped]
    );
    assert!(fx.machine.versions().eq(old.machine.versions()));
    assert_eq!(fx.machine.source(2).unwrap().files[0].text, "# why");
    fx.configure(&network());
    assert_eq!(kept(&fx), [1, 2, 3]);

    // An export of the first release has no versions.
    let mut fx = Fixture::empty(old.now());
    let rows = old.machine.rows().filter(|(key, _)| key[0] < 13).collect();
    fx.apply(vec![Command::RestoreRows {
        first: true,
        rows: OldRows(rows),
    }]);
    fx.apply(vec![Command::Bootstrap(bootstrap)]);
    assert_eq!(
        fx.machine.versions().collect::<Vec<_>>(),
        [(2, v1::VersionNote::default())]
    );
}

/// First-release nodes may still be running and cannot read version rows.
#[test]
fn upgrade_from_first_release_saves_active_configuration() {
    let mut fx = Fixture::empty(Fixture::new().now());
    let bootstrap = Bootstrap {
        id: ClusterId(1),
        cluster: "test".into(),
        incarnation: 1,
        server_duid_seed: [7; 16],
        restored: None,
    };
    fx.apply_as(FORMAT_FIRST, vec![Command::Bootstrap(bootstrap)]);
    fx.apply_as(FORMAT_FIRST, vec![network_command(network())]);
    fx.apply_as(FORMAT_FIRST, vec![network_command(with_lifetime(1200))]);
    assert!(kept(&fx).is_empty() && fx.machine.rows().all(|(key, _)| key[0] < 13));
    assert_eq!(
        fx.machine.check_expected(1),
        Err(NetworkRefusal::Version {
            expected: 1,
            current: 2
        })
    );
    // A restarted node retains the same versions.
    let mut restarted = fx.restarted();
    fx.apply(vec![with_note(network(), 2, "shorter")]);
    restarted.apply(vec![with_note(network(), 2, "shorter")]);
    assert_eq!(
        fx.machine.versions().collect::<Vec<_>>(),
        [(2, v1::VersionNote::default()), (3, about("shorter"))]
    );
    assert_eq!(
        fx.machine.version(2).unwrap().pools[0].valid_lifetime_secs,
        1200
    );
    assert!(restarted.machine.rows().eq(fx.machine.rows()));
}
