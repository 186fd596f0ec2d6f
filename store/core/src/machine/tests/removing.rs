//! What never comes back: frontends that an operator removes, and leases that they would hold for ever.

use super::lab::{AUTONOMY_SECS, Lab, VALID_SECS, address, frontend, network};
use crate::machine::{Command, DeclareRefusal, Outcome};
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::session::HostProof;
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::v1::PoolChange;
use leasehold_proto::words::Epoch;

fn remove(lab: &mut Lab, name: &str) -> Outcome {
    let newest = lab.machine.newest_epoch();
    lab.apply(vec![Command::RemoveFrontend { frontend: frontend(name), newest }]).outcomes.remove(0)
}

#[test]
fn r4_a_removed_frontend_is_forgotten_though_its_partner_goes_on_renewing() {
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 1);
    lab.grant(b, 1);
    lab.promise(a, address(0x10), 1).unwrap();
    lab.promise(b, address(0x14), 2).unwrap();
    assert_eq!(remove(&mut lab, "b"), Outcome::DeclareRefused(DeclareRefusal::Configured));
    assert!(!lab.machine.session(b).unwrap().removed);
    let mut alone = network();
    alone.relationships[0].secondary.clear();
    lab.configure(&alone);
    assert_eq!(remove(&mut lab, "b"), Outcome::Declared(vec![b]));
    assert!(lab.machine.session(b).unwrap().removed);
    for _ in 0..3 * VALID_SECS / 30 {
        lab.pass(30);
        lab.promise(a, address(0x10), 1).unwrap();
        lab.acknowledge(a);
    }
    assert!(lab.machine.session(b).is_none());
    assert_eq!(remove(&mut lab, "b"), Outcome::DeclareRefused(DeclareRefusal::NoSession));
    assert!(lab.machine.ranges().all(|range| range.owner.is_none_or(|owner| owner.0 == a)));
    // It can be configured again, and begins as any other.
    lab.configure(&network());
    let again = lab.open("b");
    assert!(!lab.grant(again, 1).is_empty());
}

/// A lease without end, which `a` knew when it crashed, and which its client has released since.
fn held_for_ever() -> (Lab, Epoch) {
    let mut lab = Lab::new();
    let mut endless = network();
    endless.pools[0].valid_lifetime_secs = u32::MAX;
    endless.pools[0].preferred_lifetime_secs = u32::MAX;
    lab.configure(&endless);
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 1);
    let promised = lab.update(UpdateKind::Promise, address(0x10), 1);
    lab.tell(a, LeaseUpdate { ack_until: ClusterTime::NEVER, ..promised.clone() }).unwrap();
    let (valid_until, valid) = (ClusterTime::NEVER, Lifetime::INFINITE);
    lab.tell(a, LeaseUpdate { ack_until: ClusterTime::NEVER, valid_until, valid, ..promised }).unwrap();
    lab.open("a");
    let released = lab.update(UpdateKind::Release, address(0x10), 1);
    lab.tell(b, LeaseUpdate { base_version: lab.index(), ..released }).unwrap();
    lab.pass_with(b, 100_000);
    assert_eq!(lab.state(address(0x10)), LeaseState::Released, "`a` may have promised it for ever");
    (lab, b)
}

#[test]
fn r2_an_operator_frees_a_lease_that_a_gone_frontend_holds_for_ever() {
    let (mut lab, b) = held_for_ever();
    let freed = |lab: &mut Lab| lab.apply(vec![Command::FreeLease(address(0x10))]).outcomes.remove(0);
    assert_eq!(freed(&mut lab), Outcome::LeaseFreed(true));
    assert_eq!(lab.state(address(0x10)), LeaseState::PendingFree, "`b` may be extending it");
    assert_eq!(freed(&mut lab), Outcome::LeaseFreed(false));
    lab.acknowledge(b);
    assert_eq!(lab.state(address(0x10)), LeaseState::Free);
    assert_eq!(freed(&mut lab), Outcome::LeaseFreed(false));
}

#[test]
fn a_change_of_the_network_can_be_judged_before_it_is_made() {
    let mut lab = Lab::new();
    let a = lab.open("a");
    lab.grant(a, 4);
    for (client, last) in [(1, 0x10), (2, 0x14), (3, 0x1f)] {
        lab.promise(a, address(last), client).unwrap();
    }
    let bits_of = |last: u16| address(last).bits().to_be_bytes().to_vec();
    let judge = |lab: &Lab, mut network: leasehold_proto::v1::Network| {
        leasehold_proto::network::fill_defaults(&mut network);
        lab.machine.consequences(&network)
    };
    let unchanged = PoolChange { pool: "pool".into(), leases: 3, ..PoolChange::default() };
    let pool = |run_out, other_server| vec![PoolChange { run_out, other_server, ..unchanged.clone() }];
    assert_eq!(judge(&lab, network()), []);
    let mut smaller = network();
    (smaller.pools[0].first, smaller.pools[0].last) = (bits_of(0x11), bits_of(0x1e));
    assert_eq!(judge(&lab, smaller), pool(2, 0));
    let mut gone = network();
    gone.pools.clear();
    gone.relationships[0].pools.clear();
    assert_eq!(judge(&lab, gone), pool(3, 0));
    let mut renamed = network();
    renamed.relationships[0].name = "other".into();
    assert_eq!(judge(&lab, renamed), pool(0, 3));
    let mut narrower = network();
    narrower.classes.push(leasehold_proto::v1::Class { name: "staff".into(), ..Default::default() });
    narrower.pools[0].classes.push("staff".into());
    assert_eq!(judge(&lab, narrower), [PoolChange { by_class: 3, ..unchanged.clone() }]);
    let mut reserving = network();
    for (name, last) in [("its own", 0x10), ("another's", 0x14), ("nobody's", 0x15)] {
        let duid = lab.lease(address(0x10)).binding.duid.as_bytes().to_vec();
        let fixed = vec![address(last).into()];
        reserving.hosts.push(leasehold_proto::v1::Host {
            name: name.into(),
            duid,
            fixed,
            ..Default::default()
        });
    }
    assert_eq!(judge(&lab, reserving), [PoolChange { reserved: 1, ..unchanged.clone() }]);
    let mut divided = network();
    divided.pools[0].last = bits_of(0x17);
    let second = leasehold_proto::v1::Pool {
        name: "second".into(),
        first: bits_of(0x18),
        last: bits_of(0x2f),
        ..divided.pools[0].clone()
    };
    divided.pools.push(second);
    divided.relationships[0].pools.push("second".into());
    assert_eq!(judge(&lab, divided), []);
}

#[test]
fn r6_a_session_that_is_proven_gone_is_forgotten_though_renewals_go_on() {
    let mut lab = Lab::new();
    let host = HostProof { boot_id: [1; 16], lock_id: [2; 16], holding: 1 };
    let crashed = lab.open_on("a", Some(host));
    lab.grant(crashed, 1);
    lab.promise(crashed, address(0x10), 1).unwrap();
    let known = lab.lease(address(0x10)).acked_until;
    let again = lab.open_on("a", Some(HostProof { holding: 2, ..host }));
    // A declaration that is taken back leaves the proof as it was.
    lab.apply(vec![
        Command::DeclareDown { frontend: frontend("a"), newest: again },
        Command::WithdrawDown { frontend: frontend("a") },
    ]);
    for _ in 0..2 * VALID_SECS / 30 {
        assert!(lab.now() > known || lab.machine.session(crashed).is_some(), "its promise may be in force");
        lab.pass(30);
        lab.promise(again, address(0x10), 1).unwrap();
        lab.acknowledge(again);
    }
    assert!(lab.machine.session(crashed).is_none());
}

/// Renews a lease of `live` every 30 s. `also` acknowledges as often.
fn renew_for(lab: &mut Lab, secs: u64, live: Epoch, also: Option<Epoch>) {
    for _ in 0..secs / 30 {
        lab.pass(30);
        lab.promise(live, address(0x10), 1).unwrap();
        if let Some(also) = also {
            lab.acknowledge(also);
        }
    }
}

#[test]
fn r6_a_session_that_crashed_without_a_proof_is_forgotten_though_renewals_go_on() {
    for goes_on_telling in [false, true] {
        let mut lab = Lab::new();
        let old = lab.open("a");
        lab.grant(old, 1);
        lab.promise(old, address(0x10), 1).unwrap();
        let again = lab.open("a");
        renew_for(&mut lab, AUTONOMY_SECS, again, goes_on_telling.then_some(old));
        let known = lab.lease(address(0x10)).acked_until;
        while lab.now() < known {
            assert!(lab.machine.session(old).is_some(), "it may have read this, and promised it");
            renew_for(&mut lab, 30, again, goes_on_telling.then_some(old));
        }
        renew_for(&mut lab, 3 * u64::from(VALID_SECS), again, goes_on_telling.then_some(old));
        assert_eq!(lab.machine.session(old).is_some(), goes_on_telling);
    }
}

#[test]
fn a_first_open_pool_beside_one_for_a_class_is_said_to_move_clients() {
    let mut wire = network();
    wire.classes.push(leasehold_proto::v1::Class { name: "staff".into(), ..Default::default() });
    wire.pools[0].classes.push("staff".into());
    leasehold_proto::network::fill_defaults(&mut wire);
    let mut lab = Lab::new();
    lab.configure(&wire);
    let a = lab.open("a");
    lab.grant(a, 1);
    lab.promise(a, address(0x10), 1).unwrap();
    assert_eq!(lab.machine.consequences(&wire), []);
    let [first, last] = [0x20, 0x2f].map(|n| address(n).bits().to_be_bytes().to_vec());
    let open = leasehold_proto::v1::Pool {
        name: "open".into(),
        first,
        last,
        classes: Vec::new(),
        ..wire.pools[0].clone()
    };
    wire.pools.push(open);
    wire.relationships[0].pools.push("open".into());
    assert_eq!(lab.machine.consequences(&wire)[0].by_class, 1);
}
