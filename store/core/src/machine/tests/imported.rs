//! Importing leases from another server.

use super::fixture::{Fixture, VALID_SECS, address};
use crate::machine::{Command, Outcome};
use leasehold_model::host::Access;
use leasehold_model::session::{StoreEvent, UpdateRefusal};
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::v1::ImportChange::{Ended, Fixed, Known, Refused, Taken, Withdrawn};
use leasehold_proto::v1::{self, ChangeKind, ImportChange};

pub(super) fn lease(at: u16, client: u8, left_secs: u32) -> v1::ImportedLease {
    v1::ImportedLease {
        prefix: Some(address(at).into()),
        kind: v1::IaKind::Na.into(),
        duid: vec![0, 3, 0, 1, client],
        iaid: 1,
        preferred_lifetime_secs: 100,
        valid_lifetime_secs: 200,
        left_secs,
        ..Default::default()
    }
}

/// Imports a lease and asserts that a dry run gives the same result.
pub(super) fn import(fx: &mut Fixture, lease: v1::ImportedLease, replace: bool) -> ImportChange {
    let import = v1::ImportLeases {
        leases: vec![lease],
        replace,
    };
    let dry_run = fx.machine.try_import(&import);
    assert_eq!(
        fx.apply(vec![Command::ImportLeases(import)]).outcomes,
        [Outcome::Imported(dry_run.clone())]
    );
    dry_run[0].change()
}

#[test]
fn imported_lease_is_honoured_until_it_expires() {
    let mut fx = Fixture::new();
    assert_eq!(import(&mut fx, lease(0x10, 1, 100), false), Taken);
    assert_eq!(import(&mut fx, lease(0x10, 1, 100), false), Known);
    assert_eq!(import(&mut fx, lease(0x1f, 3, 100), false), Taken);

    let a = fx.open("a");
    let b = fx.open("b");
    let granted = fx.request(a, fx.pool(), 1);
    assert!(
        granted
            .iter()
            .any(|(_, event)| matches!(event, StoreEvent::Range(range) if !range.fresh))
    );
    assert_eq!(
        fx.promise(a, address(0x10), 2).unwrap_err(),
        UpdateRefusal::OtherClient
    );
    fx.promise(b, address(0x1f), 3).unwrap();

    let mut fx = fx.restarted();
    fx.advance(100);
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
    fx.advance(10);
    assert_eq!(fx.state(address(0x10)), LeaseState::Expired);
}

#[test]
fn import_overrides_older_import_but_needs_replace_once_frontends_run() {
    let mut fx = Fixture::new();
    import(&mut fx, lease(0x10, 1, 100), false);
    assert_eq!(
        import(&mut fx, lease(0x10, 2, 50), false),
        Refused,
        "it is the older one"
    );
    assert_eq!(import(&mut fx, lease(0x10, 2, 150), false), Taken);
    assert_eq!(
        fx.take_changes(),
        [ChangeKind::Leased, ChangeKind::Ended, ChangeKind::Leased]
    );
    let a = fx.open("a");
    fx.acknowledge(a);
    assert_eq!(
        import(&mut fx, lease(0x10, 1, 200), false),
        Refused,
        "a promise may be in flight"
    );
    fx.promise(a, address(0x10), 2).unwrap();
    assert_eq!(import(&mut fx, lease(0x10, 2, 200), false), Taken);
    assert_eq!(import(&mut fx, lease(0x10, 2, 0), false), Ended);
    assert_eq!(import(&mut fx, lease(0x10, 1, 200), true), Taken);
    assert_eq!(fx.lease(address(0x10)).binding.duid.as_bytes()[4], 1);
    assert_eq!(
        import(&mut fx, lease(0x10, 2, 0), false),
        Ended,
        "it is the end of another client's lease"
    );
    assert_eq!(import(&mut fx, lease(0x10, 1, 0), false), Withdrawn);
    assert_eq!(fx.state(address(0x10)), LeaseState::Expired);
}

#[test]
fn imported_fixed_lease_displaces_others_and_outlasts_its_host() {
    let mut fx = Fixture::new();
    let host = v1::Host {
        name: "h".into(),
        duid: vec![0, 3, 0, 1, 1],
        fixed: vec![address(0x11).into()],
        ..Default::default()
    };
    fx.apply(vec![Command::PutHosts {
        hosts: vec![host],
        replace: false,
    }]);
    assert_eq!(import(&mut fx, lease(0x11, 1, 50), false), Fixed);
    assert_eq!(import(&mut fx, lease(0x11, 1, 0), false), Withdrawn);
    assert_eq!(import(&mut fx, lease(0x11, 1, 50), false), Fixed);
    assert_eq!(
        import(&mut fx, lease(0x11, 2, 20), false),
        Refused,
        "the host's lease is the later one"
    );
    assert_eq!(import(&mut fx, lease(0x11, 2, u32::MAX), false), Taken);
    assert_eq!(fx.machine.reservation(address(0x11)).unwrap().lease, None);
    assert_eq!(
        import(&mut fx, lease(0x11, 1, 100), false),
        Refused,
        "the other client's lease is the later one"
    );
    assert_eq!(import(&mut fx, lease(0x11, 1, 100), true), Fixed);
    fx.advance(1);
    fx.advance(1);
    assert_eq!(
        fx.machine.reservation(address(0x11)).unwrap().access,
        Access::Open
    );
    fx.apply(vec![Command::RemoveHosts(vec!["h".into()])]);
    assert_eq!(import(&mut fx, lease(0x11, 1, 98), false), Known);
    fx.advance(90);
    assert!(fx.machine.reservation(address(0x11)).is_some());
    fx.advance(30);
    assert!(fx.machine.reservation(address(0x11)).is_none());
}

#[test]
fn invalid_imports_are_refused_and_reservation_waits_for_imported_lease() {
    let mut fx = Fixture::new();
    let host = v1::Host {
        name: "h".into(),
        duid: vec![0, 3, 0, 1, 1],
        fixed: vec![address(0x11).into(), address(0x98).into()],
        ..Default::default()
    };
    fx.apply(vec![Command::PutHosts {
        hosts: vec![host],
        replace: false,
    }]);
    assert_eq!(import(&mut fx, lease(0x98, 1, 100), false), Fixed);
    for refused in [
        lease(0x98, 2, 100),
        lease(0x99, 1, 100),
        v1::ImportedLease {
            kind: v1::IaKind::Pd.into(),
            ..lease(0x10, 1, 100)
        },
        v1::ImportedLease {
            duid: Vec::new(),
            ..lease(0x10, 1, 100)
        },
        v1::ImportedLease {
            prefix: None,
            ..lease(0x10, 1, 100)
        },
    ] {
        assert_eq!(import(&mut fx, refused, true), Refused);
    }
    assert!(
        fx.machine
            .leases_from(std::ops::Bound::Unbounded)
            .next()
            .is_none()
    );
    // The old server lets another client's lease run out before the host gets the address.
    assert_eq!(import(&mut fx, lease(0x11, 2, 100), false), Taken);
    let is_open =
        |fx: &Fixture| fx.machine.reservation(address(0x11)).unwrap().access == Access::Open;
    fx.advance(100);
    assert!(!is_open(&fx));
    fx.advance(20);
    fx.advance(1);
    assert!(is_open(&fx));
}

#[test]
fn declined_import_is_quarantined_and_infinite_import_has_bounded_ack() {
    let mut fx = Fixture::new();
    import(
        &mut fx,
        v1::ImportedLease {
            declined: true,
            ..lease(0x10, 0, u32::MAX)
        },
        false,
    );
    assert_eq!(fx.state(address(0x10)), LeaseState::Abandoned);
    assert!(fx.lease(address(0x10)).valid_until < ClusterTime::NEVER);
    import(&mut fx, lease(0x11, 1, u32::MAX), false);
    let infinite = fx.lease(address(0x11));
    assert_eq!(infinite.valid_until, ClusterTime::NEVER);
    assert!(infinite.acked_until.saturating_since(fx.now()).as_secs() <= VALID_SECS.into());
}

#[test]
fn hardware_address_identifies_the_host() {
    let mut fx = Fixture::new();
    let link_layer = vec![0, 1, 2, 0, 0, 0, 0, 9];
    let fixed = vec![address(0x98).into()];
    fx.apply(vec![Command::PutHosts {
        hosts: vec![v1::Host {
            name: "h".into(),
            link_layer,
            fixed,
            ..Default::default()
        }],
        replace: false,
    }]);

    for (hardware, change) in [
        (&[2, 0, 0, 0, 0, 8][..], Refused),
        (&[], ImportChange::PerhapsFixed),
        (&[2, 0, 0, 0, 0, 9], Fixed),
    ] {
        let lease = v1::ImportedLease {
            hardware_address: hardware.into(),
            ..lease(0x98, 1, 100)
        };
        assert_eq!(import(&mut fx, lease, false), change);
    }
}

#[test]
fn hardware_address_takes_precedence_over_duid() {
    let mut fx = Fixture::new();
    let link_layer = vec![0, 1, 2, 0, 0, 0, 0, 9];
    let fixed = vec![address(0x11).into()];
    fx.apply(vec![Command::PutHosts {
        hosts: vec![v1::Host {
            name: "h".into(),
            link_layer,
            fixed,
            ..Default::default()
        }],
        replace: false,
    }]);

    let duid = vec![0, 3, 0, 1, 2, 0, 0, 0, 0, 9];
    let hardware_address = vec![2, 0, 0, 0, 0, 8];
    let cloned = v1::ImportedLease {
        duid,
        hardware_address,
        ..lease(0x11, 1, 100)
    };
    assert_eq!(import(&mut fx, cloned.clone(), false), Taken);

    let a = fx.open("a");
    fx.acknowledge(a);
    fx.advance(1);
    assert_ne!(
        fx.machine.reservation(address(0x11)).unwrap().access,
        Access::Open
    );
    assert_eq!(import(&mut fx, cloned, false), Known);
}

#[test]
fn repeated_import_does_not_revive_released_lease() {
    let mut fx = Fixture::new();
    import(&mut fx, lease(0x10, 1, 100), false);
    let a = fx.open("a");
    fx.acknowledge(a);
    let release = LeaseUpdate {
        base_version: fx.index(),
        ..fx.update(UpdateKind::Release, address(0x10), 1)
    };
    fx.report(a, release).unwrap();
    fx.acknowledge(a);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
    assert_eq!(
        import(&mut fx, lease(0x10, 1, 100), false),
        Refused,
        "it may be another client's by now"
    );
}

#[test]
fn a_late_update_that_repeats_a_former_import_is_clamped_without_an_alarm() {
    let mut fx = Fixture::new();
    let session = fx.open("a");
    let imported = Lifetime::from_wire(1_000_000);
    let late = LeaseUpdate {
        valid: imported,
        valid_until: fx.now().after_lifetime(imported),
        ..fx.update(UpdateKind::Promise, address(0x10), 1)
    };

    // The address has a newer assignment by the time that the update arrives.
    fx.advance(10);
    assert_eq!(import(&mut fx, lease(0x10, 1, 100), false), Taken);
    let mut batch = fx.batch(session);
    batch.updates.push(late.clone());
    fx.send(batch);

    let lease = fx.lease(address(0x10));
    assert_eq!(lease.epoch, session);
    assert!(lease.valid_until < late.valid_until);
    assert_eq!(fx.machine.counters().times_bounded, 0);
}

#[test]
fn a_session_that_missed_a_decline_may_repeat_the_import() {
    let mut fx = Fixture::new();
    let behind = fx.open("a");
    let partner = fx.open("b");
    let long = v1::ImportedLease {
        valid_lifetime_secs: 1_000_000,
        ..lease(0x10, 1, 1_000_000)
    };
    assert_eq!(import(&mut fx, long, false), Taken);
    let imported = fx.lease(address(0x10)).clone();

    let decline = LeaseUpdate {
        base_version: imported.version,
        ..fx.update(UpdateKind::Decline, address(0x10), 1)
    };
    fx.report(partner, decline).unwrap();

    // The session answers a renewal afterwards, and reports the latest end that it knows.
    fx.advance(10);
    let promise = fx.update(UpdateKind::Promise, address(0x10), 1);
    let repeat = LeaseUpdate {
        valid: imported.valid,
        valid_until: imported.valid_until,
        ..promise.clone()
    };
    fx.report(behind, repeat).unwrap();

    let lease = fx.lease(address(0x10));
    assert_eq!(lease.state, LeaseState::Abandoned);
    assert!((promise.valid_until..imported.valid_until).contains(&lease.valid_until));
    assert_eq!(fx.machine.counters().times_bounded, 0);

    // Only an import explains such an end, and it has a long lifetime too.
    let faulty = LeaseUpdate {
        valid_until: imported.valid_until,
        ..promise
    };
    fx.report(behind, faulty).unwrap();
    assert_eq!(fx.machine.counters().times_bounded, 1);
}
