//! Pools that are taken out of the configuration and come back (PD-14).

use super::lab::{Lab, address, bits, network};
use crate::machine::{Machine, Outcome};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::session::UpdateRefusal;
use leasehold_proto::v1;
use leasehold_proto::words::Epoch;

/// The same pool somewhere else, and by another name.
fn elsewhere() -> v1::Network {
    let mut network = network();
    network.pools[0].name = "other".into();
    network.pools[0].first = bits("2001:db8:1::110").to_be_bytes().to_vec();
    network.pools[0].last = bits("2001:db8:1::11f").to_be_bytes().to_vec();
    network.relationships[0].pools = vec!["other".into()];
    network
}

/// Another pool over half of the same addresses.
fn in_its_place() -> v1::Network {
    let mut network = network();
    network.pools[0].name = "other".into();
    network.pools[0].range_bits = Some(1);
    network.pools[0].last = address(0x17).bits().to_be_bytes().to_vec();
    network.relationships[0].pools = vec!["other".into()];
    network
}

fn slices(lab: &mut Lab, epoch: Epoch, ranges: u32) -> Vec<u64> {
    lab.grant(epoch, ranges).iter().map(|r| r.slice).collect()
}

#[test]
fn pd_14_leases_of_a_pool_that_comes_back_go_on() {
    let mut lab = Lab::new();
    let pool = lab.pool();
    let (a, b) = (lab.open("a"), lab.open("b"));
    assert_eq!(slices(&mut lab, a, 2), [0, 1]);
    lab.promise(a, address(0x11), 1).unwrap();
    lab.configure(&elsewhere());
    assert_ne!(lab.pool(), pool);
    lab.acknowledge(a);
    lab.acknowledge(b);
    assert_eq!(lab.machine.ranges().filter(|r| r.owner.is_some()).count(), 0, "both have read so");
    assert_eq!(lab.state(address(0x11)), LeaseState::Active);
    lab.configure(&network());
    assert_eq!(lab.state(address(0x11)), LeaseState::Active);
    // Either partner extends it (R5), and every slice can be granted again, once.
    lab.promise(b, address(0x11), 1).unwrap();
    let mut granted = slices(&mut lab, b, 8);
    granted.extend(slices(&mut lab, a, 8));
    granted.sort_unstable();
    granted.dedup();
    assert_eq!(granted, [0, 1, 2, 3]);
    assert_eq!(lab.promise(b, address(0x11), 2).unwrap_err(), UpdateRefusal::OtherClient, "R2");
}

/// An operator applies the wrong file, and then the right one again.
#[test]
fn fo_908_a_relationship_and_a_link_that_are_put_back_are_the_same_and_their_clients_keep_their_leases() {
    put_back(false);
    // The file has the server DUID, as `network show` prints it.
    put_back(true);
}

fn put_back(names_its_duid: bool) {
    let mut lab = Lab::new();
    let before = lab.machine.network().unwrap().clone();
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 2);
    lab.promise(a, address(0x11), 1).unwrap();
    let mut wrong = elsewhere();
    wrong.links[0].name = "other-link".into();
    wrong.pools[0].link = "other-link".into();
    wrong.relationships[0].name = "other-server".into();
    lab.configure(&wrong);
    lab.acknowledge(a);
    lab.acknowledge(b);
    lab.configure(&wrong);
    // The former names are on disk, too.
    lab.machine = Machine::from_rows(&mut lab.machine.rows().collect::<Vec<_>>().into_iter()).unwrap();
    let mut right = network();
    if names_its_duid {
        right.relationships[0].server_duid = before.relationships[0].server_duid.as_bytes().to_vec();
    }
    lab.configure(&right);
    let after = lab.machine.network().unwrap().clone();
    assert_eq!(
        (after.links[0].id, after.relationships[0].id),
        (before.links[0].id, before.relationships[0].id)
    );
    assert_eq!(after.relationships[0].server_duid, before.relationships[0].server_duid);
    assert_eq!(lab.state(address(0x11)), LeaseState::Active);
    lab.promise(b, address(0x11), 1).unwrap();
}

#[test]
fn fo_908_a_relationship_that_was_renamed_keeps_its_server_duid_to_itself() {
    let mut lab = Lab::new();
    let before = lab.machine.network().unwrap().relationships[0].clone();
    let renamed = |duid: &[u8]| {
        let mut network = network();
        network.relationships[0].name = "renamed".into();
        network.relationships[0].server_duid = duid.to_vec();
        network
    };
    lab.configure(&renamed(before.server_duid.as_bytes()));
    // The next file need not have the DUID, and may use the old name for another relationship.
    let mut both = renamed(&[]);
    let mut another = network();
    (another.links[0].name, another.pools[0].name) = ("other-link".into(), "other".into());
    another.links[0].prefixes =
        vec!["2001:db8:2::/64".parse::<leasehold_proto::words::Prefix>().unwrap().into()];
    another.pools[0].link = "other-link".into();
    another.pools[0].first = bits("2001:db8:2::10").to_be_bytes().to_vec();
    another.pools[0].last = bits("2001:db8:2::1f").to_be_bytes().to_vec();
    another.relationships[0].pools = vec!["other".into()];
    both.links.append(&mut another.links);
    both.pools.append(&mut another.pools);
    both.relationships.append(&mut another.relationships);
    let applied = lab.configure(&both);
    assert!(matches!(applied.outcomes[..], [Outcome::NetworkApplied { .. }]), "{:?}", applied.outcomes);
    let after = lab.machine.network().unwrap();
    assert_eq!(after.relationships[0].server_duid, before.server_duid);
    assert_ne!(after.relationships[1].server_duid, before.server_duid);
    // Another relationship cannot have the same DUID.
    both.relationships[1].server_duid = before.server_duid.as_bytes().to_vec();
    let applied = lab.configure(&both);
    assert!(matches!(applied.outcomes[..], [Outcome::NetworkRefused(_)]), "{:?}", applied.outcomes);
}

#[test]
fn fo_509_a_pool_that_comes_back_with_a_shorter_quarantine_ends_it_in_time() {
    let with = |secs| {
        let mut network = network();
        network.pools[0].decline_quarantine_secs = secs;
        network
    };
    let mut lab = Lab::new();
    lab.configure(&with(50_000));
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 1);
    lab.promise(a, address(0x10), 1).unwrap();
    let mut decline = lab.update(UpdateKind::Decline, address(0x10), 1);
    decline.base_version = lab.lease(address(0x10)).version;
    lab.tell(a, decline).unwrap();
    lab.configure(&elsewhere());
    lab.acknowledge(a);
    lab.acknowledge(b);
    lab.configure(&with(5_000));
    assert_eq!(lab.state(address(0x10)), LeaseState::Abandoned);
    // The shorter quarantine counts, as on a node that was restarted since.
    lab.pass(6_000);
    assert_ne!(lab.state(address(0x10)), LeaseState::Abandoned);
}

#[test]
fn pd_14_who_has_not_read_of_its_going_keeps_its_ranges() {
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    assert_eq!(slices(&mut lab, a, 1), [0]);
    assert_eq!(slices(&mut lab, b, 1), [1]);
    lab.configure(&elsewhere());
    lab.acknowledge(b);
    lab.configure(&network());
    let owners: Vec<_> = lab.machine.ranges().filter(|r| r.owner.is_some()).map(|r| r.range.slice).collect();
    assert_eq!(owners, [0], "a's, which never was told of as gone");
    lab.promise(a, address(0x12), 1).unwrap();
    assert_eq!(lab.promise(b, address(0x15), 2).unwrap_err(), UpdateRefusal::NotGranted, "R1");
    let mut granted = slices(&mut lab, b, 8);
    granted.sort_unstable();
    assert_eq!(granted, [1, 2, 3]);
}

#[test]
fn a_pool_of_which_nothing_is_left_comes_back_as_another() {
    let mut lab = Lab::new();
    let pool = lab.pool();
    let (a, b) = (lab.open("a"), lab.open("b"));
    assert_eq!(slices(&mut lab, a, 2), [0, 1]);
    lab.promise(a, address(0x11), 1).unwrap();
    lab.configure(&elsewhere());
    lab.acknowledge(a);
    lab.acknowledge(b);
    lab.pass(100);
    lab.acknowledge(a);
    lab.acknowledge(b);
    assert!(lab.machine.lease(address(0x11)).is_none(), "its lease has run out");
    assert!(lab.machine.pool_views().all(|p| !p.retired), "and it is forgotten");
    lab.configure(&network());
    assert_ne!(lab.pool(), pool);
    // A client may claim what it held before all of that. Another client may have got the address since, and the store
    // not have been told yet.
    assert_eq!(slices(&mut lab, a, 2), [0, 1]);
    let mut claim = lab.update(UpdateKind::Adopt, address(0x11), 1);
    claim.pool = lab.pool();
    assert_eq!(lab.tell(b, claim.clone()).unwrap_err(), UpdateRefusal::NotAdopted, "R7");
    claim.prefix = address(0x19);
    assert_eq!(slices(&mut lab, a, 1), [2]);
    lab.tell(b, claim).expect("never granted before");
}

#[test]
fn what_came_in_its_place_is_not_granted_before_it_is_gone() {
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    assert_eq!(slices(&mut lab, a, 2), [0, 1]);
    assert_eq!(slices(&mut lab, b, 2), [2, 3]);
    lab.promise(b, address(0x1c), 1).unwrap();
    lab.configure(&in_its_place());
    lab.acknowledge(a);
    lab.acknowledge(b);
    let other = lab.pool();
    assert_eq!(slices(&mut lab, a, 1), [0]);
    let mut update = lab.update(UpdateKind::Promise, address(0x11), 9);
    update.pool = other;
    lab.tell(a, update).unwrap();
    lab.configure(&network());
    let mut granted = slices(&mut lab, b, 8);
    granted.sort_unstable();
    assert_eq!(granted, [1, 2, 3], "slice 0 is a's as the other pool's");
    lab.acknowledge(a);
    lab.acknowledge(b);
    assert_eq!(slices(&mut lab, b, 8), [0]);
    assert_eq!(lab.promise(b, address(0x11), 1).unwrap_err(), UpdateRefusal::OtherClient);
    let claim = lab.update(UpdateKind::Adopt, address(0x12), 3);
    assert_eq!(lab.tell(a, claim).unwrap_err(), UpdateRefusal::NotAdopted, "R7");
}

#[test]
fn a_pool_that_comes_back_otherwise_is_another() {
    let mut lab = Lab::new();
    let pool = lab.pool();
    let a = lab.open("a");
    assert_eq!(slices(&mut lab, a, 1), [0]);
    lab.promise(a, address(0x11), 1).unwrap();
    lab.configure(&elsewhere());
    let mut shorter = network();
    shorter.pools[0].last = address(0x1b).bits().to_be_bytes().to_vec();
    lab.configure(&shorter);
    assert_ne!(lab.pool(), pool);
}
