//! A broken frontend can neither hold an address for ever (R3, R4) nor fill the store's memory (SEC-02).

use super::lab::{AUTONOMY_SECS, Lab, MCLT_SECS, VALID_SECS, address, network};
use crate::machine::{Command, Machine};
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::v1;
use std::sync::Arc;
use std::time::Duration;

/// A promise with the latest times that can be written.
fn absurd(lab: &Lab, client: u8) -> LeaseUpdate {
    LeaseUpdate {
        valid_until: ClusterTime::NEVER,
        preferred: Lifetime::INFINITE,
        valid: Lifetime::INFINITE,
        ack_until: ClusterTime::NEVER,
        client_last_contact: ClusterTime::NEVER,
        ..lab.update(UpdateKind::Promise, address(0x10), client)
    }
}

#[test]
fn r3_r4_times_that_no_sound_frontend_comes_to_are_bounded() {
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 1);
    lab.tell(a, absurd(&lab, 1)).unwrap();
    let lease = lab.lease(address(0x10)).clone();
    let hour = Duration::from_secs(3600);
    assert_eq!((lease.valid, lease.preferred), (Lifetime::from_wire(VALID_SECS), lease.valid));
    assert!(lease.valid_until < lab.now() + hour && lease.acked_until < lab.now() + hour, "{lease:?}");
    assert!(lease.client_last_contact < lab.now() + hour);
    // If it is told again and again, the times do not move much further.
    for _ in 0..100 {
        lab.tell(a, absurd(&lab, 1)).unwrap();
    }
    assert!(lab.lease(address(0x10)).acked_until < lab.now() + 2 * hour);
    assert_eq!(lab.machine.counters().times_bounded, 101);
    // So the lease ends and becomes free, although the session that told it is silent.
    for _ in 0..10 {
        lab.pass_with(b, 1000);
    }
    assert_eq!(lab.state(address(0x10)), LeaseState::Free);
}

#[test]
fn r3_r4_declined_addresses_come_out_of_quarantine_whatever_was_told() {
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 1);
    lab.tell(a, absurd(&lab, 1)).unwrap();
    let decline = LeaseUpdate { kind: UpdateKind::Decline, base_version: lab.index(), ..absurd(&lab, 1) };
    lab.tell(a, decline).unwrap();
    assert_eq!(lab.state(address(0x10)), LeaseState::Abandoned);
    for _ in 0..10 {
        lab.pass_with(b, 1000);
    }
    assert_eq!(lab.state(address(0x10)), LeaseState::Free);
}

#[test]
fn r3_r4_what_a_sound_frontend_promised_while_it_was_cut_off_stands() {
    let mut lab = Lab::new();
    let a = lab.open("a");
    lab.grant(a, 1);
    // Cluster time stood still meanwhile, because there was no leader. So the frontend's bound of it is ahead.
    let promised_at = lab.now() + Duration::from_secs(AUTONOMY_SECS - 1);
    let sound = LeaseUpdate {
        valid_until: promised_at + Duration::from_secs(u64::from(MCLT_SECS)),
        valid: Lifetime::from_wire(MCLT_SECS),
        ack_until: promised_at + Duration::from_secs(u64::from(MCLT_SECS / 2 + VALID_SECS)),
        client_last_contact: promised_at,
        ..lab.update(UpdateKind::Promise, address(0x10), 1)
    };
    lab.tell(a, sound.clone()).unwrap();
    let lease = lab.lease(address(0x10));
    assert_eq!((lease.valid_until, lease.acked_until), (sound.valid_until, sound.ack_until));
    assert_eq!(lab.machine.counters().times_bounded, 0);
}

#[test]
fn r3_a_clock_that_ran_ahead_without_a_leader_makes_no_frontend_unsound() {
    let mut lab = Lab::new();
    let a = lab.open("a");
    lab.grant(a, 1);
    lab.tell(a, lab.update(UpdateKind::Promise, address(0x10), 1)).unwrap();
    let heard = lab.now() + Duration::from_secs(100 * AUTONOMY_SECS);
    let release = LeaseUpdate {
        client_last_contact: heard,
        base_version: lab.index(),
        ..lab.update(UpdateKind::Release, address(0x10), 1)
    };
    lab.tell(a, release).unwrap();
    assert_eq!(lab.state(address(0x10)), LeaseState::Released);
    assert!(lab.lease(address(0x10)).client_last_contact < heard);
    assert_eq!(lab.machine.counters().times_bounded, 0);
}

#[test]
fn r3_r4_a_longer_lifetime_that_was_configured_once_is_no_absurd_one() {
    let mut lab = Lab::new();
    let a = lab.open("a");
    lab.grant(a, 1);
    let mut shorter = network();
    shorter.pools[0].valid_lifetime_secs = 60;
    shorter.pools[0].preferred_lifetime_secs = 30;
    lab.configure(&shorter);
    // Also after a restart.
    let rows: Vec<_> = lab.machine.rows().collect();
    lab.machine = Machine::from_rows(&mut rows.into_iter()).unwrap();
    let told = lab.update(UpdateKind::Promise, address(0x10), 1);
    lab.tell(a, told.clone()).unwrap();
    assert_eq!(lab.lease(address(0x10)).acked_until, told.ack_until);
    assert_eq!(lab.machine.counters().times_bounded, 0);
}

#[test]
fn fo_410_infinite_lifetimes_are_told_where_they_are_configured() {
    let mut lab = Lab::new();
    let mut endless = network();
    endless.pools[0].valid_lifetime_secs = u32::MAX;
    endless.pools[0].preferred_lifetime_secs = u32::MAX;
    lab.configure(&endless);
    let a = lab.open("a");
    lab.grant(a, 1);
    let mut told = lab.update(UpdateKind::Promise, address(0x10), 1);
    told.ack_until = ClusterTime::NEVER;
    lab.tell(a, told).unwrap();
    assert_eq!(lab.lease(address(0x10)).acked_until, ClusterTime::NEVER);
    // Only now may a client have been promised an infinite lifetime.
    lab.tell(a, absurd(&lab, 1)).unwrap();
    assert_eq!(lab.lease(address(0x10)).valid_until, ClusterTime::NEVER);
}

#[test]
fn an_entry_of_a_former_format_takes_times_as_they_come() {
    let mut lab = Lab::new();
    let a = lab.open("a");
    lab.grant(a, 1);
    let mut batch = lab.batch(a);
    batch.updates.push(absurd(&lab, 1));
    lab.apply_as(2, vec![Command::Session(Arc::new(batch))]);
    assert_eq!(lab.lease(address(0x10)).valid_until, ClusterTime::NEVER);
}

#[test]
fn sec_02_a_link_has_no_more_free_records_than_it_may_have_leases() {
    let mut lab = Lab::new();
    let mut bounded = network();
    bounded.links[0].limits = Some(v1::Limits { leases_per_link: Some(5), ..v1::Limits::default() });
    lab.configure(&bounded);
    let a = lab.open("a");
    lab.grant(a, 4);
    let free = |lab: &Lab| (0x10..0x20).filter(|n| lab.machine.lease(address(*n)).is_some()).count();
    let cycle = |lab: &mut Lab, n: u16| {
        lab.promise(a, address(n), u8::try_from(n).unwrap()).unwrap();
        let mut release = lab.update(UpdateKind::Release, address(n), u8::try_from(n).unwrap());
        release.base_version = lab.index();
        lab.tell(a, release).unwrap();
        lab.acknowledge(a);
    };
    (0x10..0x20).for_each(|n| cycle(&mut lab, n));
    assert_eq!(free(&lab), 5);
    // The same holds after a restart, and addresses whose records were dropped can be leased as before.
    let rows: Vec<_> = lab.machine.rows().collect();
    lab.machine = Machine::from_rows(&mut rows.into_iter()).unwrap();
    (0x10..0x20).for_each(|n| cycle(&mut lab, n));
    assert_eq!(free(&lab), 5);
}
