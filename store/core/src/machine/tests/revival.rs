//! Removing pools from the configuration and adding them again (PD-14).

use super::fixture::{Fixture, address, bits, network};
use crate::machine::{Machine, Outcome};
use leasehold_model::session::UpdateRefusal;
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::types::Epoch;
use leasehold_proto::v1;

/// The default pool with a different name and addresses.
fn elsewhere() -> v1::Network {
    let mut network = network();
    network.pools[0].name = "other".into();
    network.pools[0].first = bits("2001:db8:1::110").to_be_bytes().to_vec();
    network.pools[0].last = bits("2001:db8:1::11f").to_be_bytes().to_vec();
    network.relationships[0].pools = vec!["other".into()];
    network
}

/// Another pool over half of the same addresses.
fn overlapping() -> v1::Network {
    let mut network = network();
    network.pools[0].name = "other".into();
    network.pools[0].range_bits = Some(1);
    network.pools[0].last = address(0x17).bits().to_be_bytes().to_vec();
    network.relationships[0].pools = vec!["other".into()];
    network
}

fn grant_indexes(fx: &mut Fixture, epoch: Epoch, ranges: u32) -> Vec<u64> {
    fx.grant(epoch, ranges).iter().map(|r| r.index).collect()
}

// Covers PD-14.
#[test]
fn readded_pool_keeps_its_leases() {
    let mut fx = Fixture::new();
    let pool = fx.pool();
    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(grant_indexes(&mut fx, a, 2), [0, 1]);
    fx.promise(a, address(0x11), 1).unwrap();

    fx.configure(&elsewhere());
    assert_ne!(fx.pool(), pool);
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert_eq!(
        fx.machine.ranges().filter(|r| r.owner.is_some()).count(),
        0,
        "both have acknowledged"
    );
    assert_eq!(fx.state(address(0x11)), LeaseState::Active);

    fx.configure(&network());
    assert_eq!(fx.state(address(0x11)), LeaseState::Active);

    // Either partner can extend it (R5), and each range can be granted again exactly once.
    fx.promise(b, address(0x11), 1).unwrap();
    let mut granted = grant_indexes(&mut fx, b, 8);
    granted.extend(grant_indexes(&mut fx, a, 8));
    granted.sort_unstable();
    granted.dedup();
    assert_eq!(granted, [0, 1, 2, 3]);
    assert_eq!(
        fx.promise(b, address(0x11), 2).unwrap_err(),
        UpdateRefusal::OtherClient,
        "R2"
    );
}

/// An operator applies the wrong file, and then the right one again.
// Covers FO-908.
#[test]
fn readded_relationship_and_link_keep_ids_and_leases() {
    remove_and_readd(false);
    // The file has the server DUID, as `network show` prints it.
    remove_and_readd(true);
}

fn remove_and_readd(explicit_duid: bool) {
    let mut fx = Fixture::new();
    let before = fx.machine.network().unwrap().clone();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 2);
    fx.promise(a, address(0x11), 1).unwrap();

    let mut wrong = elsewhere();
    wrong.links[0].name = "other-link".into();
    wrong.pools[0].link = "other-link".into();
    wrong.relationships[0].name = "other-server".into();
    fx.configure(&wrong);
    fx.acknowledge(a);
    fx.acknowledge(b);
    fx.configure(&wrong);

    // The former names are on disk, too.
    fx.machine =
        Machine::from_rows(&mut fx.machine.rows().collect::<Vec<_>>().into_iter()).unwrap();

    let mut right = network();
    if explicit_duid {
        right.relationships[0].server_duid =
            before.relationships[0].server_duid.as_bytes().to_vec();
    }
    fx.configure(&right);

    let after = fx.machine.network().unwrap().clone();
    assert_eq!(
        (after.links[0].id, after.relationships[0].id),
        (before.links[0].id, before.relationships[0].id)
    );
    assert_eq!(
        after.relationships[0].server_duid,
        before.relationships[0].server_duid
    );
    assert_eq!(fx.state(address(0x11)), LeaseState::Active);
    fx.promise(b, address(0x11), 1).unwrap();
}

// Covers FO-908.
#[test]
fn renamed_relationship_keeps_exclusive_server_duid() {
    let mut fx = Fixture::new();
    let before = fx.machine.network().unwrap().relationships[0].clone();
    let renamed = |duid: &[u8]| {
        let mut network = network();
        network.relationships[0].name = "renamed".into();
        network.relationships[0].server_duid = duid.to_vec();
        network
    };
    fx.configure(&renamed(before.server_duid.as_bytes()));

    // The next file need not have the DUID, and may use the old name for another relationship.
    let mut both = renamed(&[]);
    let mut another = network();
    another.links[0].name = "other-link".into();
    another.pools[0].name = "other".into();
    another.links[0].prefixes = vec![
        "2001:db8:2::/64"
            .parse::<leasehold_proto::types::Prefix>()
            .unwrap()
            .into(),
    ];
    another.pools[0].link = "other-link".into();
    another.pools[0].first = bits("2001:db8:2::10").to_be_bytes().to_vec();
    another.pools[0].last = bits("2001:db8:2::1f").to_be_bytes().to_vec();
    another.relationships[0].pools = vec!["other".into()];
    both.links.append(&mut another.links);
    both.pools.append(&mut another.pools);
    both.relationships.append(&mut another.relationships);

    let applied = fx.configure(&both);
    assert!(
        matches!(applied.outcomes[..], [Outcome::NetworkApplied { .. }]),
        "{:?}",
        applied.outcomes
    );
    let after = fx.machine.network().unwrap();
    assert_eq!(after.relationships[0].server_duid, before.server_duid);
    assert_ne!(after.relationships[1].server_duid, before.server_duid);

    // Another relationship cannot have the same DUID.
    both.relationships[1].server_duid = before.server_duid.as_bytes().to_vec();
    let applied = fx.configure(&both);
    assert!(
        matches!(applied.outcomes[..], [Outcome::NetworkRefused(_)]),
        "{:?}",
        applied.outcomes
    );
}

// Covers FO-509.
#[test]
fn readded_pool_applies_shorter_quarantine() {
    let with = |secs| {
        let mut network = network();
        network.pools[0].decline_quarantine_secs = secs;
        network
    };

    let mut fx = Fixture::new();
    fx.configure(&with(50_000));
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();

    let mut decline = fx.update(UpdateKind::Decline, address(0x10), 1);
    decline.base_version = fx.lease(address(0x10)).version;
    fx.report(a, decline).unwrap();

    fx.configure(&elsewhere());
    fx.acknowledge(a);
    fx.acknowledge(b);
    fx.configure(&with(5_000));
    assert_eq!(fx.state(address(0x10)), LeaseState::Abandoned);

    // The shorter quarantine applies, as it would on a restarted node.
    fx.advance(6_000);
    assert_ne!(fx.state(address(0x10)), LeaseState::Abandoned);
}

// Covers PD-14.
#[test]
fn session_that_missed_pool_removal_keeps_its_ranges() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(grant_indexes(&mut fx, a, 1), [0]);
    assert_eq!(grant_indexes(&mut fx, b, 1), [1]);

    fx.configure(&elsewhere());
    fx.acknowledge(b);
    fx.configure(&network());

    let owners: Vec<_> = fx
        .machine
        .ranges()
        .filter(|r| r.owner.is_some())
        .map(|r| r.range.index)
        .collect();
    assert_eq!(owners, [0], "`a` never acknowledged the removal");

    fx.promise(a, address(0x12), 1).unwrap();
    assert_eq!(
        fx.promise(b, address(0x15), 2).unwrap_err(),
        UpdateRefusal::NotGranted,
        "R1"
    );
    let mut granted = grant_indexes(&mut fx, b, 8);
    granted.sort_unstable();
    assert_eq!(granted, [1, 2, 3]);
}

#[test]
fn deleted_pool_returns_as_new_generation() {
    let mut fx = Fixture::new();
    let pool = fx.pool();
    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(grant_indexes(&mut fx, a, 2), [0, 1]);
    fx.promise(a, address(0x11), 1).unwrap();

    fx.configure(&elsewhere());
    fx.acknowledge(a);
    fx.acknowledge(b);

    fx.advance(100);
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert!(
        fx.machine.lease(address(0x11)).is_none(),
        "its lease has run out"
    );
    assert!(
        fx.machine.pool_views().all(|p| !p.retired),
        "and it is forgotten"
    );

    fx.configure(&network());
    assert_ne!(fx.pool(), pool);

    // A client may claim its old address, which another client may since hold on an unreported lease.
    assert_eq!(grant_indexes(&mut fx, a, 2), [0, 1]);
    let mut claim = fx.update(UpdateKind::Adopt, address(0x11), 1);
    claim.pool = fx.pool();
    assert_eq!(
        fx.report(b, claim.clone()).unwrap_err(),
        UpdateRefusal::NotAdopted,
        "R7"
    );

    claim.prefix = address(0x19);
    assert_eq!(grant_indexes(&mut fx, a, 1), [2]);
    fx.report(b, claim).expect("never granted before");
}

#[test]
fn readded_pool_waits_for_ranges_of_interim_pool() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(grant_indexes(&mut fx, a, 2), [0, 1]);
    assert_eq!(grant_indexes(&mut fx, b, 2), [2, 3]);
    fx.promise(b, address(0x1c), 1).unwrap();

    fx.configure(&overlapping());
    fx.acknowledge(a);
    fx.acknowledge(b);

    let other = fx.pool();
    assert_eq!(grant_indexes(&mut fx, a, 1), [0]);
    let mut update = fx.update(UpdateKind::Promise, address(0x11), 9);
    update.pool = other;
    fx.report(a, update).unwrap();

    fx.configure(&network());
    let mut granted = grant_indexes(&mut fx, b, 8);
    granted.sort_unstable();
    assert_eq!(
        granted,
        [1, 2, 3],
        "`a` owns range 0 through the other pool"
    );

    fx.acknowledge(a);
    fx.acknowledge(b);
    assert_eq!(grant_indexes(&mut fx, b, 8), [0]);
    assert_eq!(
        fx.promise(b, address(0x11), 1).unwrap_err(),
        UpdateRefusal::OtherClient
    );
    let claim = fx.update(UpdateKind::Adopt, address(0x12), 3);
    assert_eq!(
        fx.report(a, claim).unwrap_err(),
        UpdateRefusal::NotAdopted,
        "R7"
    );
}

#[test]
fn pool_readded_with_other_bounds_is_new_generation() {
    let mut fx = Fixture::new();
    let pool = fx.pool();
    let a = fx.open("a");
    assert_eq!(grant_indexes(&mut fx, a, 1), [0]);
    fx.promise(a, address(0x11), 1).unwrap();
    fx.configure(&elsewhere());
    let mut shorter = network();
    shorter.pools[0].last = address(0x1b).bits().to_be_bytes().to_vec();
    fx.configure(&shorter);
    assert_ne!(fx.pool(), pool);
}
