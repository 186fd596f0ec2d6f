//! R11: restored leases are unconfirmed.

use super::fixture::{Fixture, address};
use super::restore::{restore_with, wait_secs};
use crate::machine::{ConflictKind, RestoreOptions};
use leasehold_model::session::UpdateRefusal::NotAdopted;
use leasehold_model::session::{Handover, HandoverHeader};
use leasehold_proto::lease::Confirmation::{self, Confirmed, Disputed, Outdated, Restored};
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use std::time::Duration;

const HELD: u16 = 0x10;
const RELEASED: u16 = 0x11;

/// Client 1 has a lease that expires, with its margin, in 66 seconds. Client 2 has released its own.
fn old_cluster() -> Fixture {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    fx.promise(a, address(HELD), 1).unwrap();
    fx.promise(a, address(RELEASED), 2).unwrap();
    let release = fx.update(UpdateKind::Release, address(RELEASED), 2);
    fx.report(
        a,
        LeaseUpdate {
            base_version: fx.index(),
            ..release
        },
    )
    .unwrap();
    fx
}

pub(super) fn aged(secs: u64) -> RestoreOptions {
    RestoreOptions {
        age: Some(Duration::from_secs(secs)),
        ..RestoreOptions::default()
    }
}

fn confirmation(fx: &Fixture) -> Confirmation {
    fx.restarted().lease(address(HELD)).confirmation
}

// Covers R11.
#[test]
fn a_renewal_may_confirm_only_a_lease_that_cannot_have_expired() {
    for (options, expected) in [
        (aged(66), Restored),
        (aged(67), Outdated),
        (RestoreOptions::default(), Restored),
        (
            RestoreOptions {
                trust_renewals: true,
                ..aged(67)
            },
            Restored,
        ),
        (
            RestoreOptions {
                without_waiting: true,
                ..aged(67)
            },
            Confirmed,
        ),
    ] {
        let fx = restore_with(&old_cluster(), options);
        assert_eq!(
            (fx.state(address(HELD)), confirmation(&fx)),
            (LeaseState::Active, expected)
        );
    }
}

// Covers R11.
#[test]
fn the_age_of_a_backup_survives_a_second_restore() {
    let first = restore_with(&old_cluster(), aged(100));
    assert_eq!(confirmation(&restore_with(&first, aged(1))), Outdated);
}

// Covers R11.
#[test]
fn a_promise_confirms_a_lease_but_an_ended_one_is_not_revived() {
    let mut fx = restore_with(&old_cluster(), aged(1));
    let a = fx.open("a");
    assert_eq!(fx.machine.unconfirmed(), (1, 0));
    fx.promise(a, address(HELD), 1).unwrap();
    assert_eq!(
        (confirmation(&fx), fx.machine.unconfirmed()),
        (Confirmed, (0, 0))
    );
    assert_eq!(
        fx.report(a, fx.update(UpdateKind::Adopt, address(RELEASED), 2))
            .err(),
        Some(NotAdopted)
    );
}

// Covers R11.
#[test]
fn a_handover_does_not_shorten_what_a_restarted_partner_may_promise() {
    let old = old_cluster();
    let mut fx = restore_with(&old, aged(1));
    let acked_until = fx.lease(address(HELD)).acked_until;

    // `b` has loaded the restored lease. In the lost cluster, less of it is left.
    let a = fx.open("a");
    let b = fx.open("b");
    let renewal = fx.update(UpdateKind::Promise, address(HELD), 1);
    let leases = vec![LeaseUpdate {
        ack_until: renewal.valid_until,
        ..renewal.clone()
    }];

    let mut batch = fx.batch(a);
    let part = Handover {
        cluster: old.machine.cluster_id(),
        time: fx.now(),
        leases,
        ..Handover::default()
    };
    batch.handover = Some(Box::new(part));
    fx.send(batch);

    assert_ne!(
        confirmation(&fx),
        Restored,
        "the handover has replaced the record"
    );
    assert_eq!(fx.lease(address(HELD)).acked_until, acked_until);

    fx.report(
        b,
        LeaseUpdate {
            valid_until: acked_until,
            ..renewal
        },
    )
    .unwrap();
    assert_eq!(fx.lease(address(HELD)).valid_until, acked_until);
}

// Covers R11.
#[test]
fn a_disputed_lease_is_listed_once_and_blocks_its_address_for_the_wait() {
    let mut fx = restore_with(&old_cluster(), aged(1));
    let a = fx.open("a");
    for client in [1, 9, 9, 8] {
        assert_eq!(
            fx.report(a, fx.update(UpdateKind::Adopt, address(HELD), client))
                .err(),
            Some(NotAdopted)
        );
    }
    let claimant = fx.update(UpdateKind::Adopt, address(HELD), 9).binding;
    let kinds: Vec<_> = fx
        .machine
        .conflicts()
        .map(|(_, conflict)| conflict.kind.clone())
        .collect();
    assert_eq!(
        (kinds, confirmation(&fx)),
        (vec![ConflictKind::Disputed { claimant }], Disputed)
    );
    assert_eq!(
        confirmation(&restore_with(
            &fx,
            RestoreOptions {
                trust_renewals: true,
                ..aged(1)
            }
        )),
        Disputed
    );
    fx.advance_with(a, wait_secs() - 120);
    assert_eq!(fx.state(address(HELD)), LeaseState::Active);
    fx.advance_with(a, 240);
    assert_eq!(
        (fx.state(address(HELD)), confirmation(&fx)),
        (LeaseState::Free, Confirmed)
    );
}

#[test]
fn an_ended_lease_that_is_handed_over_late_does_not_displace_an_unreported_promise() {
    let old = Fixture::new();
    let mut fx = restore_with(&old, aged(1));
    let part = Handover {
        cluster: old.machine.cluster_id(),
        index: old.index(),
        time: fx.now(),
        ..Handover::default()
    };
    let hand_over = |fx: &mut Fixture, session, part| {
        let mut batch = fx.batch(session);
        batch.handover = Some(Box::new(part));
        fx.send(batch);
    };

    let owner = fx.open("a");
    let header = HandoverHeader {
        network: old.machine.network().unwrap().clone(),
        secret: None,
        is_draining: false,
        is_whole: true,
        lead: Duration::ZERO,
        promises_until: old.now(),
    };
    hand_over(
        &mut fx,
        owner,
        Handover {
            header: Some(header),
            ..part.clone()
        },
    );
    let owned = vec![(address(0x10).bits(), address(0x13).bits())];
    hand_over(
        &mut fx,
        owner,
        Handover {
            owned,
            ..part.clone()
        },
    );
    assert_eq!(fx.grant(owner, 1).len(), 1);

    let superseded = fx.open("b");
    let leases = vec![fx.update(UpdateKind::Release, address(HELD), 1)];
    hand_over(
        &mut fx,
        superseded,
        Handover {
            leases,
            confirmation: Outdated,
            ..part
        },
    );

    fx.promise(owner, address(HELD), 2).unwrap();
}

#[test]
fn the_leases_of_both_sides_of_a_split_can_be_renewed_unless_they_clash() {
    let side = |idle_secs, leases: &[(u16, u8)]| {
        let mut fx = Fixture::new();
        let session = fx.open("a");
        fx.advance_with(session, idle_secs);
        fx.grant(session, 1);
        for (last, client) in leases {
            fx.promise(session, address(*last), *client).unwrap();
        }
        fx
    };
    // By the first side's clock, the other's leases would have expired.
    let mut own = side(600, &[(0x10, 1), (0x11, 2)]);
    let other = side(0, &[(0x10, 1), (0x11, 3), (0x12, 4)]);
    own.advance(5);

    let merged = own.machine.merge_fork(&other.machine);
    assert_eq!(merged.clashes, [address(0x11)]);

    own.machine = crate::machine::Machine::from_rows(&mut merged.rows.into_iter()).unwrap();
    crate::machine::invariants::check(&own.machine).unwrap();
    let mut fx = restore_with(&own, aged(1));
    let session = fx.open("a");
    for (last, client) in [(0x10, 1), (0x11, 2), (0x12, 4)] {
        assert_eq!(fx.lease(address(last)).confirmation, Restored);
        fx.promise(session, address(last), client).unwrap();
    }
    assert_eq!(fx.grant(session, 1).len(), 0);
}
