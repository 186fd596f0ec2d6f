//! The kept versions of the network: which are there, who applied them, and which changes they let in.

use super::lab::{Lab, applying, network};
use crate::machine::{Command, FORMAT_FIRST, Found, Machine, NetworkRefusal, OldRows, Outcome, Restored};
use leasehold_proto::v1;

fn about(note: &str) -> v1::VersionNote {
    v1::VersionNote { at_unix_ms: 1_790_000_000_000, by: "alice".into(), note: note.into() }
}

/// Applies a network as an operator who gives a note.
fn noting(network: v1::Network, expected_version: u64, note: &str) -> Command {
    match applying(network) {
        Command::ApplyNetwork { network, .. } => {
            Command::ApplyNetwork { expected_version, network, about: about(note) }
        }
        other => other,
    }
}

fn kept(lab: &Lab) -> Vec<u64> {
    lab.machine.versions().map(|(number, _)| number).collect()
}

/// A network in whose pool leases last this long.
fn lasting(secs: u32) -> v1::Network {
    let mut network = network();
    network.pools[0].valid_lifetime_secs = secs;
    network
}

#[test]
fn what_operators_apply_is_kept_with_who_when_and_why() {
    let mut lab = Lab::new();
    lab.apply(vec![noting(lasting(1200), 0, "longer")]);
    let refused = lab.apply(vec![noting(lasting(1300), 7, "refused")]);
    assert!(matches!(refused.outcomes[..], [Outcome::NetworkRefused(_)]));
    let versions: Vec<_> = lab.machine.versions().collect();
    assert_eq!(versions, [(1, v1::VersionNote::default()), (2, about("longer"))]);
    let (first, second) = (lab.machine.version(1).unwrap(), lab.machine.version(2).unwrap());
    assert_eq!((first.pools[0].valid_lifetime_secs, second.pools[0].valid_lifetime_secs), (600, 1200));
    // The server DUID is in it, so that an old version brings back the server that its clients knew.
    let duid = lab.machine.network().unwrap().relationships[0].server_duid.as_bytes().to_vec();
    assert_eq!((first.version, first.pools[0].id, &first.relationships[0].server_duid), (1, 0, &duid));
    assert_eq!(lab.machine.version(3), None);
    let again = Machine::from_rows(&mut lab.machine.rows()).unwrap();
    assert!(again.versions().eq(lab.machine.versions()) && again.version(1) == Some(first));
}

#[test]
fn steps_of_the_store_are_not_kept_and_refuse_no_change() {
    let mut lab = Lab::new();
    let mut left_to_store = network();
    left_to_store.relationships.clear();
    let frontends = ["a", "b", "c"].map(str::to_owned).to_vec();
    left_to_store.auto = Some(v1::Auto { frontends, shards: 2, ..Default::default() });
    lab.configure(&left_to_store);
    let sessions = ["a", "b", "c"].map(|name| lab.open(name));
    lab.apply(vec![Command::Drain { frontend: super::lab::frontend("a"), on: true }]);
    for _ in 0..8 {
        for session in sessions {
            lab.acknowledge(session);
        }
        lab.apply(vec![Command::Respread]);
    }
    let in_force = lab.machine.network().unwrap().version;
    assert!(in_force > 2, "the store took a step");
    assert_eq!(kept(&lab), [1, 2]);
    for (expected, is_taken) in [(1, false), (2, true), (in_force, true), (in_force + 1, false)] {
        let refusal = NetworkRefusal::Version { expected, current: in_force };
        assert_eq!(lab.machine.check_expected(expected), if is_taken { Ok(()) } else { Err(refusal) });
    }
    let applied = lab.apply(vec![noting(left_to_store, 2, "")]);
    assert_eq!(applied.outcomes, [Outcome::NetworkApplied { version: in_force + 1 }]);
    assert_eq!(kept(&lab), [1, 2, in_force + 1]);
    assert!(lab.machine.check_expected(in_force).is_err(), "an operator applied another one since");
}

#[test]
fn the_oldest_versions_go_when_there_are_too_many_or_too_large_ones() {
    let mut lab = Lab::new();
    for secs in 1000..1120 {
        lab.configure(&lasting(secs));
    }
    assert_eq!(kept(&lab), (22..=121).collect::<Vec<_>>());
    // Each has 5 MiB, so three are kept.
    let hosts = |count: u32| {
        let duid = |n: u32| [&[0, 3, 0, 1][..], &n.to_be_bytes(), &[7; 100]].concat();
        let host = |n| v1::Host { name: format!("host-{n:055}"), duid: duid(n), ..Default::default() };
        v1::Network { hosts: (0..count).map(host).collect(), ..network() }
    };
    for _ in 0..4 {
        assert!(matches!(lab.configure(&hosts(30_000)).outcomes[..], [Outcome::NetworkApplied { .. }]));
    }
    assert_eq!(kept(&lab), [123, 124, 125]);
    lab.configure(&network());
    assert_eq!(kept(&lab), [123, 124, 125, 126]);
    let octets = lab.machine.rows().filter(|(key, _)| key[0] == 13).map(|(_, row)| row.len()).sum::<usize>();
    assert!((15 << 20..=16 << 20).contains(&octets), "{octets}");
}

#[test]
fn fo_907_versions_are_taken_over_by_a_cluster_that_is_founded_anew() {
    let mut old = Lab::new();
    old.apply(vec![noting(lasting(1200), 0, "longer")]);
    let mut lab = Lab::blank(old.now());
    lab.apply(vec![Command::RestoreRows { first: true, rows: OldRows(old.machine.rows().collect()) }]);
    let restored = Some(Restored::default());
    let found = Found { cluster: "test".into(), incarnation: 2, server_duid_seed: [7; 16], restored };
    assert_eq!(lab.apply(vec![Command::Found(found.clone())]).outcomes, [Outcome::Founded]);
    assert!(lab.machine.versions().eq(old.machine.versions()));
    lab.configure(&network());
    assert_eq!(kept(&lab), [1, 2, 3]);

    // An export of the first release has no versions.
    let mut lab = Lab::blank(old.now());
    let rows = old.machine.rows().filter(|(key, _)| key[0] < 13).collect();
    lab.apply(vec![Command::RestoreRows { first: true, rows: OldRows(rows) }]);
    lab.apply(vec![Command::Found(found)]);
    assert_eq!(lab.machine.versions().collect::<Vec<_>>(), [(2, v1::VersionNote::default())]);
}

/// The rows of versions are unknown to nodes of the first release, which may still run.
#[test]
fn the_first_release_keeps_none_and_what_it_had_in_force_is_kept_after_the_upgrade() {
    let mut lab = Lab::blank(Lab::new().now());
    let found = Found { cluster: "test".into(), incarnation: 1, server_duid_seed: [7; 16], restored: None };
    lab.apply_as(FORMAT_FIRST, vec![Command::Found(found)]);
    lab.apply_as(FORMAT_FIRST, vec![applying(network())]);
    lab.apply_as(FORMAT_FIRST, vec![applying(lasting(1200))]);
    assert!(kept(&lab).is_empty() && lab.machine.rows().all(|(key, _)| key[0] < 13));
    assert_eq!(lab.machine.check_expected(1), Err(NetworkRefusal::Version { expected: 1, current: 2 }));
    // A node that was restarted meanwhile keeps the same.
    let mut restarted = lab.restarted();
    lab.apply(vec![noting(network(), 2, "shorter")]);
    restarted.apply(vec![noting(network(), 2, "shorter")]);
    assert_eq!(
        lab.machine.versions().collect::<Vec<_>>(),
        [(2, v1::VersionNote::default()), (3, about("shorter"))]
    );
    assert_eq!(lab.machine.version(2).unwrap().pools[0].valid_lifetime_secs, 1200);
    assert!(restarted.machine.rows().eq(lab.machine.rows()));
}
