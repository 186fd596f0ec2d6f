//! FO-907: a cluster founded anew from the rows of an old one.

use super::lab::{AUTONOMY_SECS, Lab, MCLT_SECS, VALID_SECS, address, bits, frontend, network};
use crate::machine::ranges::AHEAD_BY;
use crate::machine::{Command, CommandBatch, Found, Machine, OldRows, Outcome, Restored, invariants};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::session::{RangeRequest, StoreEvent, UpdateRefusal};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1;
use leasehold_proto::words::{Epoch, LogIndex};
use std::num::NonZeroU64;
use std::ops::Bound;
use std::time::Duration;

/// A cluster with an active lease, and one that waits to become free. `b` is drained.
fn old_cluster() -> Lab {
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 1);
    lab.grant(b, 1);
    lab.promise(a, address(0x10), 1).unwrap();
    lab.promise(a, address(0x11), 2).unwrap();
    let mut release = lab.update(UpdateKind::Release, address(0x11), 2);
    release.base_version = lab.index();
    lab.tell(a, release).unwrap();
    lab.apply(vec![Command::Drain { frontend: frontend("b"), on: true }]);
    lab.pass(30);
    lab
}

fn rows(lab: &Lab) -> Vec<(Vec<u8>, Vec<u8>)> {
    lab.machine.rows().collect()
}

fn whole(lab: &Lab) -> Command {
    Command::RestoreRows { first: true, rows: OldRows(rows(lab)) }
}

fn found(without_waiting: bool) -> Command {
    found_as(Restored { without_waiting, ahead_seed: None })
}

fn found_as(how: Restored) -> Command {
    Command::Found(Found {
        cluster: "test".into(),
        incarnation: 2,
        server_duid_seed: [7; 16],
        restored: Some(how),
    })
}

fn founded_anew(old: &Lab, without_waiting: bool) -> Lab {
    founded_as(old, Restored { without_waiting, ahead_seed: None })
}

/// Founds a new cluster from the rows of an old one, which come in pieces of three.
pub(super) fn founded_as(old: &Lab, how: Restored) -> Lab {
    let mut lab = Lab::blank(old.now());
    for (place, piece) in rows(old).chunks(3).enumerate() {
        let applied =
            lab.apply(vec![Command::RestoreRows { first: place == 0, rows: OldRows(piece.to_vec()) }]);
        assert_eq!(applied.outcomes, [Outcome::RowsTaken]);
    }
    assert!(lab.machine.is_restoring() && lab.machine.cluster().is_none());
    let applied = lab.apply(vec![found_as(how)]);
    assert_eq!(applied.outcomes, [Outcome::Founded]);
    lab
}

pub(super) fn wait_secs() -> u64 {
    let span = AUTONOMY_SECS + u64::from(VALID_SECS / 4 + VALID_SECS + MCLT_SECS);
    span + 6 + span / 1000 + 1
}

#[test]
fn fo_907_leases_configuration_and_server_duids_are_taken_over_and_sessions_are_not() {
    let old = old_cluster();
    let mut lab = founded_anew(&old, false);
    let duid = |lab: &Lab| lab.machine.network().unwrap().relationships[0].server_duid.clone();
    assert_eq!(duid(&lab), duid(&old));
    assert_eq!(lab.machine.network().unwrap().version, old.machine.network().unwrap().version);
    assert_eq!(lab.machine.cluster(), Some(("test", 2)));
    assert!(lab.machine.time() >= old.machine.time(), "cluster time never goes back");
    let (was, is) = (old.lease(address(0x10)), lab.lease(address(0x10)));
    assert_eq!((&is.binding, is.state, is.acked_until), (&was.binding, LeaseState::Active, was.acked_until));
    assert!(is.version <= lab.index(), "numbered by the new log");
    assert_eq!(lab.machine.sessions().count(), 0);
    assert!(lab.machine.is_draining(&frontend("b")));
    // Sessions of the old cluster may have extended either lease, and nothing is known of them here. So both wait.
    lab.pass(wait_secs() - 5);
    assert_eq!(lab.state(address(0x10)), LeaseState::Active);
    assert_eq!(lab.state(address(0x11)), LeaseState::Released);
    lab.pass(10);
    assert_eq!(lab.state(address(0x11)), LeaseState::Free);
    assert_eq!(lab.state(address(0x10)), LeaseState::Free);
    invariants::check(&lab.machine).unwrap();
    let again = Machine::from_rows(&mut lab.machine.rows()).unwrap();
    assert!(again.rows().eq(lab.machine.rows()));
}

#[test]
fn fo_907_nothing_is_granted_until_the_old_promises_are_over_and_known_leases_are_renewed() {
    let mut lab = founded_anew(&old_cluster(), false);
    let a = lab.open("a");
    assert!(a > Epoch::new(1, u64::MAX >> 16), "above all epochs of the old cluster");
    assert_eq!(lab.grant(a, 1), []);
    lab.promise(a, address(0x10), 1).unwrap();
    // An address without a record may have been promised all the same. So it is neither granted nor adopted.
    let refused = lab.tell(a, lab.update(UpdateKind::Adopt, address(0x12), 5)).unwrap_err();
    assert_eq!(refused, UpdateRefusal::NotAdopted);
    for _ in 0..(wait_secs() - 5) / 100 {
        lab.pass(100);
        lab.acknowledge(a);
        assert_eq!(lab.grant(a, 1), [], "at {:?}", lab.now());
    }
    lab.pass(wait_secs() % 100 + 100);
    assert!(!lab.grant(a, 1).is_empty());
}

/// The old cluster may have gone on after the export, with pools that the export does not have or has smaller.
#[test]
fn fo_907_r7_nothing_is_adopted_where_the_old_cluster_may_have_grown_after_the_export() {
    let mut old = Lab::new();
    let mut shorter = network();
    shorter.pools[0].last = address(0x15).bits().to_be_bytes().to_vec();
    old.configure(&shorter);
    let mut lab = Lab::blank(old.now());
    let (network_row, others): (Vec<_>, Vec<_>) = rows(&old).into_iter().partition(|(key, _)| key[0] < 4);
    for (first, piece) in [(true, network_row), (false, others)] {
        lab.apply(vec![Command::RestoreRows { first, rows: OldRows(piece) }]);
    }
    lab.apply(vec![found(true)]);
    lab.configure(&network());
    let (a, b) = (lab.open("a"), lab.open("b"));
    assert_eq!(lab.grant(a, 8).len(), 4);
    for last in [0x10, 0x14, 0x19, 0x1f] {
        let claim = lab.update(UpdateKind::Adopt, address(last), 5);
        assert_eq!(lab.tell(b, claim).unwrap_err(), UpdateRefusal::NotAdopted, "{last:x}");
    }
}

/// The pool is the whole /64 of the link, in ranges of the default size.
fn whole_link() -> Lab {
    let mut wire = network();
    wire.pools[0].first = bits("2001:db8:1::").to_be_bytes().to_vec();
    wire.pools[0].last = bits("2001:db8:1:0:ffff:ffff:ffff:ffff").to_be_bytes().to_vec();
    wire.pools[0].range_bits = None;
    let mut lab = Lab::new();
    lab.configure(&wire);
    lab
}

fn same_network(seed: u64) -> Restored {
    Restored { without_waiting: false, ahead_seed: NonZeroU64::new(seed) }
}

/// Clients may have leases of the first cluster.
#[test]
fn fo_907_two_clusters_from_one_export_grant_different_ranges_at_once() {
    let old = whole_link();
    let granted = [1 << 40, 77].map(|seed| {
        let mut lab = founded_as(&old, same_network(seed));
        let a = lab.open("a");
        lab.grant(a, 5)
    });
    assert!(granted.iter().all(|ranges| !ranges.is_empty()), "{granted:?}");
    assert!(granted[0].iter().all(|range| !granted[1].contains(range)), "{granted:?}");
}

/// Who owned ranges of the former pool is not known any more.
#[test]
fn fo_907_a_pool_waits_if_a_former_one_had_some_of_its_addresses() {
    let mut old = whole_link();
    let a = old.open("a");
    old.grant(a, 1);
    let mut wire = old.machine.written_network().unwrap();
    wire.pools[0].range_bits = Some(20);
    old.configure(&wire);
    assert_eq!(founded_as(&old, same_network(1)).machine.pools_ahead().count(), 0);
}

#[test]
fn fo_907_what_is_leased_after_the_restore_ends_as_ever() {
    let mut lab = founded_as(&whole_link(), same_network(1));
    let a = lab.open("a");
    let range = lab.grant(a, 1)[0];
    let geometry = lab.machine.pool(range.pool).unwrap().geometry;
    let new = geometry.prefix_at(geometry.slots_of(range.slice).unwrap().0);
    lab.promise(a, new, 1).unwrap();
    lab.pass_with(a, 2 * u64::from(MCLT_SECS) + 60);
    assert!(lab.now() < lab.machine.grants_held_until());
    assert_eq!(lab.state(new), LeaseState::Free);
}

#[test]
fn fo_907_a_cluster_that_is_lost_while_it_waits_hands_its_wait_on() {
    let mut lab = founded_anew(&old_cluster(), false);
    let waits = lab.machine.grants_held_until();
    let mut shorter = network();
    let pool = &mut shorter.pools[0];
    (pool.autonomy_ms, pool.valid_lifetime_secs) = (1000, 60);
    (pool.preferred_lifetime_secs, pool.mclt_secs) = (60, 10);
    lab.configure(&shorter);
    assert!(founded_anew(&lab, false).machine.grants_held_until() >= waits);
}

#[test]
fn fo_907_a_pool_as_large_as_a_64_grants_at_once_where_the_old_cluster_cannot_have_come() {
    let same_network = same_network(1 << 40);
    let mut old = whole_link();
    let a = old.open("a");
    let known = old.grant(a, 3);
    old.promise(a, address(0x10), 1).unwrap();
    let mut lab = founded_as(&old, same_network);
    assert_eq!(lab.machine.pools_ahead().collect::<Vec<_>>(), ["pool"]);
    // The old cluster went on after the export, and so did a frontend that had ranges.
    let lost = old.grant(a, 200);
    let (a, b) = (lab.open("a"), lab.open("b"));
    let (ahead, more) = (lab.grant(a, 2), lab.grant(b, 2));
    assert_eq!((ahead.len(), more.len()), (2, 2));
    for range in ahead.iter().chain(&more) {
        assert!(!known.contains(range) && !lost.contains(range) && range.slice > AHEAD_BY, "{range}");
    }
    lab.give_back(a, &ahead);
    assert_eq!(lab.grant(b, 2), ahead, "what was given back is granted before others");
    let mut named = lab.batch(b);
    named.requests.push(RangeRequest { slice: Some(5), ..RangeRequest::new(lab.pool(), 1) });
    let told = lab.send(named).1.events;
    assert!(!told.iter().any(|e| matches!(e.event, StoreEvent::Range(_))), "of the old cluster: {told:?}");
    // A node that is restarted goes on, and so does a cluster that is lost again.
    let mut restarted = lab.restarted();
    assert_eq!(restarted.grant(b, 1), lab.grant(b, 1));
    let mut again = founded_as(&lab, same_network);
    let c = again.open("a");
    assert!(again.grant(c, 1)[0].slice > ahead[0].slice + AHEAD_BY);
    // Once the old promises are over, ranges are granted from below as ever.
    lab.pass_with(b, wait_secs() + 60);
    assert_eq!(lab.machine.pools_ahead().count(), 0);
    let below = lab.grant(b, 4);
    assert!(below.iter().any(|range| range.slice < 1 << 20), "{below:?}");
}

#[test]
fn fo_907_smaller_pools_wait_and_so_do_all_if_the_network_may_have_changed() {
    for (old, how) in [(whole_link(), Restored::default()), (old_cluster(), same_network(1))] {
        let mut lab = founded_as(&old, how);
        let a = lab.open("a");
        assert_eq!(lab.grant(a, 1), []);
    }
}

#[test]
fn fo_907_an_operator_may_override_the_wait() {
    let mut lab = founded_anew(&old_cluster(), true);
    assert_eq!(lab.machine.grants_held_until(), ClusterTime::ZERO);
    let a = lab.open("a");
    assert!(!lab.grant(a, 1).is_empty());
}

#[test]
fn fo_907_unlimited_autonomy_waits_for_an_override() {
    let mut old = Lab::new();
    let mut unlimited = network();
    unlimited.pools[0].autonomy_ms = u64::MAX;
    old.configure(&unlimited);
    assert_eq!(founded_anew(&old, false).machine.grants_held_until(), ClusterTime::NEVER);
}

#[test]
fn a_restoring_that_broke_off_is_begun_again_and_nothing_else_is_founded_meanwhile() {
    let old = old_cluster();
    let mut lab = Lab::blank(old.now());
    // The first attempt uses another export, which has more records.
    let mut other = old_cluster();
    let a = other.machine.sessions().next().unwrap().epoch;
    other.promise(a, address(0x12), 9).unwrap();
    other.apply(vec![Command::Drain { frontend: frontend("a"), on: true }]);
    lab.apply(vec![whole(&other)]);
    let mut blank = found(false);
    if let Command::Found(found) = &mut blank {
        found.restored = None;
    }
    assert_eq!(lab.apply(vec![blank]).outcomes, [Outcome::RestoringUnfinished]);
    // A node that was rebuilt from its disk can go on.
    let applied = lab.apply(vec![whole(&old)]);
    assert_eq!(applied.outcomes, [Outcome::RowsTaken]);
    let mut rebuilt = Machine::from_rows(&mut lab.machine.rows()).unwrap();
    assert!(rebuilt.is_restoring());
    lab.apply(vec![found(false)]);
    let batch = CommandBatch::new(lab.now(), vec![found(false)]);
    rebuilt.apply(LogIndex(lab.index().0), &batch);
    assert!(rebuilt.rows().eq(lab.machine.rows()));
    invariants::check(&rebuilt).unwrap();
    let mut in_one_go = Lab::blank(old.now());
    in_one_go.apply(vec![whole(&old)]);
    in_one_go.apply(vec![found(false)]);
    let leases = |lab: &Lab| lab.machine.leases_from(Bound::Unbounded).map(|l| l.prefix).collect::<Vec<_>>();
    assert_eq!(leases(&lab), leases(&in_one_go), "nothing of the first attempt is left");
    assert!(!lab.machine.is_draining(&frontend("a")));
    let mut founded = founded_anew(&old, false);
    let applied = founded.apply(vec![whole(&old)]);
    assert_eq!(applied.outcomes, [Outcome::AlreadyFounded], "a cluster that lives is not overwritten");
    // Without the rows there is nothing to be founded from.
    assert_eq!(Lab::blank(old.now()).apply(vec![found(false)]).outcomes, [Outcome::RestoringUnfinished]);
    let nonsense = vec![(vec![77u8], vec![1u8])];
    let applied =
        Lab::blank(old.now()).apply(vec![Command::RestoreRows { first: true, rows: OldRows(nonsense) }]);
    assert!(matches!(&applied.outcomes[..], [Outcome::RowRefused(why)] if why.contains("newer")));
}

#[test]
fn fo_907_the_wait_covers_what_was_acknowledged_under_a_longer_lifetime() {
    let mut old = old_cluster();
    let acked_until = old.lease(address(0x10)).acked_until;
    let mut shorter = network();
    shorter.pools[0].preferred_lifetime_secs = 60;
    shorter.pools[0].valid_lifetime_secs = 60;
    shorter.pools[0].autonomy_ms = 1000;
    old.configure(&shorter);
    let lab = founded_anew(&old, false);
    let over = acked_until + Duration::from_secs(u64::from(MCLT_SECS));
    assert!(lab.machine.grants_held_until() >= over);
}

#[test]
fn fo_907_the_wait_follows_the_t1_that_is_configured() {
    let held_until = |t1_permille| {
        let mut old = Lab::new();
        let mut network = network();
        network.pools[0].lifetimes =
            Some(v1::Lifetimes { t1_permille, t2_permille: 1000, ..v1::Lifetimes::default() });
        old.configure(&network);
        founded_anew(&old, false).machine.grants_held_until()
    };
    // The preferred lifetime is half the valid one. If no T1 is configured, it is half the preferred lifetime.
    assert_eq!(held_until(0), held_until(500));
    let later = held_until(1000).saturating_since(held_until(500));
    let guard = Duration::from_secs(u64::from(VALID_SECS / 4) / 1000 + 1);
    let expected = Duration::from_secs(u64::from(VALID_SECS / 4));
    assert!((expected..=expected + guard).contains(&later), "{later:?}");
}
