//! FO-907: handover from a lost cluster's frontends.

use super::fixture::{Fixture, address, frontend, network};
use super::restore::{restore_with, wait_secs};
use crate::machine::RestoreOptions;
use leasehold_model::session::{Handover, RangeRecord};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::registration::RegistrationUpdate;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, LinkId, RangeId};

/// A restored cluster, and the old sessions of `a` and `b`. `a` owned the first range.
fn restored(is_same_network: bool) -> (Fixture, [Epoch; 2]) {
    let mut old = Fixture::new();
    let sessions = [old.open("a"), old.open("b")];
    old.grant(sessions[0], 1);
    (restore_from(&old, is_same_network), sessions)
}

fn restore_from(old: &Fixture, is_same_network: bool) -> Fixture {
    restore_with(
        old,
        RestoreOptions {
            same_network: is_same_network,
            ..RestoreOptions::default()
        },
    )
}

fn empty_handover(fx: &Fixture, epoch: Epoch) -> Handover {
    let network_version = fx.machine.network().unwrap().version;
    Handover {
        epoch,
        network_version,
        is_last: true,
        ..Handover::default()
    }
}

/// Opens a session and hands over, then restarts the node to check that the result is persisted.
fn hand_over(fx: &mut Fixture, name: &str, part: Handover) -> Epoch {
    let epoch = fx.open(name);
    let mut batch = fx.batch(epoch);
    batch.handover = Some(Box::new(part));
    fx.send(batch);
    *fx = fx.restarted();
    epoch
}

fn granted(fx: &mut Fixture, epoch: Epoch) -> Vec<u64> {
    let mut indexes: Vec<u64> = fx.grant(epoch, 4).iter().map(|range| range.index).collect();
    indexes.sort_unstable();
    indexes
}

fn range_of_a(fx: &Fixture, index: u64, owner: Epoch, closed: bool) -> RangeRecord {
    let range = RangeId {
        pool: fx.pool(),
        index,
    };
    RangeRecord {
        ranges: range.into(),
        owner,
        frontend: Some(frontend("a")),
        closed,
        fresh: false,
        replaced: false,
    }
}

// Covers FO-907.
#[test]
fn the_wait_ends_when_the_last_frontend_has_handed_over_and_old_leases_stay_held() {
    let (mut fx, [old_a, old_b]) = restored(true);
    let leases = vec![
        fx.update(UpdateKind::Promise, address(0x11), 1),
        fx.update(UpdateKind::Release, address(0x12), 2),
    ];
    let part = Handover {
        leases,
        ..empty_handover(&fx, old_a)
    };
    let a = hand_over(&mut fx, "a", part);
    assert_eq!(
        [0x11, 0x12].map(|n| fx.state(address(n))),
        [LeaseState::Active, LeaseState::Reset]
    );
    assert_eq!(
        fx.machine.awaited_frontends().collect::<Vec<_>>(),
        [&frontend("b")]
    );
    let part = Handover {
        is_last: false,
        ..empty_handover(&fx, old_b)
    };
    hand_over(&mut fx, "b", part);
    assert_eq!(granted(&mut fx, a), [0; 0]);
    assert!(fx.machine.pool_views().all(|pool| pool.waits_after_restore));
    let part = empty_handover(&fx, old_b);
    hand_over(&mut fx, "b", part);
    assert_eq!(granted(&mut fx, a), [0, 1, 2, 3]);
    assert!(
        fx.machine
            .pool_views()
            .all(|pool| !pool.waits_after_restore)
    );
    fx.advance_with(a, wait_secs() - 90);
    assert_eq!(
        [0x11, 0x12].map(|n| fx.state(address(n))),
        [LeaseState::Active, LeaseState::Reset]
    );
}

// Covers FO-907.
#[test]
fn ranges_of_terminated_sessions_wait_the_full_time() {
    let mut old = Fixture::new();
    let crashed = old.open("a");
    let old_b = old.open("b");
    old.grant(crashed, 1);
    let crashed_later = old.open("a");

    let mut fx = restore_from(&old, true);
    let old_a = old.open("a");
    let part = Handover {
        ranges: vec![range_of_a(&fx, 2, crashed_later, true)],
        ..empty_handover(&fx, old_a)
    };
    let a = hand_over(&mut fx, "a", part);
    let part = empty_handover(&fx, old_b);
    hand_over(&mut fx, "b", part);

    assert_eq!(granted(&mut fx, a), [1, 3]);
    fx.advance_with(a, wait_secs() + 20);
    assert_eq!(granted(&mut fx, a), [0, 2]);
}

// Covers FO-907.
#[test]
fn inconsistent_handover_does_not_end_the_wait() {
    type Tamper = fn(&Fixture, &mut Handover);
    let cases: [(&str, bool, Tamper); 6] = [
        ("no operator confirmation", false, |_, _| {}),
        ("a later network", true, |_, part| part.network_version += 1),
        ("a session of an empty cluster", true, |_, part| {
            part.network_version = 0
        }),
        ("a session that is out of date", true, |_, part| {
            part.epoch.0 -= 1
        }),
        ("a later process of the partner", true, |fx, part| {
            part.ranges
                .push(range_of_a(fx, 1, Epoch(part.epoch.0 + 1), false));
        }),
        ("a lease in no pool", true, |fx, part| {
            part.leases
                .push(fx.update(UpdateKind::Promise, address(0x99), 1))
        }),
    ];
    for (case, is_same_network, tamper) in cases {
        let (mut fx, [old_a, old_b]) = restored(is_same_network);
        let part = empty_handover(&fx, old_a);
        let a = hand_over(&mut fx, "a", part);
        let mut part = empty_handover(&fx, old_b);
        tamper(&fx, &mut part);
        hand_over(&mut fx, "b", part);
        assert_eq!(granted(&mut fx, a), [0; 0], "{case}");
    }
}

// Covers FO-907.
#[test]
fn later_lease_wins_regardless_of_handover_order() {
    for is_stale_first in [true, false] {
        let (mut fx, [old_a, old_b]) = restored(true);
        let mut stale = vec![
            fx.update(UpdateKind::Promise, address(0x11), 1),
            fx.update(UpdateKind::Release, address(0x12), 2),
        ];
        // Contact times run ahead of cluster time while there is no leader.
        let ended = fx.update(UpdateKind::Release, address(0x13), 4);
        let ahead = ended.client_last_contact + std::time::Duration::from_secs(500);
        stale.push(leasehold_proto::lease::LeaseUpdate {
            client_last_contact: ahead,
            ..ended
        });
        fx.wait(10);
        let later = vec![
            fx.update(UpdateKind::Promise, address(0x13), 5),
            fx.update(UpdateKind::Promise, address(0x11), 3),
            fx.update(UpdateKind::Promise, address(0x12), 2),
        ];
        let mut parts = [("a", old_a, stale), ("b", old_b, later.clone())];
        parts.rotate_left(usize::from(is_stale_first));
        for (name, epoch, leases) in parts {
            let part = Handover {
                leases,
                ..empty_handover(&fx, epoch)
            };
            hand_over(&mut fx, name, part);
        }
        for update in later {
            let lease = fx.lease(update.prefix);
            assert_eq!(
                (&lease.binding, lease.state),
                (&update.binding, LeaseState::Active)
            );
        }
    }
}

// Covers R11.
#[test]
fn registrations_are_matched_by_address_and_keep_their_remaining_time() {
    let mut old = Fixture::new();
    let mut file = network();
    file.links[0].register_addresses = true;
    old.configure(&file);
    let epoch = old.open("a");
    let mut fx = restore_from(&old, false);

    let binding = fx.update(UpdateKind::Promise, address(0x99), 1).binding;
    let [time, valid_until] = [500_000, 530_000].map(ClusterTime::from_millis);
    let address = address(0x99).bits();
    let registrations = vec![RegistrationUpdate {
        address,
        link: LinkId(77),
        duid: binding.duid,
        valid_until,
        extra: None,
        unix_secs: 0,
    }];
    let part = Handover {
        cluster: old.machine.cluster_id(),
        time,
        registrations,
        ..empty_handover(&fx, epoch)
    };

    hand_over(&mut fx, "a", part);
    let recorded = fx.machine.registration(address).unwrap();
    assert_eq!(
        (
            recorded.link,
            recorded.valid_until.saturating_since(fx.now()).as_secs()
        ),
        (binding.link, 30)
    );
}
