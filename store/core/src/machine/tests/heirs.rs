//! PD-14: clients keep leases whose addresses are offered before and after a change, whatever became of their pool.

use super::lab::{AUTONOMY_SECS, Lab, address, applying, ending_at, network};
use crate::machine::Audience;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::session::{StoreEvent, UpdateRefusal};
use leasehold_proto::v1;
use leasehold_proto::words::{Epoch, PoolId, Prefix};

fn bits_of(last: u16) -> Vec<u8> {
    address(last).bits().to_be_bytes().to_vec()
}

fn beginning_at(first: u16, last: u16) -> v1::Network {
    let mut network = ending_at(last);
    network.pools[0].first = bits_of(first);
    network
}

/// The usual pool up to 0x17, and after it another one.
fn divided() -> v1::Network {
    let mut two = ending_at(0x17);
    let second =
        v1::Pool { name: "second".into(), first: bits_of(0x18), last: bits_of(0x1f), ..two.pools[0].clone() };
    two.pools.push(second);
    two.relationships[0].pools.push("second".into());
    two
}

/// The usual pool, of a relationship of `c` and `d`. That of `a` and `b` has another pool.
fn moved() -> v1::Network {
    let mut moved = network();
    let other = v1::Pool {
        name: "other".into(),
        first: bits_of(0x50),
        last: bits_of(0x5f),
        ..moved.pools[0].clone()
    };
    moved.pools.push(other);
    moved.relationships[0].pools = vec!["other".into()];
    moved.relationships.push(v1::Relationship {
        name: "cd".into(),
        primary: "c".into(),
        secondary: "d".into(),
        pools: vec!["pool".into()],
        ..v1::Relationship::default()
    });
    moved
}

/// An update that names the pool which has the address now.
fn update_now(lab: &Lab, kind: UpdateKind, prefix: Prefix, client: u8) -> LeaseUpdate {
    let pools = &lab.machine.network().unwrap().pools;
    let pool = pools.iter().find(|pool| pool.geometry.slot_of(prefix).is_some()).unwrap().id;
    LeaseUpdate { pool, ..lab.update(kind, prefix, client) }
}

/// How many ranges each of the pools in force grants to this session.
fn granted(lab: &mut Lab, epoch: Epoch) -> usize {
    let pools: Vec<PoolId> = lab.machine.network().unwrap().pools.iter().map(|pool| pool.id).collect();
    let is_grant =
        |event: &(Audience, StoreEvent)| matches!(&event.1, StoreEvent::Range(r) if r.owner == epoch);
    pools
        .into_iter()
        .map(|pool| lab.ask(epoch, pool, 99).iter().filter(|event| is_grant(event)).count())
        .sum()
}

#[test]
fn whatever_becomes_of_their_pool_clients_keep_addresses_that_are_still_offered() {
    let renamed = {
        let mut renamed = network();
        renamed.pools[0].name = "customers".into();
        renamed.relationships[0].pools = vec!["customers".into()];
        renamed
    };
    let other_ranges = {
        let mut other = network();
        other.pools[0].range_bits = Some(1);
        other
    };
    for (what, before, after, ranges) in [
        ("it begins earlier", network(), beginning_at(0x04, 0x1f), 7),
        ("it begins later", network(), beginning_at(0x0c, 0x1f), 5),
        ("it grows at both ends", network(), beginning_at(0x04, 0x2f), 11),
        // It is the same pool, and its ranges are `a`'s.
        ("it gets another name", network(), renamed, 0),
        ("it gets another range size", network(), other_ranges, 8),
        // The first part is the same pool that was cut, and its ranges are `a`'s.
        ("it is divided", network(), divided(), 2),
        ("two become one", divided(), network(), 2),
    ] {
        let mut lab = Lab::new();
        lab.configure(&before);
        let (a, b) = (lab.open("a"), lab.open("b"));
        granted(&mut lab, a);
        for (client, last) in [(1, 0x11), (2, 0x1c)] {
            lab.tell(a, update_now(&lab, UpdateKind::Promise, address(last), client)).unwrap();
        }
        lab.configure(&after);
        for (client, last) in [(1, 0x11), (2, 0x1c)] {
            // `a` has not read of the change, and `b` has.
            lab.tell(a, lab.update(UpdateKind::Promise, address(last), client)).expect(what);
            lab.tell(b, update_now(&lab, UpdateKind::Promise, address(last), client)).expect(what);
            assert_eq!(lab.state(address(last)), LeaseState::Active, "{what}");
        }
        lab.acknowledge(a);
        lab.acknowledge(b);
        // Others get the rest.
        assert_eq!(granted(&mut lab, b), ranges, "{what}");
        let theirs = update_now(&lab, UpdateKind::Promise, address(0x11), 9);
        assert_eq!(lab.tell(b, theirs).unwrap_err(), UpdateRefusal::OtherClient, "{what}");
        assert!(lab.machine.pool_views().all(|pool| !pool.retired), "{what}: the old pool is gone");
    }
}

#[test]
fn a_pool_that_comes_back_larger_has_the_leases_that_are_left() {
    let mut lab = Lab::new();
    let a = lab.open("a");
    lab.grant(a, 1);
    lab.promise(a, address(0x11), 1).unwrap();
    let mut without = network();
    without.pools.clear();
    without.relationships[0].pools.clear();
    lab.configure(&without);
    lab.acknowledge(a);
    lab.configure(&beginning_at(0x04, 0x2f));
    lab.promise(a, address(0x11), 1).unwrap();
    assert_eq!(lab.lease(address(0x11)).pool, lab.pool());
}

#[test]
fn r5_another_relationship_is_told_of_leases_that_come_to_it() {
    let mut lab = Lab::new();
    let a = lab.open("a");
    lab.grant(a, 1);
    lab.promise(a, address(0x11), 1).unwrap();
    let applied = lab.configure(&moved());
    let cd = lab.machine.network().unwrap().relationships[1].id;
    let told = applied.events.iter().filter(|event| event.audience == Audience::Relationship(cd));
    let is_it = |event: &StoreEvent| matches!(event, StoreEvent::Lease(l) if l.prefix == address(0x11));
    assert_eq!(told.filter(|event| is_it(&event.event)).count(), 1);
    let c = lab.open("c");
    lab.tell(c, update_now(&lab, UpdateKind::Promise, address(0x11), 1)).unwrap();
    assert_eq!(granted(&mut lab, c), 3, "`a` may give leases of its range until it has read of the change");
    lab.acknowledge(a);
    assert_eq!(granted(&mut lab, c), 1);
}

/// R2, R4: a frontend that has not read that its pool went to others may go on extending leases.
#[test]
fn r2_a_lease_that_went_to_others_waits_for_those_who_knew_it_before() {
    let release = |lab: &mut Lab, by: Epoch| {
        let released = update_now(lab, UpdateKind::Release, address(0x11), 1);
        lab.tell(by, LeaseUpdate { base_version: lab.index(), ..released }).unwrap();
        lab.acknowledge(by);
    };
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 1);
    lab.promise(a, address(0x11), 1).unwrap();
    lab.acknowledge(b);
    lab.configure(&moved());
    let c = lab.open("c");
    lab.acknowledge(c);
    lab.acknowledge(b);
    release(&mut lab, c);
    assert_eq!(lab.state(address(0x11)), LeaseState::Released);
    // `a` tells what it promised, and then has read everything.
    lab.promise(a, address(0x11), 1).unwrap();
    assert_eq!(lab.state(address(0x11)), LeaseState::Active);
    lab.acknowledge(a);
    lab.acknowledge(c);
    release(&mut lab, c);
    assert_eq!(lab.state(address(0x11)), LeaseState::Free);
    assert_eq!(lab.promise(a, address(0x11), 1).unwrap_err(), UpdateRefusal::NotGranted);
}

#[test]
fn r4_who_never_reads_of_the_change_holds_leases_back_until_it_is_dead_for_certain() {
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 1);
    lab.promise(a, address(0x11), 1).unwrap();
    lab.acknowledge(b);
    // The new pool has a shorter autonomy. `a` still goes by the old one.
    let mut moved = moved();
    moved.pools[0].autonomy_ms = 1000;
    lab.configure(&moved);
    let c = lab.open("c");
    lab.acknowledge(b);
    let released = update_now(&lab, UpdateKind::Release, address(0x11), 1);
    lab.tell(c, LeaseUpdate { base_version: lab.index(), ..released }).unwrap();
    let mut waited = 0;
    while lab.state(address(0x11)) != LeaseState::Free {
        assert!(waited < 10 * AUTONOMY_SECS, "not for ever");
        lab.pass(10);
        lab.acknowledge(b);
        lab.acknowledge(c);
        waited += 10;
    }
    assert!(waited > AUTONOMY_SECS, "{waited}");
}

/// A pool was replaced before all nodes had this release. The first entry of its format passes the leases on, and a
/// node that was restarted before does the same.
#[test]
fn leases_go_over_at_the_upgrade_and_on_every_node_alike() {
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 1);
    lab.promise(a, address(0x11), 1).unwrap();
    lab.apply_as(2, vec![applying(moved())]);
    lab.acknowledge(b);
    lab.apply_as(2, Vec::new());
    let mut restarted = lab.restarted();
    for lab in [&mut lab, &mut restarted] {
        lab.catch_up(100_000);
        lab.apply(Vec::new());
        assert_eq!(lab.lease(address(0x11)).pool, lab.pool());
    }
    assert!(lab.machine.rows().eq(restarted.machine.rows()));
}

#[test]
fn r6_what_a_crash_closed_counts_for_the_pool_that_has_its_addresses_now() {
    let mut lab = Lab::new();
    let a = lab.open("a");
    assert_eq!(lab.grant(a, 2).len(), 2);
    let again = lab.open("a");
    let mut other = network();
    other.pools[0].range_bits = Some(1);
    lab.configure(&other);
    // Two ranges of four addresses are closed, which is half of the pool.
    let view = lab.machine.pool_views().find(|view| !view.retired).unwrap();
    assert_eq!((view.slots, view.free), (16, 8));
    assert_eq!(lab.grant(again, 8).len(), 1, "the rest is left to its partner");
}

#[test]
fn r6_what_a_crash_closed_outside_a_smaller_pool_does_not_count_there() {
    let cut = ending_at(0x13);
    let mut replaced = cut.clone();
    replaced.pools[0].range_bits = Some(1);
    for smaller in [cut, replaced] {
        let mut lab = Lab::new();
        let (a, b) = (lab.open("a"), lab.open("b"));
        let first = lab.grant(b, 1);
        assert_eq!(lab.grant(a, 3).len(), 3);
        lab.give_back(b, &first);
        let again = lab.open("a");
        lab.configure(&smaller);
        let view = lab.machine.pool_views().find(|view| !view.retired).unwrap();
        assert_eq!((view.slots, view.free), (4, 4), "nothing of this pool is closed");
        assert!(!lab.grant(again, 1).is_empty());
    }
}

#[test]
fn r4_later_edits_do_not_lengthen_the_wait_for_a_session_that_knew_the_pool() {
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 1);
    lab.promise(a, address(0x11), 1).unwrap();
    // The lease stays in its pool until it ends.
    let mut other = beginning_at(0x18, 0x1f);
    other.pools[0].range_bits = Some(1);
    other.pools[0].autonomy_ms = 10_000;
    lab.configure(&other);
    lab.acknowledge(a);
    lab.acknowledge(b);
    lab.grant(a, 1);
    lab.open("a");
    let closed_until =
        |lab: &Lab| lab.machine.pool_views().find(|view| !view.retired).unwrap().closed_until.unwrap().last;
    let before = closed_until(&lab);
    assert!(before.saturating_since(lab.now()).as_secs() < AUTONOMY_SECS);
    other.relationships[0].preference = 7;
    lab.configure(&other);
    assert_eq!(closed_until(&lab), before);
}

#[test]
fn r6_what_a_crash_closed_past_the_end_of_a_cut_pool_does_not_count_there() {
    let mut lab = Lab::new();
    let a = lab.open("a");
    assert_eq!(lab.grant(a, 2).len(), 2);
    lab.promise(a, address(0x11), 1).unwrap();
    let again = lab.open("a");
    lab.configure(&beginning_at(0x04, 0x1f));
    // The lease past the end keeps the pool's extent.
    lab.configure(&beginning_at(0x04, 0x0f));
    let view = lab.machine.pool_views().find(|view| !view.retired).unwrap();
    assert_eq!((view.slots, view.free), (12, 12));
    assert!(!lab.grant(again, 1).is_empty());
}
