//! Removing frontends, freeing leases that they would block forever, and previewing network changes.

use super::fixture::{AUTONOMY_SECS, Fixture, VALID_SECS, address, frontend, network};
use crate::machine::{Command, DeclareRefusal, Outcome};
use leasehold_model::session::HostProof;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::Epoch;
use leasehold_proto::v1::PoolChange;

fn remove(fx: &mut Fixture, name: &str) -> Outcome {
    let newest = fx.machine.newest_epoch();
    fx.apply(vec![Command::RemoveFrontend {
        frontend: frontend(name),
        newest,
    }])
    .outcomes
    .remove(0)
}

// Covers R4.
#[test]
fn removed_frontend_is_deleted_despite_ongoing_renewals() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.grant(b, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    fx.promise(b, address(0x14), 2).unwrap();

    assert_eq!(
        remove(&mut fx, "b"),
        Outcome::DeclareRefused(DeclareRefusal::Configured)
    );
    assert!(!fx.machine.session(b).unwrap().removed);

    let mut alone = network();
    alone.relationships[0].secondary.clear();
    fx.configure(&alone);
    assert_eq!(remove(&mut fx, "b"), Outcome::Declared(vec![b]));
    assert!(fx.machine.session(b).unwrap().removed);

    for _ in 0..3 * VALID_SECS / 30 {
        fx.advance(30);
        fx.promise(a, address(0x10), 1).unwrap();
        fx.acknowledge(a);
    }
    assert!(fx.machine.session(b).is_none());
    assert_eq!(
        remove(&mut fx, "b"),
        Outcome::DeclareRefused(DeclareRefusal::NoSession)
    );
    assert!(
        fx.machine
            .ranges()
            .all(|range| range.owner.is_none_or(|owner| owner.0 == a))
    );

    // It can be configured again as a new frontend.
    fx.configure(&network());
    let again = fx.open("b");
    assert!(!fx.grant(again, 1).is_empty());
}

/// An infinite lease that `a` knew when it crashed, and that has since been released.
fn blocked_forever() -> (Fixture, Epoch) {
    let mut fx = Fixture::new();
    let mut infinite = network();
    infinite.pools[0].valid_lifetime_secs = u32::MAX;
    infinite.pools[0].preferred_lifetime_secs = u32::MAX;
    fx.configure(&infinite);

    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    let promised = fx.update(UpdateKind::Promise, address(0x10), 1);
    fx.report(
        a,
        LeaseUpdate {
            ack_until: ClusterTime::NEVER,
            ..promised.clone()
        },
    )
    .unwrap();

    let valid_until = ClusterTime::NEVER;
    let valid = Lifetime::INFINITE;
    fx.report(
        a,
        LeaseUpdate {
            ack_until: ClusterTime::NEVER,
            valid_until,
            valid,
            ..promised
        },
    )
    .unwrap();

    fx.open("a");
    let released = fx.update(UpdateKind::Release, address(0x10), 1);
    fx.report(
        b,
        LeaseUpdate {
            base_version: fx.index(),
            ..released
        },
    )
    .unwrap();

    fx.advance_with(b, 100_000);
    assert_eq!(
        fx.state(address(0x10)),
        LeaseState::Released,
        "`a` may have promised it forever"
    );
    (fx, b)
}

// Covers R2.
#[test]
fn operator_frees_lease_blocked_forever_by_terminated_session() {
    let (mut fx, b) = blocked_forever();
    let freed = |fx: &mut Fixture| {
        fx.apply(vec![Command::FreeLease(address(0x10))])
            .outcomes
            .remove(0)
    };
    assert_eq!(freed(&mut fx), Outcome::LeaseFreed(true));
    assert_eq!(
        fx.state(address(0x10)),
        LeaseState::PendingFree,
        "`b` may be extending it"
    );
    assert_eq!(freed(&mut fx), Outcome::LeaseFreed(false));
    fx.acknowledge(b);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
    assert_eq!(freed(&mut fx), Outcome::LeaseFreed(false));
}

#[test]
fn network_change_can_be_previewed() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 4);
    for (client, last) in [(1, 0x10), (2, 0x14), (3, 0x1f)] {
        fx.promise(a, address(last), client).unwrap();
    }

    let bits_of = |last: u16| address(last).bits().to_be_bytes().to_vec();
    let preview = |fx: &Fixture, mut network: leasehold_proto::v1::Network| {
        leasehold_model::network::fill_defaults(&mut network);
        fx.machine.consequences(&network)
    };
    let unchanged = PoolChange {
        pool: "pool".into(),
        leases: 3,
        ..PoolChange::default()
    };
    let pool = |run_out, other_server| {
        vec![PoolChange {
            run_out,
            other_server,
            ..unchanged.clone()
        }]
    };
    assert_eq!(preview(&fx, network()), []);

    let mut smaller = network();
    smaller.pools[0].first = bits_of(0x11);
    smaller.pools[0].last = bits_of(0x1e);
    assert_eq!(preview(&fx, smaller), pool(2, 0));

    let mut removed = network();
    removed.pools.clear();
    removed.relationships[0].pools.clear();
    assert_eq!(preview(&fx, removed), pool(3, 0));

    let mut renamed = network();
    renamed.relationships[0].name = "other".into();
    assert_eq!(preview(&fx, renamed), pool(0, 3));

    let mut narrower = network();
    narrower.classes.push(leasehold_proto::v1::Class {
        name: "staff".into(),
        ..Default::default()
    });
    narrower.pools[0].classes.push("staff".into());
    assert_eq!(
        preview(&fx, narrower),
        [PoolChange {
            by_class: 3,
            ..unchanged.clone()
        }]
    );

    let mut reserving = network();
    // Each host's name, the lease of its client, and the address that it reserves.
    for (name, leased, last) in [
        ("its-own", 0x10, 0x10),
        ("anothers", 0x1f, 0x14),
        ("nobodys", 0x14, 0x15),
    ] {
        let duid = fx.lease(address(leased)).binding.duid.as_bytes().to_vec();
        let fixed = vec![address(last).into()];
        reserving.hosts.push(leasehold_proto::v1::Host {
            name: name.into(),
            duid,
            fixed,
            ..Default::default()
        });
    }
    assert_eq!(
        preview(&fx, reserving),
        [PoolChange {
            reserved: 1,
            ..unchanged.clone()
        }]
    );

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
    assert_eq!(preview(&fx, divided), []);
}

// Covers R6.
#[test]
fn proven_terminated_session_is_deleted_despite_renewals() {
    let mut fx = Fixture::new();
    let host = HostProof {
        boot_id: [1; 16],
        lock_id: [2; 16],
        generation: 1,
    };
    let crashed = fx.open_on("a", Some(host));
    fx.grant(crashed, 1);
    fx.promise(crashed, address(0x10), 1).unwrap();
    let known = fx.lease(address(0x10)).acked_until;
    let again = fx.open_on(
        "a",
        Some(HostProof {
            generation: 2,
            ..host
        }),
    );
    // Withdrawing a declaration does not affect the proof.
    fx.apply(vec![
        Command::DeclareDown {
            frontend: frontend("a"),
            newest: again,
        },
        Command::WithdrawDown {
            frontend: frontend("a"),
        },
    ]);
    for _ in 0..2 * VALID_SECS / 30 {
        assert!(
            fx.now() > known || fx.machine.session(crashed).is_some(),
            "its promise may still be valid"
        );
        fx.advance(30);
        fx.promise(again, address(0x10), 1).unwrap();
        fx.acknowledge(again);
    }
    assert!(fx.machine.session(crashed).is_none());
}

/// Renews a lease of `live` every 30 s. `also` acknowledges as often.
fn renew_for(fx: &mut Fixture, secs: u64, live: Epoch, also: Option<Epoch>) {
    for _ in 0..secs / 30 {
        fx.advance(30);
        fx.promise(live, address(0x10), 1).unwrap();
        if let Some(also) = also {
            fx.acknowledge(also);
        }
    }
}

// Covers R6.
#[test]
fn crashed_session_without_proof_is_deleted_despite_renewals() {
    for keeps_sending in [false, true] {
        let mut fx = Fixture::new();
        let old = fx.open("a");
        fx.grant(old, 1);
        fx.promise(old, address(0x10), 1).unwrap();
        let again = fx.open("a");
        renew_for(&mut fx, AUTONOMY_SECS, again, keeps_sending.then_some(old));
        let known = fx.lease(address(0x10)).acked_until;
        while fx.now() < known {
            assert!(
                fx.machine.session(old).is_some(),
                "it may have read this, and promised it"
            );
            renew_for(&mut fx, 30, again, keeps_sending.then_some(old));
        }
        renew_for(
            &mut fx,
            3 * u64::from(VALID_SECS),
            again,
            keeps_sending.then_some(old),
        );
        assert_eq!(fx.machine.session(old).is_some(), keeps_sending);
    }
}

#[test]
fn preview_reports_moves_when_first_open_pool_is_added() {
    let mut wire = network();
    wire.classes.push(leasehold_proto::v1::Class {
        name: "staff".into(),
        ..Default::default()
    });
    wire.pools[0].classes.push("staff".into());
    leasehold_model::network::fill_defaults(&mut wire);
    let mut fx = Fixture::new();
    fx.configure(&wire);
    let a = fx.open("a");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    assert_eq!(fx.machine.consequences(&wire), []);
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
    assert_eq!(fx.machine.consequences(&wire)[0].by_class, 1);
}
